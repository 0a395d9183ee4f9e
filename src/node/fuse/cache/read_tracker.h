// Tells the file system of reads, for their access times (docs/design/access-times.md, "Reads").
//
// The kernel sends no request for a read that its cache serves. So an OPEN counts as a read if the
// handle could read without one, and so does a handle that stays open. The target of a symbolic
// link is taken out of the cache whenever its next read may have to count.
//
// Threads    The executor's.
// Ownership  Borrows the other parts of the cache.
#pragma once

#include <cstdint>

#include "node/fuse/cache/kernel_sizes.h"
#include "node/fuse/cache/kernel_state.h"
#include "node/fuse/cache/request_gates.h"
#include "runtime/base/coro/alarm.h"
#include "runtime/os/file/host_file.h"

namespace plumeria::fuse {

class ReadTracker {
 public:
  ReadTracker(KernelState& kernel, RequestGates& gates, KernelSizes& sizes);

  // To be called before the reply to a READ, READDIR or READLINK that has succeeded, and to an OPEN
  // whose handle is not direct. `flags` are those of open(2).
  void read(fs::InodeNumber inode, std::uint32_t flags);
  void opened(fs::InodeNumber inode, std::uint32_t flags);
  // If the inode is a symbolic link, makes its next reader send a READLINK. It waits only briefly,
  // because a READLINK that is under way may be waiting for the caller.
  Task<void> uncache_link(fs::InodeNumber inode);

 private:
  bool note(fs::InodeNumber inode, std::uint32_t flags);
  bool has_pages(fs::InodeNumber inode);
  void follow_mount_flags();
  Task<void> sweep();

  KernelState& kernel_;
  RequestGates& gates_;
  KernelSizes& sizes_;
  os::FileDescriptor mount_table_;  // It can be polled for changes.
  bool has_flags_ = false;
  bool notes_files_ = true, notes_directories_ = true, is_read_only_ = false;
  Alarm next_sweep_{kernel_.connection.executor(), [this] { kernel_.tasks.spawn(sweep()); }};
};

}  // namespace plumeria::fuse
