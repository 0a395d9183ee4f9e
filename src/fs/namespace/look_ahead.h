// Prefetches the locks and inodes of files that will probably be looked up next.
//
// A program that walks a directory filled by another mount waits at each file, first for the lock
// that the other mount holds and then for the disk. After two lookups in a row have had to wait,
// the following entries are fetched together: one message of lock requests, one write-back on the
// other mount, and one read of adjacent inodes here. As with the read-ahead of a file, the window
// grows while the lookups go on.
//
// Removing the files needs each lock exclusively, which evicts the file from other mounts' caches.
// So those locks are prefetched only for a program that removes every entry in directory order, as
// `rm -r` does.
//
// Ownership  Borrows the core.
// Threads    The executor's.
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
  // Fetches the entries after `cookie`, wrapping around to the beginning. Runs as a task of its
  // own, and holds nothing while it waits for locks. Ends early and silently if something cannot be
  // had.
  Task<void> fetch(InodeNumber directory, std::uint64_t cookie);
  // To be called when the entry at `cookie` was removed and its file's lock had to be requested.
  // Runs like fetch().
  Task<void> follow_removal(InodeNumber directory, std::uint64_t cookie);
  // Takes the shared locks of these inodes and reads them, with one message and few reads for all
  // that are not here. With `is_try`, no lock is revoked from another mount. The result is empty
  // for each inode whose lock could not be had.
  Task<std::vector<std::optional<Pin>>> take(std::vector<InodeNumber> inodes, bool is_try);
  // To be called when an inode's lock is held but its block is not cached; a mount keeps many more
  // locks than blocks. If the same has just happened to an inode nearby, reads the block with its
  // neighbours, which were probably made with it. Waits for no lock.
  Task<void> read_around(InodeNumber inode);
  // Makes fetch() end soon, whichever mounts hold the locks that it waits for.
  void stop();

 private:
  struct Walk {
    InodeNumber directory{};
    std::size_t window = 0;  // names fetched the last time
    TimePoint missed{};
    bool fetching = false;
    bool removes = false;
    std::uint64_t removed = format::cookie_dotdot;  // the cookie of the last removal
  };
  Walk* find(InodeNumber directory, bool removes = false);
  Walk& begin_walk(InodeNumber directory, bool removes);
  // Returns no entries if it would have to wait for a lock.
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
  bool stopped_ = false;
};

}  // namespace plumeria::fs
