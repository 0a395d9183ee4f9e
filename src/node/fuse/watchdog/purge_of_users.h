// After an abort from outside, as by `umount -f`, the kernel accepts no invalidation, and goes on
// serving the pages of open files. This evicts them through the processes that use those files
// (docs/design/watchdog.md, "After an abort").
//
// Threads  Any but the executor's. It sleeps while a process that it looks at is in execve(2).
// Errors   A process that the daemon may not trace is left out.
#pragma once

#include <cstdint>
#include <set>

namespace plumeria::fuse {

// `connection` is the mount's device number, as the kernel encodes it.
void purge_users(std::uint32_t connection, const std::set<std::uint64_t>& open_inodes);
// Whether the process has a shared and writable mapping of that file.
bool can_store_into(std::uint32_t pid, std::uint32_t connection, std::uint64_t inode);

}  // namespace plumeria::fuse
