// How a mount gets the kernel to pass sync(2) and syncfs(2) on to its daemon
// (docs/design/kernel.md, "sync and syncfs").
//
// Threads  Any; all calls block.
// Errors   None is reported: a mount works without these requests, and `plumeria status` says so.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <string>

#include "fuse/protocol/wire.h"
#include "os/file/host_file.h"

namespace plumeria::fuse {

enum class SyncfsRoute : std::uint8_t {
  none,
  block_device,  // The kernel sends FUSE_SYNCFS to every mount of type fuseblk.
  init_flag,     // It sends FUSE_SYNCFS to a plain mount whose reply to INIT asks for it.
};

// The best route of a kernel that sends this INIT request.
SyncfsRoute syncfs_route_of(const fuse_init_in& init);
// The best route of the running kernel; none for a user who may not mount. To find it out, this
// makes a FUSE file system that is never attached anywhere, and reads its INIT request.
SyncfsRoute probe_syncfs_route();

// Mounts with the type fuseblk.plumeria, on a new loop device that the kernel detaches when the
// file system is gone. The mount table shows `source`, not the device. `directory` is absolute.
// False: nothing was mounted, and no loop device is left.
bool mount_on_loop_device(const std::string& source, const std::string& directory,
                          unsigned long flags, const std::string& options);

// The root of a further mount of a file system that is mounted already. The new mount is attached
// nowhere, and ends with its last descriptor. Invalid without CAP_SYS_ADMIN.
os::FileDescriptor mount_again(int fuse_device);
os::FileDescriptor mount_again_on_loop_device(dev_t loop_device);

}  // namespace plumeria::fuse
