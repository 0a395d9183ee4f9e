#include "node/mount/losses/lock_holders.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>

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
    found->second.is_lost = true;
    lost_.insert(key);
  } else {
    lock::FileLock range = event.lock;
    range.mode = lock::Mode::none;
    lock::apply(found->second.held, range);
  }
  return true;
}

void LockHolders::erase(const Key& key) {
  by_handle_.erase({holders_.extract(key).mapped().handle, key});
  lost_.erase(key);
}

const LockHolder* LockHolders::find(const lock::FileLock& lock) const {
  const auto found = holders_.find(key_of(lock));
  return found == holders_.end() ? nullptr : &found->second;
}

bool LockHolders::has_lost(const fs::Author& author) const {
  return !planted(Fault::lost_lock_not_refused) && std::ranges::any_of(lost_, [&](const Key& key) {
    const fs::Author& loser = holders_.at(key).author;
    if (loser.process == 0) return author.process == 0 && author.uid == loser.uid;
    return author.process == loser.process || (loser.group != 0 && author.group == loser.group);
  });
}

Status LockHolders::check(fs::InodeNumber inode, fs::HandleId handle) const {
  if (lost_.empty()) return {};
  for (auto one = by_handle_.lower_bound({handle, Key()});
       one != by_handle_.end() && one->first == handle; ++one) {
    const LockHolder& holder = holders_.at(one->second);
    const auto is_its = [&](const Key& key) {
      return holders_.at(key).author.process == holder.author.process;
    };
    const bool is_seen = holder.author.process != 0;
    if (holder.is_lost || (is_seen && !holder.held.empty() && std::ranges::any_of(lost_, is_its))) {
      return fail_because(Errc::io,
                          absl::StrCat("a holder of locks on inode ", raw(inode), " has lost one"));
    }
  }
  return {};
}

std::vector<fs::Author> LockHolders::losers() const {
  std::vector<fs::Author> all;
  for (const Key& key : lost_) all.push_back(holders_.at(key).author);
  return all;
}

absl::btree_set<fs::InodeNumber> LockHolders::files_with_lost_locks() const {
  absl::btree_set<fs::InodeNumber> files;
  for (const Key& key : lost_) files.insert(fs::InodeNumber{std::get<0>(key)});
  return files;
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
    if (holder.is_lost) lost_.insert(key);
  }
}

}  // namespace plumeria::mount
