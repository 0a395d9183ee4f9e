#include "schema/stats/meters.h"

namespace plumeria::stats {
namespace {

// Any walk through a path causes these, including that of the person who asks about the file.
bool only_looks(Operation operation) {
  return operation == Operation::lookup || operation == Operation::getattr ||
         operation == Operation::xattr || operation == Operation::statfs ||
         operation == Operation::other;
}

}  // namespace

void CallMeter::finished(const Call& call, TimePoint now, Outcome outcome, std::uint64_t bytes) {
  OperationStats& counted = activity_.of(call.operation);
  counted.latency.add(now - call.since);
  if (outcome != Outcome::ok) {
    ++counted.errors;
    if (outcome == Outcome::io_error) ++activity_.io_errors;
    if (outcome == Outcome::no_space) ++activity_.no_space_errors;
    return;
  }
  if (call.operation == Operation::read) activity_.bytes_read += bytes;
  if (call.operation == Operation::write) activity_.bytes_written += bytes;
  // The kernel sends RELEASE and writes mapped pages back in the name of no thread.
  if (call.thread != 0 && !only_looks(call.operation)) last_uses_[call.inode % uses_max] = call;
}

std::optional<Call> CallMeter::last_use(std::uint64_t inode) const {
  const Call& call = last_uses_[inode % uses_max];
  if (call.inode != inode || call.thread == 0) return std::nullopt;
  return call;
}

void FileLockOwners::changed(TimePoint now, const lock::FileLock& lock, std::uint32_t uid) {
  const Key key(lock.inode, lock.is_flock, lock.owner);
  const auto [entry, is_new] = owners_.try_emplace(key, Owner{lock.pid, uid, now, {}});
  Owner& owner = entry->second;
  if (is_new) ++owners_by_file_[{lock.inode, uid}];
  const std::size_t before = owner.held.size();
  lock::apply(owner.held, lock);
  ranges_by_user_[owner.uid] += owner.held.size() - before;
  ranges_ += owner.held.size() - before;
  if (owner.held.empty()) dropped(key);
}

void FileLockOwners::dropped(const Key& key) {
  const auto entry = owners_.extract(key);
  if (entry.empty()) return;
  const Owner& owner = entry.mapped();
  if ((ranges_by_user_[owner.uid] -= owner.held.size()) == 0) ranges_by_user_.erase(owner.uid);
  ranges_ -= owner.held.size();
  const std::pair file(std::get<0>(key), owner.uid);
  if (--owners_by_file_[file] == 0) owners_by_file_.erase(file);
}

std::size_t FileLockOwners::ranges_of(std::uint32_t uid) const {
  const auto found = ranges_by_user_.find(uid);
  return found == ranges_by_user_.end() ? 0 : found->second;
}

std::size_t FileLockOwners::owners_of(std::uint64_t inode, std::uint32_t uid) const {
  const auto found = owners_by_file_.find({inode, uid});
  return found == owners_by_file_.end() ? 0 : found->second;
}

}  // namespace plumeria::stats
