// How a mount gets the kernel to pass sync(2) and syncfs(2) on to its daemon
// (docs/design/kernel.md, "sync and syncfs").
//
// Threads  Any; all calls block.
// Errors   None is reported: a mount works without these requests, and `plumeria status` says so.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <functional>
#include <string>

#include "node/fuse/protocol/wire.h"
#include "runtime/os/file/host_file.h"

namespace plumeria::fuse {

enum class SyncfsRoute : std::uint8_t {
  none,
  sync_page,     // It sends no FUSE_SYNCFS, but writes back the block device of type fuseblk.
  block_device,  // The kernel sends FUSE_SYNCFS to every mount of type fuseblk.
  init_flag,     // It sends FUSE_SYNCFS to a plain mount whose reply to INIT asks for it.
};

constexpr bool needs_loop_device(SyncfsRoute route) {
  return route == SyncfsRoute::sync_page || route == SyncfsRoute::block_device;
}

// The best route of a kernel that sends this INIT request.
SyncfsRoute syncfs_route_of(const fuse_init_in& init);
// The best route of the running kernel; none for a user who may not mount. To find it out, this
// makes a FUSE file system that is never attached anywhere, and reads its INIT request.
SyncfsRoute probe_syncfs_route();

// A new loop device, or an invalid descriptor. `back` must call set_backing_file() for the free
// device that it gets. Both return an errno, or 0. The kernel detaches the device when the last
// descriptor and the last file system on it are gone.
os::FileDescriptor attach_loop_device(const std::function<int(int loop)>& back);
int set_backing_file(int loop, int file);
os::FileDescriptor attach_empty_loop_device();

// A mount of type fuseblk needs a block device as its source. This calls `mount` on a thread for
// which `source` is the path of the device `loop`, and `target` that of `directory`, which is
// absolute. Returns the result of `mount`, or false if `loop` is -1.
bool with_loop_device(int loop, const std::string& source, const std::string& directory,
                      const std::function<bool(const char* target)>& mount);

// The root of a new file system that is attached nowhere; invalid if that has failed. The arguments
// are as for mount(2).
os::FileDescriptor mount_nowhere(const std::string& source, const char* type, unsigned long flags,
                                 const std::string& options);

// The root of a further mount of a file system that is mounted already. The new mount is attached
// nowhere, and ends with its last descriptor. Invalid without CAP_SYS_ADMIN. SELinux demands the
// same MountPoint::selinux_options as the first mount had.
os::FileDescriptor mount_again(int fuse_device, const std::string& selinux_options);
os::FileDescriptor mount_again_on_loop_device(dev_t loop_device,
                                              const std::string& selinux_options);

}  // namespace plumeria::fuse
