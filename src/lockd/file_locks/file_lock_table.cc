#include "lockd/file_locks/file_lock_table.h"

#include <algorithm>
#include <utility>

#include "base/check.h"

namespace plumeria::lockd {

using lock::FileLockKind;
using lock::FileLockResult;
using lock::Mode;

namespace {

const FileLock* first_in_the_way(const std::vector<FileLock>& held, const FileLock& lock) {
  for (const FileLock& other : lock::overlapping(held, lock)) {
    if (!lock::compatible(lock.mode, other.mode)) return &other;
  }
  return nullptr;
}

}  // namespace

const FileLock* FileLockTable::conflicting(LeaseNumber from, const FileLock& lock) const {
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

// The caller's own first lock in the range. F_OFD_GETLK with F_UNLCK asks for it since Linux 6.6.
const FileLock* FileLockTable::own(LeaseNumber from, const FileLock& lock) const {
  const auto file = files_.find(file_of(lock));
  if (file == files_.end()) return nullptr;
  const auto owner = file->second.find(Owner{from, lock.owner});
  if (owner == file->second.end()) return nullptr;
  const auto held = lock::overlapping(owner->second, lock);
  return held.empty() ? nullptr : &held.front();
}

std::vector<FileLockTable::Owner> FileLockTable::blockers(LeaseNumber from,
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

void FileLockTable::count_conflicts(LeaseNumber from, const FileLock& lock) {
  for (const Owner owner : blockers(from, lock)) {
    if (owner.lease != from) ++clients_[owner.lease].conflicts;
  }
}

std::uint64_t FileLockTable::conflicts_with(LeaseNumber lease) const {
  const auto client = clients_.find(lease);
  return client == clients_.end() ? 0 : client->second.conflicts;
}

bool FileLockTable::keeps_waiting(LeaseNumber lease) const {
  return std::ranges::any_of(waiting_, [&](const Waiting& one) {
    return one.lease != lease &&
           std::ranges::count(blockers(one.lease, one.lock), lease, &Owner::lease) > 0;
  });
}

// Whether an owner that this call would wait for is waiting, directly or not, for the caller.
bool FileLockTable::would_deadlock(LeaseNumber from, const FileLock& lock) const {
  const Owner self{from, lock.owner};
  std::set<Owner> seen;
  std::vector<Owner> open = blockers(from, lock);
  while (!open.empty()) {
    const Owner owner = open.back();
    open.pop_back();
    if (owner == self) return true;
    if (!seen.insert(owner).second) continue;
    for (const Waiting& waiting : waiting_) {
      if (waiting.lock.is_flock || Owner{waiting.lease, waiting.lock.owner} != owner) continue;
      for (Owner next : blockers(waiting.lease, waiting.lock)) open.push_back(next);
    }
  }
  return false;
}

void FileLockTable::change(LeaseNumber from, const FileLock& lock) {
  auto file = files_.try_emplace(file_of(lock)).first;
  auto owner = file->second.try_emplace(Owner{from, lock.owner}).first;
  lock::apply(owner->second, lock);
  if (owner->second.empty()) file->second.erase(owner);
  if (file->second.empty()) files_.erase(file);
}

void FileLockTable::finish(LeaseNumber from, lock::FileLockAnswer answer, Answers& out) {
  Client& client = clients_[from];
  answer.after = std::exchange(client.answered_last, answer.call);
  client.waiting.erase(answer.call);
  client.answered.emplace(answer.call, answer);
  out.push_back({from, answer});
}

void FileLockTable::call(LeaseNumber from, const lock::FileLockCall& call, Answers& out) {
  Client& client = clients_[from];
  client.done_below = std::max(client.done_below, call.done_below);
  client.answered.erase(client.answered.begin(), client.answered.lower_bound(client.done_below));
  if (call.call < client.done_below) return;
  auto answered = client.answered.find(call.call);
  if (answered != client.answered.end()) {
    out.push_back({from, answered->second});
    return;
  }
  if (call.kind == FileLockKind::cancel) {
    cancel(from, call, out);
    return;
  }
  if (client.waiting.contains(call.call)) return;
  switch (call.kind) {
    case FileLockKind::set:
      set(from, call, out);
      break;
    case FileLockKind::test: {
      lock::FileLockAnswer answer{call.call, FileLockResult::ok, call.lock};
      const FileLock* found =
          call.lock.mode == Mode::none ? own(from, call.lock) : conflicting(from, call.lock);
      if (found != nullptr) {
        answer.lock = *found;
        count_conflicts(from, call.lock);
      } else {
        answer.lock.mode = Mode::none;
      }
      finish(from, answer, out);
      break;
    }
    case FileLockKind::drop:
      drop(from, call.lock);
      finish(from, {call.call, FileLockResult::ok, call.lock}, out);
      wake(file_of(call.lock), out);
      break;
    case FileLockKind::cancel:
      break;
  }
}

void FileLockTable::set(LeaseNumber from, const lock::FileLockCall& call, Answers& out) {
  const FileLock& lock = call.lock;
  // A flock conversion releases the old lock first, as on Linux.
  if (lock.is_flock) drop(from, lock);
  lock::FileLockAnswer answer{call.call, FileLockResult::ok, lock};
  if (conflicting(from, lock) == nullptr) {
    change(from, lock);
    finish(from, answer, out);
    // An unlock, a downgrade, or a conversion may let others in.
    wake(file_of(lock), out);
    return;
  }
  if (!call.wait) {
    count_conflicts(from, lock);
    answer.result = FileLockResult::again;
  } else if (!lock.is_flock && would_deadlock(from, lock)) {
    answer.result = FileLockResult::deadlock;
  } else {
    clients_[from].waiting.insert(call.call);
    waiting_.push_back({from, call.call, lock});
    if (lock.is_flock) wake(file_of(lock), out);
    return;
  }
  finish(from, answer, out);
  if (lock.is_flock) wake(file_of(lock), out);
}

void FileLockTable::drop(LeaseNumber from, const FileLock& lock) {
  auto file = files_.find(file_of(lock));
  if (file == files_.end()) return;
  file->second.erase(Owner{from, lock.owner});
  if (file->second.empty()) files_.erase(file);
}

// The answer is recorded even if the call has not arrived yet, so that the call finds it later.
void FileLockTable::cancel(LeaseNumber from, const lock::FileLockCall& call, Answers& out) {
  std::erase_if(waiting_, [&](const Waiting& waiting) {
    return waiting.lease == from && waiting.call == call.call;
  });
  const FileLock* held = own(from, call.lock);
  finish(from, {call.call, FileLockResult::interrupted, held != nullptr ? *held : FileLock{}}, out);
}

// Called for every waiter at each change, so it checks the last known blocker before all owners.
bool FileLockTable::is_blocked(Waiting& waiting) const {
  const auto file = files_.find(file_of(waiting.lock));
  if (file == files_.end()) return false;
  const Owners& owners = file->second;
  const auto blocks = [&waiting](const Owners::value_type& owner) {
    return owner.first != Owner{waiting.lease, waiting.lock.owner} &&
           first_in_the_way(owner.second, waiting.lock) != nullptr;
  };
  auto found = owners.find(waiting.blocker);
  if (found == owners.end() || !blocks(*found)) found = std::ranges::find_if(owners, blocks);
  if (found == owners.end()) return false;
  waiting.blocker = found->first;
  return true;
}

void FileLockTable::wake(File file, Answers& out) {
  for (std::size_t i = 0; i < waiting_.size();) {
    const Waiting waiting = waiting_[i];
    if (file_of(waiting.lock) != file || is_blocked(waiting_[i])) {
      ++i;
      continue;
    }
    waiting_.erase(waiting_.begin() + static_cast<std::ptrdiff_t>(i));
    const bool replaces = own(waiting.lease, waiting.lock) != nullptr;
    change(waiting.lease, waiting.lock);
    finish(waiting.lease, {waiting.call, FileLockResult::ok, waiting.lock}, out);
    if (replaces) i = 0;  // An owner's own change (exclusive to shared) may let an earlier one in.
  }
}

void FileLockTable::reported(LeaseNumber from, const FileLock& lock) { change(from, lock); }

void FileLockTable::dying(LeaseNumber lease) {
  std::erase_if(waiting_, [lease](const Waiting& waiting) { return waiting.lease == lease; });
  clients_.erase(lease);
}

void FileLockTable::gone(LeaseNumber lease, Answers& out) {
  dying(lease);
  std::vector<File> changed;
  for (auto file = files_.begin(); file != files_.end();) {
    const auto removed = std::erase_if(
        file->second, [lease](const auto& owner) { return owner.first.lease == lease; });
    if (removed > 0) changed.push_back(file->first);
    file = file->second.empty() ? files_.erase(file) : std::next(file);
  }
  for (File file : changed) wake(file, out);
}

// An owner may have thousands of ranges. Those that somebody waits for must not be cut off.
std::vector<FileLockTable::Party> FileLockTable::holders(std::uint64_t inode,
                                                         std::size_t count) const {
  const std::vector<Party> waiting = waiters(inode, count);
  std::vector<Party> wanted, others;
  for (auto file = files_.lower_bound(File{inode, false});
       file != files_.end() && file->first.inode == inode; ++file) {
    for (const auto& [owner, held] : file->second) {
      for (const FileLock& lock : held) {
        const bool is_wanted = std::ranges::any_of(waiting, [&lock](const Party& waiter) {
          return waiter.lock.is_flock == lock.is_flock && lock::overlap(waiter.lock, lock);
        });
        std::vector<Party>& list = is_wanted ? wanted : others;
        if (list.size() < count) list.push_back({owner.lease, lock});
      }
    }
  }
  others.resize(std::min(others.size(), count - wanted.size()));
  wanted.insert(wanted.end(), others.begin(), others.end());
  return wanted;
}

std::vector<FileLockTable::Party> FileLockTable::waiters(std::uint64_t inode,
                                                         std::size_t count) const {
  std::vector<Party> found;
  for (const Waiting& waiting : waiting_) {
    if (waiting.lock.inode == inode && found.size() < count) {
      found.push_back({waiting.lease, waiting.lock});
    }
  }
  return found;
}

std::uint64_t FileLockTable::locks() const {
  std::uint64_t count = 0;
  for (const auto& [file, owners] : files_) {
    for (const auto& [owner, held] : owners) count += held.size();
  }
  return count;
}

void FileLockTable::check_invariants() const {
  for (const auto& [file, owners] : files_) {
    CHECK(!owners.empty());
    for (const auto& [owner, held] : owners) {
      CHECK(!held.empty());
      for (const FileLock& lock : held) CHECK(conflicting(owner.lease, lock) == nullptr);
    }
  }
  for (const Waiting& waiting : waiting_) {
    CHECK(conflicting(waiting.lease, waiting.lock) != nullptr);
    CHECK(clients_.at(waiting.lease).waiting.contains(waiting.call));
  }
}

}  // namespace plumeria::lockd
