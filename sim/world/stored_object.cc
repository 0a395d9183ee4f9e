#include "sim/world/stored_object.h"

#include <algorithm>
#include <cstring>

namespace plumeria::sim {
namespace {

using disk::ObjectChange;

// An OSD returns no more than some number of keys. A low one here makes every caller ask again.
constexpr std::size_t keys_answered_max = 100;

template <class... Steps>
bool is_one_of(const ObjectChange::Step& step) {
  return (std::holds_alternative<Steps>(step) || ...);
}

bool creates_object(const ObjectChange::Step& step) {
  return is_one_of<ObjectChange::Create, ObjectChange::Write, ObjectChange::SetKeys>(step);
}

}  // namespace

disk::ObjectContent ObjectState::read(const disk::ObjectRead& question) const {
  disk::ObjectContent content;
  if (question.size) content.size = size_;
  if (question.data && question.data->offset < size_) {
    const std::uint64_t begin = question.data->offset;
    const std::uint64_t end = std::min(size_, begin + question.data->length);
    content.data.resize(end - begin);
    for (auto at = blocks_.lower_bound(begin / block_size);
         at != blocks_.end() && at->first * block_size < end; ++at) {
      const std::uint64_t from = std::max(begin, at->first * block_size);
      const std::uint64_t to = std::min(end, (at->first + 1) * block_size);
      std::memcpy(&content.data[from - begin], at->second->data() + from % block_size, to - from);
    }
  }
  for (const disk::Extent& part : question.parts) {
    content.parts.push_back(read({.data = part}).data);
  }
  for (const std::string& key : question.keys) {
    if (const auto found = keys.find(key); found != keys.end()) content.keys.insert(*found);
  }
  if (question.key_range) {
    CHECK(question.key_range->limit > 0);
    auto at = keys.upper_bound(question.key_range->after);
    std::size_t left = std::min(question.key_range->limit, keys_answered_max);
    for (; at != keys.end() && left > 0; ++at, --left) content.keys.insert(*at);
    content.has_more_keys = at != keys.end();
  }
  return content;
}

std::vector<disk::Extent> ObjectState::extents(disk::Extent range, bool reports_holes) const {
  const std::uint64_t end = std::min(size_, range.offset + range.length);
  if (range.offset >= end) return {};
  if (!reports_holes) return {{range.offset, end - range.offset}};
  std::vector<disk::Extent> found;
  for (auto at = blocks_.lower_bound(range.offset / block_size);
       at != blocks_.end() && at->first * block_size < end; ++at) {
    const std::uint64_t from = std::max(range.offset, at->first * block_size);
    if (found.empty() || found.back().offset + found.back().length < from) {
      found.push_back({from, 0});
    }
    found.back().length = std::min(end, (at->first + 1) * block_size) - found.back().offset;
  }
  return found;
}

bool ObjectState::has_decayed(disk::Extent range) const {
  const auto first = decayed_.lower_bound(range.offset / block_size);
  return first != decayed_.end() && *first * block_size < range.offset + range.length;
}

void ObjectState::write(std::uint64_t offset, ByteView data) {
  size_ = std::max(size_, offset + data.size());
  while (!data.empty()) {
    const std::uint64_t length = std::min(data.size(), block_size - offset % block_size);
    // Equal neighbours share their memory, so that plumeria-scale can have large files.
    const auto before =
        length == block_size ? blocks_.find(offset / block_size - 1) : blocks_.end();
    if (before != blocks_.end() && std::memcmp(before->second->data(), data.data(), length) == 0) {
      blocks_.insert_or_assign(offset / block_size, before->second);
    } else {
      std::memcpy(&own_block(offset / block_size)[offset % block_size], data.data(), length);
    }
    if (length == block_size) decayed_.erase(offset / block_size);
    data = data.subspan(length);
    offset += length;
  }
}

void ObjectState::zero(disk::Extent range) {
  const std::uint64_t end = range.offset + range.length;
  auto at = blocks_.lower_bound(range.offset / block_size);
  while (at != blocks_.end() && at->first * block_size < end) {
    const std::uint64_t from = std::max(range.offset, at->first * block_size);
    const std::uint64_t to = std::min(end, (at->first + 1) * block_size);
    if (to - from == block_size) {
      decayed_.erase(at->first);
      at = blocks_.erase(at);
    } else {
      std::memset(&own_block(at->first)[from % block_size], 0, to - from);
      ++at;
    }
  }
}

void ObjectState::truncate(std::uint64_t size) {
  if (size < size_) zero({size, size_ - size + block_size});
  size_ = size;
}

MutableByteView ObjectState::own_block(std::uint64_t number) {
  std::shared_ptr<Bytes>& block = blocks_[number];
  if (!block) block = std::make_shared<Bytes>(block_size);
  if (block.use_count() > 1) block = std::make_shared<Bytes>(*block);
  return *block;
}

const ObjectState* StoredObject::at(disk::PoolSnapshot snapshot) const {
  if (snapshot == disk::PoolSnapshot::head || snapshot > sequence_) {
    return head_ ? &*head_ : nullptr;
  }
  for (const Clone& clone : clones_) {
    if (clone.snapshots.contains(snapshot)) return &clone.state;
  }
  return nullptr;
}

Status StoredObject::apply(const ObjectChange& change, bool pool_is_full) {
  TRY_STATUS(check(change, pool_is_full));
  clone_for(change.context);
  for (const ObjectChange::Step& step : change.steps) apply_step(step);
  return {};
}

Status StoredObject::check(const ObjectChange& change, bool pool_is_full) const {
  using Existence = ObjectChange::Existence;
  CHECK(!change.steps.empty());
  CHECK(change.expected.empty() || change.existence == Existence::present);
  if (change.checks_context && change.context.sequence < sequence_) return fail(Errc::stale);
  if (change.existence == Existence::present && !head_) return fail(Errc::no_entry);
  if (change.existence == Existence::absent && head_) return fail(Errc::exist);
  for (const auto& [key, value] : change.expected) {
    const auto found = head_->keys.find(key);
    const bool is_equal = found == head_->keys.end() ? value.empty() : found->second == value;
    if (!is_equal) return fail(Errc::mismatch);
  }
  for (const auto& [offset, data] : change.expected_bytes) {
    Bytes found = head_ ? head_->read({.data = disk::Extent{offset, data.size()}}).data : Bytes();
    found.resize(data.size());
    if (!std::ranges::equal(found, data.view())) return fail(Errc::mismatch);
  }
  bool exists = head_.has_value(), grows = false;
  for (const ObjectChange::Step& step : change.steps) {
    if (!exists && is_one_of<ObjectChange::RemoveKeys, ObjectChange::Remove>(step)) {
      return fail(Errc::no_entry);
    }
    const auto* write = std::get_if<ObjectChange::Write>(&step);
    grows |=
        head_ ? write && write->offset + write->data.size() > head_->size() : creates_object(step);
    exists = (exists || creates_object(step)) && !is_one_of<ObjectChange::Remove>(step);
  }
  if (grows && pool_is_full && !change.even_if_full) return fail(Errc::no_space);
  return {};
}

// Like an OSD, it believes the context. A clone for a snapshot that has been removed stays for
// ever.
void StoredObject::clone_for(const disk::SnapshotContext& context) {
  CHECK(std::is_sorted(context.snapshots.rbegin(), context.snapshots.rend()));
  CHECK(context.snapshots.empty() || context.snapshots.front() <= context.sequence);
  std::set<disk::PoolSnapshot> newer;
  for (const disk::PoolSnapshot snapshot : context.snapshots) {
    if (snapshot > sequence_) newer.insert(snapshot);
  }
  if (head_ && !newer.empty()) clones_.push_back({std::move(newer), *head_});
  sequence_ = std::max(sequence_, context.sequence);
}

void StoredObject::apply_step(const ObjectChange::Step& step) {
  if (!head_ && creates_object(step)) head_.emplace();
  if (!head_) return;
  if (const auto* write = std::get_if<ObjectChange::Write>(&step)) {
    head_->write(write->offset, write->data.view());
  } else if (const auto* set = std::get_if<ObjectChange::SetKeys>(&step)) {
    for (const auto& [key, value] : set->keys) head_->keys[key] = value;
  } else if (const auto* zero = std::get_if<ObjectChange::Zero>(&step)) {
    // An OSD turns a hole at the end into a truncation (PrimaryLogPG::do_osd_ops()).
    const auto [offset, length] = zero->range;
    const bool cuts = offset < head_->size() && offset + length >= head_->size();
    cuts ? head_->truncate(offset) : head_->zero(zero->range);
  } else if (const auto* truncate = std::get_if<ObjectChange::Truncate>(&step)) {
    head_->truncate(truncate->size);
  } else if (const auto* removed = std::get_if<ObjectChange::RemoveKeys>(&step)) {
    for (const std::string& key : removed->keys) head_->keys.erase(key);
  } else if (is_one_of<ObjectChange::Remove>(step)) {
    head_.reset();
  }
}

void StoredObject::trim(disk::PoolSnapshot removed) {
  for (Clone& clone : clones_) clone.snapshots.erase(removed);
  std::erase_if(clones_, [](const Clone& clone) { return clone.snapshots.empty(); });
}

}  // namespace plumeria::sim
