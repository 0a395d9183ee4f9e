#include "file_system/cache/dirty_data.h"

#include <algorithm>
#include <bit>

#include "runtime/base/buffer_pool.h"
#include "runtime/base/check.h"

namespace plumeria::cache {
namespace {

// A small remainder is copied, or it would keep the whole run's memory alive without being counted.
// Comparing powers of two makes that hold for the remainder of a remainder too: a run is always
// more than half of its buffer.
SharedBytes rest_of(const SharedBytes& run, std::size_t from, std::size_t length) {
  SharedBytes rest = run.slice(from, length);
  return std::bit_ceil(length) < std::bit_ceil(run.size()) ? SharedBytes::copy_of(rest.view())
                                                           : rest;
}

}  // namespace

void DirtyData::insert(std::uint64_t offset, SharedBytes data) {
  CHECK(!data.empty());
  // Small appends to a run are joined, so that a file written byte by byte stays one run.
  constexpr std::size_t join_max = 4096;
  erase(offset, offset + data.size());
  const auto next = runs_.lower_bound(offset);
  if (next != runs_.begin()) {
    const auto previous = std::prev(next);
    const std::size_t joined = previous->second.size() + data.size();
    if (previous->first + previous->second.size() == offset && joined <= join_max) {
      Writer both(joined);
      both.put_raw(previous->second.view());
      both.put_raw(data.view());
      bytes_ += data.size();
      previous->second = SharedBytes(both.take());
      return;
    }
  }
  bytes_ += data.size();
  runs_.emplace(offset, std::move(data));
}

void DirtyData::insert_below(std::uint64_t offset, SharedBytes data) {
  const std::uint64_t end = offset + data.size();
  std::uint64_t at = offset;
  while (at < end) {
    auto after = runs_.upper_bound(at);
    if (after != runs_.begin()) {
      const auto before = std::prev(after);
      const std::uint64_t covered = before->first + before->second.size();
      if (covered > at) {
        at = covered;
        continue;
      }
    }
    const std::uint64_t until = after == runs_.end() ? end : std::min(end, after->first);
    insert(at, data.slice(at - offset, until - at));
    at = until;
  }
}

DirtyData::Runs::const_iterator DirtyData::first_beyond(std::uint64_t offset) const {
  const auto next = runs_.lower_bound(offset);
  if (next == runs_.begin()) return next;
  const auto before = std::prev(next);
  return before->first + before->second.size() > offset ? before : next;
}

void DirtyData::erase(std::uint64_t from, std::uint64_t to) {
  if (from >= to) return;
  auto run = first_beyond(from);
  while (run != runs_.end() && run->first < to) {
    const std::uint64_t start = run->first;
    const SharedBytes data = run->second;
    const std::uint64_t end = start + data.size();
    bytes_ -= data.size();
    run = runs_.erase(run);
    if (start < from) {
      bytes_ += from - start;
      runs_.emplace(start, rest_of(data, 0, from - start));
    }
    if (end > to) {
      bytes_ += end - to;
      run = runs_.emplace(to, rest_of(data, to - start, end - to)).first;
    }
  }
}

// Comparing addresses suffices: the bytes are immutable, and `earlier` keeps their memory from
// being reused.
void DirtyData::erase_unchanged(const DirtyData& earlier) {
  for (const auto& [start, data] : earlier.runs_) {
    const auto run = runs_.find(start);
    if (run == runs_.end() || run->second.view().data() != data.view().data() ||
        run->second.size() != data.size()) {
      continue;
    }
    bytes_ -= data.size();
    runs_.erase(run);
  }
}

void DirtyData::overlay(std::uint64_t offset, MutableByteView to) const {
  if (to.empty()) return;  // Its pointer may be null, which memcpy() does not allow.
  const std::uint64_t end = offset + to.size();
  for (auto run = first_beyond(offset); run != runs_.end() && run->first < end; ++run) {
    const std::uint64_t first = std::max(run->first, offset);
    const std::uint64_t last = std::min(run->first + run->second.size(), end);
    std::memcpy(to.data() + (first - offset), run->second.view().data() + (first - run->first),
                last - first);
  }
}

SharedBytes DirtyData::over_zeros(std::uint64_t offset, std::size_t length) const {
  if (const auto after = runs_.upper_bound(offset); after != runs_.begin()) {
    const auto& [start, data] = *std::prev(after);
    if (offset + length <= start + data.size()) return data.slice(offset - start, length);
  }
  Bytes bytes = covers(offset, offset + length) ? uncleared_buffer(length) : Bytes(length);
  overlay(offset, bytes);
  return share_and_recycle(std::move(bytes));
}

DirtyData DirtyData::overlapping(std::uint64_t from, std::uint64_t to) const {
  DirtyData found;
  for (auto run = first_beyond(from); run != runs_.end() && run->first < to; ++run) {
    found.insert(run->first, run->second);
  }
  return found;
}

DirtyData DirtyData::next_batch(const DirtyData& busy, std::uint64_t size) const {
  DirtyData batch;
  for (const auto& [start, data] : runs_) {
    const std::uint64_t end = start + data.size();
    const auto other = busy.first_beyond(start);
    if (other != busy.runs_.end() && other->first < end) continue;
    batch.runs_.emplace_hint(batch.runs_.end(), start, data);
    batch.bytes_ += data.size();
    const bool is_contiguous = batch.runs_.begin()->first + batch.bytes_ == end;
    if (batch.bytes_ >= size || (is_contiguous && end % size == 0)) break;
  }
  return batch;
}

std::vector<std::pair<std::uint64_t, SharedBytes>> DirtyData::joined(std::uint64_t size_max) const {
  // Copying a large run costs more than a further write. But the cut must not fall within a page,
  // which the disk would have to read first.
  constexpr std::uint64_t large = 256u << 10, page = 4096;
  std::vector<std::pair<std::uint64_t, SharedBytes>> all;
  std::uint64_t begin = 0, end = 0;  // of the adjacent bytes that are not in `all` yet
  const auto cut_at = [&](std::uint64_t cut) {
    if (begin < cut) all.emplace_back(begin, over_zeros(begin, cut - begin));
    begin = cut;
  };
  for (const auto& [start, data] : runs_) {
    if (start != end) {
      cut_at(end);
      begin = start;
    }
    end = start + data.size();
    if (data.size() >= large) {
      if (begin < start) cut_at((start + page - 1) / page * page);
      cut_at(runs_.contains(end) ? end / page * page : end);
    } else if (end - begin > size_max) {
      cut_at(start);
    }
  }
  cut_at(end);
  return all;
}

bool DirtyData::covers(std::uint64_t from, std::uint64_t to) const {
  std::uint64_t at = from;
  while (at < to) {
    auto after = runs_.upper_bound(at);
    if (after == runs_.begin()) return false;
    const auto run = std::prev(after);
    const std::uint64_t end = run->first + run->second.size();
    if (end <= at) return false;
    at = end;
  }
  return true;
}

}  // namespace plumeria::cache
