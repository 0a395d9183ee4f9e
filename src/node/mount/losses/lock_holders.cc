#include "node/mount/losses/lock_holders.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>

#include "node/mount/losses/unacknowledged_losses.h"
#include "runtime/base/number.h"
#include "runtime/base/testing/fault.h"

namespace plumeria::mount {

void LockHolders::apply(const Event& event) {
  if (change(event) && observer_) observer_(event);
}

void LockHolders::begin_call(const lock::FileLock& lock) {
  const LockHolder* const holder = find(lock);
  if (holder == nullptr || holder->held.empty()) return;
  const bool converts = lock.is_flock && holder->held.front().mode != lock.mode;
  if (converts || lock.mode == lock::Mode::none) apply({unlocking, lock});
}

// Returns whether the event has changed anything. All holders of a file agree in `has_stores`.
bool LockHolders::change(const Event& event) {
  const Key key = key_of(event.lock);
  auto first = holders_.lower_bound({event.lock.inode, false, 0});
  const auto is_of_file = [&](Table::iterator one) {
    return one != holders_.end() && one->second.owner.inode == event.lock.inode;
  };
  if (event.kind == granted) {
    const bool has_stores = is_of_file(first) && first->second.has_stores;
    LockHolder& holder = holders_[key];
    if (holder.is_lost) return false;
    by_handle_.erase({holder.handle, key});
    by_handle_.emplace(event.handle, key);
    lock::apply(holder.held, event.lock);
    const bool writes = holder.has_had_write_lock || event.lock.mode == lock::Mode::exclusive;
    holder = {event.lock, event.handle, event.author, event.uid, std::move(holder.held),
              writes,     has_stores};
    return true;
  }
  if (!is_of_file(first)) return false;
  if (event.kind == stored) {
    if (first->second.has_stores) return false;
    for (; is_of_file(first); ++first) first->second.has_stores = true;
    return true;
  }
  if (event.kind == released) {
    for (;;) {
      const auto one = by_handle_.lower_bound({event.handle, Key()});
      if (one == by_handle_.end() || one->first != event.handle) return true;
      erase(Key(one->second));
    }
  }
  const auto found = holders_.find(key);
  if (found == holders_.end()) return false;
  if (event.kind == closed) {
    erase(key);
  } else if (event.kind == lost) {
    found->second.held.clear();
    if (!std::exchange(found->second.is_lost, true)) count_lost(found->second, 1);
  } else {
    lock::FileLock range = event.lock;
    range.mode = lock::Mode::none;
    lock::apply(found->second.held, range);
  }
  return true;
}

void LockHolders::erase(const Key& key) {
  const LockHolder holder = std::move(holders_.extract(key).mapped());
  by_handle_.erase({holder.handle, key});
  if (holder.is_lost) count_lost(holder, -1);
}

void LockHolders::count_lost(const LockHolder& holder, int step) {
  const auto count = [step](auto& counts, auto key) {
    if ((counts[key] += step) == 0) counts.erase(key);
  };
  const fs::Author& loser = holder.author;
  count(lost_files_, fs::InodeNumber{holder.owner.inode});
  count(lost_by_, loser.uid);
  if (loser.process == 0) count(lost_users_, loser.uid);
  if (loser.process != 0) count(lost_processes_, loser.process);
  if (group_of(loser) != 0) count(lost_groups_, group_of(loser));
  if (step > 0) ++losses_;
}

const LockHolder* LockHolders::find(const lock::FileLock& lock) const {
  const auto found = holders_.find(key_of(lock));
  return found == holders_.end() ? nullptr : &found->second;
}

bool LockHolders::has_lost(const fs::Author& author) const {
  if (planted(Fault::lost_lock_not_refused)) return false;
  if (author.process == 0) return lost_users_.contains(author.uid);
  return lost_processes_.contains(author.process) || lost_groups_.contains(group_of(author));
}

Status LockHolders::check(fs::InodeNumber inode, fs::HandleId handle) const {
  if (!any_lost()) return {};
  for (auto one = by_handle_.lower_bound({handle, Key()});
       one != by_handle_.end() && one->first == handle; ++one) {
    const LockHolder& holder = holders_.at(one->second);
    if (holder.is_lost ||
        (!holder.held.empty() && lost_processes_.contains(holder.author.process))) {
      return fail_because(Errc::io,
                          absl::StrCat("a holder of locks on inode ", raw(inode), " has lost one"));
    }
  }
  return {};
}

bool LockHolders::holds(const fs::Author& author, fs::InodeNumber inode) const {
  for (auto one = holders_.lower_bound({raw(inode), false, 0});
       one != holders_.end() && one->second.owner.inode == raw(inode); ++one) {
    const fs::Author& holder = one->second.author;
    const bool is_its = holder.process == author.process ||
                        (group_of(holder) != 0 && group_of(holder) == group_of(author));
    if (is_its && !one->second.held.empty()) return true;
  }
  return false;
}

std::vector<LockHolder> LockHolders::save() const {
  std::vector<LockHolder> all;
  for (const auto& [key, holder] : holders_) all.push_back(holder);
  return all;
}

void LockHolders::restore(const std::vector<LockHolder>& holders) {
  for (const LockHolder& holder : holders) {
    const Key key = key_of(holder.owner);
    if (!holders_.emplace(key, holder).second) continue;
    by_handle_.emplace(holder.handle, key);
    if (holder.is_lost) count_lost(holder, 1);
  }
}

}  // namespace plumeria::mount
