// Opens /dev/fuse, mounts it in the best way that this process is permitted, and answers INIT.
//
// Threads  Any; the call blocks.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "node/fuse/mounting/sync_loop.h"
#include "node/fuse/mounting/syncfs_route.h"
#include "node/fuse/protocol/wire.h"
#include "runtime/base/bytes.h"
#include "runtime/base/result.h"
#include "runtime/os/file/host_file.h"

namespace plumeria::fuse {

struct MountPoint {
  std::string source;       // what /proc/mounts and df show
  std::string directory;    // an existing directory
  unsigned long flags = 0;  // MS_RDONLY and others of mount(2)
  // If the kernel cannot send SYNCFS, or has no idmapped FUSE mounts, these two are ignored.
  bool wants_syncfs = false;
  bool wants_idmap = false;
  // Whether one thread may have many direct requests under way. Off unless it is asked for, because
  // the kernel then does not advance the file position for io_uring (docs/guide/tuning.md).
  std::optional<bool> wants_async_dio;
  // The mount table is to show the root "/", without which GLib refuses to move files to the trash.
  bool wants_plain_root = false;
  // Whether other users may use a mount that fusermount3 makes. They may always use one of root's.
  bool allows_others = false;
  std::string selinux_options;  // from add_selinux_option() of fuse/mounting/mount_flags.h
};

struct MountedDevice {
  os::FileDescriptor fd;
  SyncfsRoute syncfs_route = SyncfsRoute::none;
  fuse_init_out init{};                    // the reply to INIT
  std::uint64_t root_node = FUSE_ROOT_ID;  // the node id of the directory at the mount point
  // A request that was read while mounting, and that the caller has to answer. Usually empty.
  Bytes early_request;
  SyncLoop sync_loop;  // of SyncfsRoute::sync_page; it has yet to be armed
};

// Tries an inner root (fuse/mounting/outer_root.h), then a plain mount(2), then fusermount3.
// `directory` is that of `where`, absolute and without symbolic links. With `kernel_keeps_locks`
// the kernel decides file locks itself, and does not send them to the daemon. After an error
// nothing is mounted.
Result<MountedDevice> mount_device(const MountPoint& where, const std::string& directory,
                                   bool kernel_keeps_locks);

// The error of a system call on a mount or its device: `what`, and the text of the errno.
Error system_error(const std::string& what, int error);

// Opens /dev/fuse. The descriptor does not block, and belongs to no connection yet.
Result<os::FileDescriptor> open_fuse_device();

}  // namespace plumeria::fuse
