#include "node/mount/changes/change_queue.h"

#include <algorithm>
#include <iterator>
#include <utility>
#include <vector>

#include "runtime/base/number.h"

namespace plumeria::mount {
namespace {

// The inode whose listing stands in for the record.
std::uint64_t listed_for(const lock::ChangeRecord& record) {
  return record.name.empty() ? record.file.inode : record.name.directory.inode;
}

}  // namespace

ChangeQueue::ChangeQueue(const fs::Upcalls& kernel, std::optional<WallTime> inherited,
                         Callback wake)
    : kernel_(kernel),
      wake_(std::move(wake)),
      received_until_(inherited),
      counts_gaps_(inherited.has_value()) {}

void ChangeQueue::begin(WallTime now) {
  if (!received_until_) received_until_ = now;
}

bool ChangeQueue::is_in_kernel(const lock::FileId& file) const {
  const fs::InodeNumber inode{file.inode};
  if (inode == fs::root_inode) return true;
  return kernel_.may_hold(inode) &&
         (file.generation == 0 || file.generation == kernel_.cached_generation(inode));
}

void ChangeQueue::changed(const lock::ChangeRecord& record) {
  if (record.widens_access) access_widened(record.file.inode);
  if (!is_in_kernel(record.name.directory) && !is_in_kernel(record.file) &&
      !is_in_kernel(record.new_name.directory) && !is_in_kernel(record.replaced)) {
    return;
  }
  // A write merges with the same one before it, which then counts as having just arrived.
  if (record.kind == lock::ChangeKind::modified && !ready_.empty() &&
      ready_.back().record == record) {
    ready_.back().serial = ++arrived_;
    return;
  }
  if (ready_.size() + postponed_.size() >= records_max) make_room();
  ready_.push_back({record, ++arrived_, *received_until_});
  // Nobody can be watching such a directory yet, and a later watch has no claim to this name.
  for (lock::ChangedName* name : {&ready_.back().record.name, &ready_.back().record.new_name}) {
    if (!is_in_kernel(name->directory)) *name = {};
  }
}

void ChangeQueue::gap() {
  access_widened(raw(fs::root_inode));  // A record that says so may be among the lost ones.
  add_gap(every_inode, *received_until_);
  if (!std::exchange(counts_gaps_, true)) gaps_so_far_ = 0;
}

void ChangeQueue::forwarded_until(WallTime time) {
  received_until_ = time;
  wake_();
}

void ChangeQueue::add_gap(std::uint64_t inode, WallTime since) {
  if (gaps_.size() >= records_max) inode = every_inode;
  const auto [gap, is_new] = gaps_.try_emplace(inode, since);
  gap->second = std::min(gap->second, since);
  if (is_new) ++gaps_so_far_;
}

void ChangeQueue::turn_into_gaps(const Entry& entry) {
  const lock::ChangeRecord& record = entry.record;
  for (const lock::FileId& file :
       {record.name.directory, record.new_name.directory, record.file, record.replaced}) {
    if (is_in_kernel(file)) add_gap(file.inode, entry.since);
  }
}

// Gives up the records of the directories that have the most, until half of the queue is free. So
// a flood in one directory costs the watchers of other directories no event.
void ChangeQueue::make_room() {
  std::map<std::uint64_t, std::size_t> counts;
  for (const auto* entries : {&ready_, &postponed_}) {
    for (const Entry& entry : *entries) ++counts[listed_for(entry.record)];
  }
  std::vector<std::pair<std::size_t, std::uint64_t>> by_count;
  for (const auto& [inode, count] : counts) by_count.emplace_back(count, inode);
  std::ranges::sort(by_count);
  for (std::size_t freed = 0; freed < records_max / 2; by_count.pop_back()) {
    freed += by_count.back().first;
    counts.erase(by_count.back().second);
  }
  const auto gives_way = [&](const Entry& entry) {
    if (counts.contains(listed_for(entry.record))) return false;
    turn_into_gaps(entry);
    return true;
  };
  std::erase_if(ready_, gives_way);
  std::erase_if(postponed_, gives_way);
}

void ChangeQueue::access_widened(std::uint64_t directory) {
  if (is_idle()) return widened_.clear();
  // The root stands for all directories.
  widened_[widened_.size() < records_max ? directory : raw(fs::root_inode)] = arrived_;
}

// The kernel's last names were recorded at different times, and may form a cycle.
bool ChangeQueue::has_widened_since(std::uint64_t serial, const lock::ChangedName& name) const {
  constexpr int depth_max = 256;
  const auto is_widened = [&](std::uint64_t directory) {
    const auto found = widened_.find(directory);
    return found != widened_.end() && found->second >= serial;
  };
  if (widened_.empty() || !is_in_kernel(name.directory)) return false;
  std::uint64_t directory = name.directory.inode;
  for (int depth = 0; directory != 0; ++depth) {
    if (depth == depth_max || is_widened(directory)) return true;
    directory = raw(kernel_.directory_of(fs::InodeNumber{directory}));
  }
  return is_widened(raw(fs::root_inode));
}

const lock::ChangeRecord* ChangeQueue::front() {
  for (; !ready_.empty(); ready_.pop_front()) {
    const Entry& entry = ready_.front();
    if (!has_widened_since(entry.serial, entry.record.name) &&
        !has_widened_since(entry.serial, entry.record.new_name)) {
      return &entry.record;
    }
    turn_into_gaps(entry);
  }
  if (is_idle()) widened_.clear();
  return nullptr;
}

lock::ChangeRecord ChangeQueue::take() {
  Entry entry = std::move(ready_.front());
  ready_.pop_front();
  taken_ = Entry{.serial = entry.serial, .since = entry.since};
  return std::move(entry.record);
}

void ChangeQueue::postpone(lock::ChangeRecord record) {
  if (taken_->serial <= scanned_) return;
  if (ready_.size() + postponed_.size() >= records_max) make_room();
  postponed_.push_back({std::move(record), taken_->serial, taken_->since});
}

ChangeQueue::Gaps ChangeQueue::take_gaps() {
  open_since_ = complete_until();
  return std::exchange(gaps_, {});
}

void ChangeQueue::add_listed(std::uint64_t place, std::vector<lock::ChangeRecord> records) {
  if (ready_.size() + postponed_.size() + records.size() > records_max) make_room();
  auto at = std::ranges::upper_bound(ready_, place, {}, &Entry::serial);
  for (lock::ChangeRecord& record : records) {
    at = std::next(ready_.insert(at, {std::move(record), place, *open_since_}));
  }
}

void ChangeQueue::end_scan(std::uint64_t mark,
                           absl::FunctionRef<bool(const lock::ChangeRecord&)> is_watched) {
  scanned_ = mark;
  std::vector<Entry> found;
  for (Entry& entry : std::exchange(postponed_, {})) {
    if (is_watched(entry.record)) {
      found.push_back(std::move(entry));
    } else if (entry.serial > mark) {
      postponed_.push_back(std::move(entry));
    }
  }
  if (found.empty()) return;
  const auto is_older = [](const Entry& one, const Entry& other) {
    return one.serial < other.serial;
  };
  std::stable_sort(found.begin(), found.end(), is_older);
  ready_.insert(ready_.begin(), std::make_move_iterator(found.begin()),
                std::make_move_iterator(found.end()));
  std::inplace_merge(ready_.begin(), ready_.begin() + std::ssize(found), ready_.end(), is_older);
}

WallTime ChangeQueue::complete_until() const {
  WallTime until = received_until_.value_or(WallTime());
  if (taken_) until = std::min(until, taken_->since);
  if (open_since_) until = std::min(until, *open_since_);
  for (const auto& [inode, since] : gaps_) until = std::min(until, since);
  for (const auto* entries : {&ready_, &postponed_}) {
    for (const Entry& entry : *entries) until = std::min(until, entry.since);
  }
  return until;
}

}  // namespace plumeria::mount
