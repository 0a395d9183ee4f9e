// What /proc/THREAD/syscall tells of the call behind a request, which FUSE leaves out.
//
// Threads   Those of a ThreadPool. Each function waits until the thread sleeps.
// Requires  The thread is waiting for the reply, and is not going to return before it.
// Errors    The daemon needs the right to trace the thread. Without it the call is unknown.
#pragma once

#include <cstdint>

#include "runtime/base/bytes.h"

namespace plumeria::fuse {

struct WriteCall {
  // False for io_uring and libaio, whose flags are in no register, and for an unseen thread.
  bool is_known = false;
  bool has_append = false, has_noappend = false;  // RWF_APPEND, RWF_NOAPPEND
  std::uint64_t count = 0;                        // bytes in all its buffers; 0 if not known
};
WriteCall write_call_of(std::uint32_t thread, std::uint64_t inode);

struct DirectRead {
  std::uint32_t thread = 0;
  std::uint32_t connection = 0;  // the mount's device number, as the kernel encodes it
  std::uint64_t inode = 0, offset = 0;
};
// The reply to a direct READ fills the pages that the kernel has pinned when it sent the request.
// If those are of a shared mapping of this mount, an invalidation may have taken them from their
// file. So this stores the reply's `bytes` through the caller's mapping, as the caller itself
// would. Returns false if they have not stayed there. It does nothing for other memory, for
// io_uring and libaio, and before Linux 6.11.
bool store_into_mapped_buffer(const DirectRead& read, ByteView bytes);

}  // namespace plumeria::fuse
