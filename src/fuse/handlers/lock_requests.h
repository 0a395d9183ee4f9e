// Requests of the kernel for file locks: flock(2), and fcntl(2) locks of whole processes.
//
// Threads     The executor's. Ownership: borrows operations and replies.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/container/flat_hash_set.h>

#include <map>

#include "base/task.h"
#include "fuse/connection/encode.h"
#include "fuse/connection/replies.h"

namespace plumeria::fuse {

class LockRequests {
 public:
  LockRequests(fs::Operations& operations, Replies& replies)
      : operations_(operations), replies_(replies) {}

  Task<void> test(Request request, fuse_lk_in in);
  Task<void> set(Request request, fuse_lk_in in, bool wait);
  // Only a wait for a lock ends early; everything else ends by itself.
  void interrupt(std::uint64_t unique);
  // The connection has ended, which no INTERRUPT tells.
  void interrupt_all();

  // A descriptor is closed: its process loses its fcntl locks, if it ever had any.
  bool had_any(fs::InodeNumber inode, std::uint64_t owner);
  Task<void> flush(Request request, fuse_flush_in in);
  // A handle is. No message says that its own locks end (F_OFD_SETLK). They are those whose owner
  // has locked by this handle and has not closed it: a process has closed all its descriptors by
  // now.
  Task<void> released(fs::InodeNumber inode, std::uint64_t handle);

 private:
  fs::Operations& operations_;
  Replies& replies_;
  // The owners that have had fcntl locks of a file, and the handle by which each locked last.
  absl::flat_hash_map<fs::InodeNumber, std::map<std::uint64_t, std::uint64_t>> owners_;
  absl::flat_hash_set<std::uint64_t> waiting_;  // requests that INTERRUPT can end
};

}  // namespace plumeria::fuse
