// Who holds the file locks of a mount, through which handle, and who has lost one
// (docs/design/leases.md, "Lost file locks"). The kernel layer keeps it up to date. The mount reads
// from it which locks to reclaim after a lost lease, and whose calls to refuse. Does no I/O.
//
// A *holder* is a lock owner on one file, from its first lock until it closes the file.
//
// Invariant  It has every lock that was granted to a caller, unless that caller has begun to
//            release it, or the lock is lost.
// Cost       No query goes through the lost locks.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/btree_set.h>

#include <cstdint>
#include <functional>
#include <tuple>
#include <vector>

#include "file_system/fs/author.h"
#include "file_system/fs/operations.h"
#include "schema/lock/file_locks.h"

namespace plumeria::mount {

// A take-over passes holders on to a daemon of another version, so the fields must never change.
struct LockHolder {
  lock::FileLock owner;   // Only the inode, the kind and the owner count.
  fs::HandleId handle{};  // through which it has locked last
  fs::Author author;
  std::uint32_t uid = 0;
  std::vector<lock::FileLock> held;
  bool has_had_write_lock = false;
  bool has_stores = false;  // The kernel has written back pages of the file's mapping.
  bool is_lost = false;

  void fields(auto& wire) {
    wire(owner, handle, author, uid, held, has_had_write_lock, has_stores, is_lost);
  }
};

class LockHolders {
 public:
  // Every change is an event, so that a copy in shared memory can follow it.
  struct Event {
    enum class Kind : std::uint8_t {
      granted,    // `lock` was granted through `handle`, to `author` of the user `uid`
      unlocking,  // its owner begins to unlock the range of `lock`
      closed,     // the owner of `lock` closes the file
      released,   // `handle` of the inode of `lock` is released
      stored,     // the kernel writes back a page of that inode
      lost,       // the owner of `lock` has lost its locks on the file
    } kind{};
    lock::FileLock lock;
    fs::HandleId handle{};
    fs::Author author;
    std::uint32_t uid = 0;
  };
  using enum Event::Kind;
  void apply(const Event& event);
  // To be called before a call for `lock` is made. Notes what it releases: the range of an unlock,
  // or the old lock of a flock conversion.
  void begin_call(const lock::FileLock& lock);
  // The observer gets each event that has changed something. It may be empty.
  void observe(std::function<void(const Event&)> observer) { observer_ = std::move(observer); }

  // The holder that is the owner of `lock`, or null. Valid until the next event.
  const LockHolder* find(const lock::FileLock& lock) const;
  // Whether the author, or another process of its group, has lost a lock. Processes that the daemon
  // cannot see count as one group for each user.
  bool has_lost(const fs::Author& author) const;
  // Whether a process of this user may have inherited the descriptor of a lost lock: its holder is
  // of the same user, or of root, whose children can become anybody.
  bool may_inherit(std::uint32_t uid) const {
    return lost_by_.contains(uid) || lost_by_.contains(0);
  }
  // Errc::io if the handle has lost a lock. The same if its holder has lost one on another file,
  // because that one may have guarded this file too.
  Status check(fs::InodeNumber inode, fs::HandleId handle) const;
  // Whether the author, or another process of its group, holds a lock on the file.
  bool holds(const fs::Author& author, fs::InodeNumber inode) const;
  bool any_lost() const { return !lost_files_.empty(); }
  // The files with lost locks, each with the number of its holders that have lost theirs.
  const absl::btree_map<fs::InodeNumber, std::size_t>& lost_files() const { return lost_files_; }
  std::uint64_t losses() const { return losses_; }  // grows whenever a lock is lost

  std::vector<LockHolder> save() const;
  void restore(const std::vector<LockHolder>& holders);

 private:
  using Key = std::tuple<std::uint64_t, bool, std::uint64_t>;  // inode, is_flock, owner
  using Table = absl::btree_map<Key, LockHolder>;
  static Key key_of(const lock::FileLock& lock) { return {lock.inode, lock.is_flock, lock.owner}; }

  bool change(const Event& event);
  void erase(const Key& key);
  void count_lost(const LockHolder& holder, int step);

  Table holders_;
  absl::btree_set<std::pair<fs::HandleId, Key>> by_handle_;
  absl::btree_map<fs::InodeNumber, std::size_t> lost_files_;
  // How many holders have lost their locks, by their process, their group, and the user of those
  // that the daemon cannot see.
  absl::btree_map<std::uint32_t, std::size_t> lost_processes_, lost_groups_, lost_users_;
  absl::btree_map<std::uint32_t, std::size_t> lost_by_;  // the user of every such holder
  std::uint64_t losses_ = 0;
  std::function<void(const Event&)> observer_;
};

}  // namespace plumeria::mount
