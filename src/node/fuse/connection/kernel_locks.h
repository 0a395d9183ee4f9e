// The flock and fcntl locks that the kernel keeps by itself, from /proc/locks (proc(5)). Those are
// all file locks of a mounted snapshot, and this machine's locks on directories.
//
// Threads  Any. No call waits for a daemon.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace plumeria::fuse {

struct KernelLock {
  bool is_flock = false, is_exclusive = false, is_waiting = false;
  std::uint32_t pid = 0;  // 0: unknown, as for the lock of an open file description
  // The first and the last byte, as in "0-99" or "100-end".
  std::string range;
};

// `connection` is as in MountEntry.
std::vector<KernelLock> kernel_locks_of(std::uint32_t connection, std::uint64_t inode);
// Like kernel_locks_of(), but parses `table`, which is the text of /proc/locks.
std::vector<KernelLock> kernel_locks_in(std::string_view table, std::uint32_t connection,
                                        std::uint64_t inode);
// Whether a process has a lease on the file (F_SETLEASE), or the NFS server a delegation.
bool has_file_lease(std::uint32_t connection, std::uint64_t inode);

}  // namespace plumeria::fuse
