// Takes the locks, and reads the inodes, of files that are probably looked up next.
//
// Who walks through a directory that another mount filled has to wait at each file for its lock,
// which the other one holds, and then for the disk. After a second lookup in a row that had to
// wait, what follows in the directory is fetched at once: one message of requests, one write-back
// there, one read here for inodes side by side. Like the read-ahead of a file, the window grows as
// long as the lookups go on.
//
// Who removes them needs each lock exclusively. That takes a file out of other mounts' caches, so
// it is done ahead only for who leaves no name out, in the order of the directory, as `rm -r` does.
//
// Threads: the executor's. Ownership: borrows the core.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <set>
#include <vector>

#include "fs/core.h"
#include "fs/namespace/directory.h"

namespace plumeria::fs {

class LookAhead {
 public:
  explicit LookAhead(Core& core) : core_(core) {}

  // A lookup in `directory` had to ask for the lock of what it found. True: fetch() is due.
  bool missed(InodeNumber directory);
  // Fetches what comes after `cookie`, and then from the beginning. A task of its own: it holds
  // nothing while it waits for locks. Ends early, without a word, where something cannot be had.
  Task<void> fetch(InodeNumber directory, std::uint64_t cookie);
  // The name at `cookie` was removed, and the lock of its file had to be asked for. As fetch().
  Task<void> follow_removal(InodeNumber directory, std::uint64_t cookie);
  // Takes the locks of these, shared, and reads the inodes; as far as they are not here, with one
  // message and few reads. `is_try`: without taking a lock from anybody. Nothing for those whose
  // lock could not be had.
  Task<std::vector<std::optional<Pin>>> take(std::vector<InodeNumber> inodes, bool is_try);
  // The block of an inode whose lock is held is not here: a mount keeps far more locks than blocks.
  // If that was so of one nearby just before, reads it with its neighbours, which were probably
  // made with it. Waits for no lock.
  Task<void> read_around(InodeNumber inode);
  // fetch() ends soon from now on, whoever has the locks that it waits for.
  void stop();

 private:
  struct Walk {
    InodeNumber directory{};
    std::size_t window = 0;  // names fetched the last time
    TimePoint missed{};
    bool fetching = false;
    bool removes = false;
    std::uint64_t removed = format::cookie_dotdot;  // the last cookie that was told
  };
  Walk* find(InodeNumber directory, bool removes = false);
  Walk& begin_walk(InodeNumber directory, bool removes);
  // None where they cannot be had without waiting for a lock.
  Task<std::vector<ListedName>> names_after(InodeNumber directory, std::uint64_t cookie,
                                            std::size_t max);
  Task<bool> take_exclusively(InodeNumber inode);
  Task<std::vector<InodeNumber>> next_inodes(InodeNumber directory, std::uint64_t cookie,
                                             std::size_t max);

  Core& core_;
  InodeNumber last_absent_{};
  std::deque<Walk> walks_;  // the newest last
  TimePoint removed_in_order_{};
  std::set<std::uint64_t> requests_;  // of take_exclusively(), at the clerk
  std::uint64_t last_request_ = 0;
  bool stopped_ = false;
};

}  // namespace plumeria::fs
