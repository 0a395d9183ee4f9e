#include "schema/lock/file_lock_arbiter.h"

#include <algorithm>
#include <iterator>
#include <set>

#include "runtime/base/check.h"

namespace plumeria::lock {
namespace {

// Bounds the time of one search for a deadlock. A step compares one owner with one waiting call.
// This many steps can find a cycle of 128 processes; Linux gives up after 10.
constexpr std::size_t deadlock_steps_max = 1u << 14;

const FileLock* first_in_the_way(const std::vector<FileLock>& held, const FileLock& lock) {
  for (const FileLock& other : overlapping(held, lock)) {
    if (!compatible(lock.mode, other.mode)) return &other;
  }
  return nullptr;
}

}  // namespace

const FileLock* FileLockArbiter::conflicting(LeaseNumber from, const FileLock& lock) const {
  auto file = files_.find(file_of(lock));
  if (file == files_.end() || lock.mode == Mode::none) return nullptr;
  const FileLock* first = nullptr;
  for (const auto& [owner, held] : file->second) {
    if (owner == Owner{from, lock.owner}) continue;
    const FileLock* other = first_in_the_way(held, lock);
    if (other != nullptr && (first == nullptr || other->start < first->start)) first = other;
  }
  return first;
}

const FileLock* FileLockArbiter::own(LeaseNumber from, const FileLock& lock) const {
  const std::span<const FileLock> held = all_own(from, lock);
  return held.empty() ? nullptr : &held.front();
}

std::span<const FileLock> FileLockArbiter::all_own(LeaseNumber from, const FileLock& lock) const {
  const auto file = files_.find(file_of(lock));
  if (file == files_.end()) return {};
  const auto owner = file->second.find(Owner{from, lock.owner});
  if (owner == file->second.end()) return {};
  return overlapping(owner->second, lock);
}

std::vector<FileLockArbiter::Owner> FileLockArbiter::blockers(LeaseNumber from,
                                                              const FileLock& lock) const {
  std::vector<Owner> owners;
  auto file = files_.find(file_of(lock));
  if (file == files_.end()) return owners;
  for (const auto& [owner, held] : file->second) {
    if (owner == Owner{from, lock.owner}) continue;
    if (first_in_the_way(held, lock) != nullptr) owners.push_back(owner);
  }
  return owners;
}

bool FileLockArbiter::blocks(Owner owner, LeaseNumber from, const FileLock& lock) const {
  const auto file = files_.find(file_of(lock));
  if (file == files_.end() || owner == Owner{from, lock.owner}) return false;
  const auto held = file->second.find(owner);
  return held != file->second.end() && first_in_the_way(held->second, lock) != nullptr;
}

// Whether waiting for `lock` would close a cycle: an owner that is in the way of `lock` is itself
// waiting, directly or through others, for the caller. The search goes backwards, from the caller
// to the owners that wait for it, because only waiting owners can be part of a cycle. Like
// posix_locks_deadlock() in Linux it gives up after a number of steps. It then returns false, and
// the call waits.
bool FileLockArbiter::would_deadlock(LeaseNumber from, const FileLock& lock) const {
  const Owner self{from, lock.owner};
  std::set<Owner> seen{self};
  std::vector<Owner> open{self};
  for (std::size_t steps = 0; !open.empty() && steps < deadlock_steps_max;) {
    const Owner holder = open.back();
    open.pop_back();
    steps += waiting_.size();
    for (const Waiting& waiting : waiting_) {
      if (waiting.lock.is_flock || !blocks(holder, waiting.lease, waiting.lock)) continue;
      const Owner waiter{waiting.lease, waiting.lock.owner};
      if (!seen.insert(waiter).second) continue;
      if (blocks(waiter, from, lock)) return true;
      open.push_back(waiter);
    }
  }
  return false;
}

std::uint64_t FileLockArbiter::count_of(LeaseNumber lease) const {
  const auto count = counts_.find(lease);
  return count == counts_.end() ? 0 : count->second;
}

void FileLockArbiter::recount(LeaseNumber lease, std::size_t before, std::size_t after) {
  if ((counts_[lease] += after - before) == 0) counts_.erase(lease);
}

void FileLockArbiter::report_release(LeaseNumber from, const std::vector<FileLock>& held,
                                     const FileLock& range) const {
  if (!on_release_) return;
  for (FileLock part : overlapping(held, range)) {
    part.start = std::max(part.start, range.start);
    part.end = std::min(part.end, range.end);
    on_release_(from, part);
  }
}

void FileLockArbiter::change(LeaseNumber from, const FileLock& lock) {
  auto file = files_.try_emplace(file_of(lock)).first;
  auto owner = file->second.try_emplace(Owner{from, lock.owner}).first;
  report_release(from, owner->second, lock);
  const std::size_t before = owner->second.size();
  lock::apply(owner->second, lock);
  recount(from, before, owner->second.size());
  if (owner->second.empty()) file->second.erase(owner);
  if (file->second.empty()) files_.erase(file);
}

void FileLockArbiter::decide(LeaseNumber from, const FileLockCall& call, Answers& out) {
  switch (call.kind) {
    case FileLockKind::set:
      return set(from, call, out);
    case FileLockKind::test:
      return out.push_back({from, {call.call, FileLockResult::ok, test(from, call.lock)}});
    case FileLockKind::drop:
      drop(from, call.lock);
      out.push_back({from, {call.call, FileLockResult::ok, call.lock}});
      return wake(file_of(call.lock), out);
    case FileLockKind::cancel:
      take_waiting([&](const Waiting& one) { return one.lease == from && one.call == call.call; });
      const FileLock* held = own(from, call.lock);
      return out.push_back(
          {from, {call.call, FileLockResult::interrupted, held != nullptr ? *held : FileLock{}}});
  }
}

void FileLockArbiter::set(LeaseNumber from, const FileLockCall& call, Answers& out) {
  const FileLock& lock = call.lock;
  // A flock conversion releases the old lock first, as on Linux.
  if (lock.is_flock) drop(from, lock);
  const bool is_free = conflicting(from, lock) == nullptr;
  if (is_free) {
    change(from, lock);
    out.push_back({from, {call.call, FileLockResult::ok, lock}});
  } else if (!call.wait) {
    out.push_back({from, {call.call, FileLockResult::again, lock}});
  } else if (!lock.is_flock && would_deadlock(from, lock)) {
    out.push_back({from, {call.call, FileLockResult::deadlock, lock}});
  } else {
    waiting_.push_back({from, call.call, lock});
  }
  // An unlock, a downgrade, or a conversion may let others in.
  if (is_free || lock.is_flock) wake(file_of(lock), out);
}

// Since Linux 6.6, F_OFD_GETLK with F_UNLCK asks for the caller's own lock.
FileLock FileLockArbiter::test(LeaseNumber from, FileLock lock) const {
  const FileLock* found = lock.mode == Mode::none ? own(from, lock) : conflicting(from, lock);
  lock.mode = Mode::none;
  return found != nullptr ? *found : lock;
}

void FileLockArbiter::drop(LeaseNumber from, const FileLock& lock) {
  auto file = files_.find(file_of(lock));
  if (file == files_.end()) return;
  const auto owner = file->second.extract(Owner{from, lock.owner});
  if (!owner) return;
  report_release(from, owner.mapped());
  recount(from, owner.mapped().size(), 0);
  if (file->second.empty()) files_.erase(file);
}

void FileLockArbiter::drop_file(std::uint64_t inode) {
  for_each_owner(inode, [this](LeaseNumber of, const auto& held) { recount(of, held.size(), 0); });
  files_.erase({inode, false});
  files_.erase({inode, true});
}

std::vector<FileLockArbiter::Waiting> FileLockArbiter::take_waiting(
    absl::FunctionRef<bool(const Waiting&)> is_taken) {
  std::vector<Waiting> taken;
  std::ranges::copy_if(waiting_, std::back_inserter(taken), is_taken);
  std::erase_if(waiting_, is_taken);
  return taken;
}

// Whether another owner's lock conflicts with the waiting call. Every change of the locks asks that
// for every waiter, so the search begins at the owner that blocked this call last time, and most
// likely still does.
bool FileLockArbiter::is_blocked(Waiting& waiting) const {
  const auto file = files_.find(file_of(waiting.lock));
  if (file == files_.end()) return false;
  const Owners& owners = file->second;
  const auto is_in_the_way = [&waiting](const Owners::value_type& owner) {
    return owner.first != Owner{waiting.lease, waiting.lock.owner} &&
           first_in_the_way(owner.second, waiting.lock) != nullptr;
  };
  const auto last = owners.lower_bound(waiting.blocker);
  auto found = std::find_if(last, owners.end(), is_in_the_way);
  if (found == owners.end()) {
    found = std::find_if(owners.begin(), last, is_in_the_way);
    if (found == last) return false;
  }
  waiting.blocker = found->first;
  return true;
}

void FileLockArbiter::wake(File file, Answers& out) {
  for (std::size_t i = 0; i < waiting_.size();) {
    const Waiting waiting = waiting_[i];
    if (file_of(waiting.lock) != file || is_blocked(waiting_[i])) {
      ++i;
      continue;
    }
    waiting_.erase(waiting_.begin() + static_cast<std::ptrdiff_t>(i));
    const bool replaces = own(waiting.lease, waiting.lock) != nullptr;
    change(waiting.lease, waiting.lock);
    out.push_back({waiting.lease, {waiting.call, FileLockResult::ok, waiting.lock}});
    if (replaces) i = 0;  // An owner's own change (exclusive to shared) may let an earlier one in.
  }
}

void FileLockArbiter::drop_lease(LeaseNumber lease, Answers& out) {
  std::vector<File> changed;
  for (auto file = files_.begin(); file != files_.end();) {
    const auto removed = std::erase_if(file->second, [&](const auto& owner) {
      if (owner.first.lease == lease) report_release(lease, owner.second);
      return owner.first.lease == lease;
    });
    if (removed > 0) changed.push_back(file->first);
    file = file->second.empty() ? files_.erase(file) : std::next(file);
  }
  counts_.erase(lease);
  for (File file : changed) wake(file, out);
}

std::vector<std::uint64_t> FileLockArbiter::files_of(LeaseNumber lease) const {
  std::vector<std::uint64_t> inodes;
  for (const auto& [file, owners] : files_) {
    const auto first = owners.lower_bound({lease, 0});
    if (first != owners.end() && first->first.lease == lease) inodes.push_back(file.inode);
  }
  return inodes;
}

bool FileLockArbiter::is_locked(std::uint64_t inode) const {
  return files_.contains({inode, false}) || files_.contains({inode, true});
}

void FileLockArbiter::for_each_owner(std::uint64_t inode, Visit visit) const {
  for (auto file = files_.lower_bound(File{inode, false});
       file != files_.end() && file->first.inode == inode; ++file) {
    for (const auto& [owner, held] : file->second) visit(owner.lease, held);
  }
}

std::vector<FileLock> FileLockArbiter::locks() const {
  std::vector<FileLock> all;
  for (const auto& [file, owners] : files_) {
    for (const auto& [owner, held] : owners) all.insert(all.end(), held.begin(), held.end());
  }
  return all;
}

void FileLockArbiter::check_invariants() const {
  std::map<LeaseNumber, std::uint64_t> counts;
  for (const auto& [file, owners] : files_) {
    CHECK(!owners.empty());
    for (const auto& [owner, held] : owners) {
      CHECK(!held.empty());
      counts[owner.lease] += held.size();
      for (const FileLock& lock : held) CHECK(conflicting(owner.lease, lock) == nullptr);
    }
  }
  CHECK(counts == counts_);
  for (const Waiting& waiting : waiting_) {
    CHECK(conflicting(waiting.lease, waiting.lock) != nullptr);
  }
}

}  // namespace plumeria::lock
