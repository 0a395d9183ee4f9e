// The device of one FUSE connection. It opens /dev/fuse and mounts it, reads requests, and writes
// replies and notifications.
//
// It has two descriptors. Requests are read from the first, and their replies must be written
// there. The second is a *clone* of it (FUSE_DEV_IOC_CLONE), and is used for notifications. Threads
// that can block in a notification have only the clone. If the daemon is killed, such a thread
// therefore does not keep the first descriptor open. Its closing fails all requests that the daemon
// had read, which frees the threads that were waiting for them.
//
// Threads    Only the executor's thread may call read(). Any thread may reply or notify.
// Danger     A thread that is blocked in a notification cannot be killed, and neither can its
//            process. abort() always frees it, because every request and notification then fails.
// Ownership  Owns the file descriptors and the mount.
#pragma once

#include <sys/types.h>
#include <sys/uio.h>

#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "node/fuse/mounting/control_files.h"
#include "node/fuse/mounting/mount_device.h"
#include "node/fuse/mounting/syncfs_route.h"
#include "runtime/base/bytes.h"
#include "runtime/base/result.h"
#include "runtime/os/file/host_file.h"

namespace plumeria::fuse {

// Returns `other` for `one`, `one` for `other`, and any other number as it is.
constexpr std::uint64_t swap_if_either(std::uint64_t number, std::uint64_t one,
                                       std::uint64_t other) {
  if (number == one) return other;
  return number == other ? one : number;
}

// The constant properties of a connection, which a daemon sends to its successor in a take-over.
// The successor may be of another version, so the fields must never change.
struct SavedDevice {
  std::uint32_t connection = 0;
  std::uint32_t minor = 0, flags = 0, flags2 = 0, max_write = 0;  // of the reply to INIT
  bool has_loop_device = false;
  std::uint64_t root_node = 0, root = 0;
  std::string root_path, selinux_options;
  bool has_sync_page = false;  // It is not among the fields(), and has a section of its own.

  // As Device::swap_roots().
  std::uint64_t swap_roots(std::uint64_t number) const {
    return swap_if_either(number, root, root_node);
  }
  SyncfsRoute syncfs_route() const {
    if ((flags2 & has_syncfs_2) != 0) return SyncfsRoute::init_flag;
    if (has_sync_page) return SyncfsRoute::sync_page;
    return has_loop_device ? SyncfsRoute::block_device : SyncfsRoute::none;
  }
  void fields(auto& wire) {
    wire(connection, minor, flags, flags2, max_write, has_loop_device, root_node, root, root_path,
         selinux_options);
  }
};

class Device {
 public:
  // Mounts with mount_device(). Errors name the directory and the reason.
  static Result<std::unique_ptr<Device>> open(const MountPoint& where, bool kernel_keeps_locks);
  // Creates the Device for a connection that is going to be taken over from another daemon. It can
  // do nothing until own(). Errc::version: that daemon's reply to INIT has turned on a feature
  // which this one lacks.
  static Result<std::unique_ptr<Device>> inherit(const MountPoint& where, const SavedDevice& saved);
  ~Device();  // Unmounts lazily if it is still mounted.
  Device(const Device&) = delete;
  Device& operator=(const Device&) = delete;

  SavedDevice save() const;
  // Completes inherit() with the descriptor that the other daemon has sent. `requests` are those
  // that it had read but not answered; read() returns them first.
  Status own(os::FileDescriptor fd, std::vector<Bytes> requests);
  bool has_early_requests() const { return !early_requests_.empty(); }
  // Closes the descriptors, and leaves the mount alone from now on.
  void disown();

  int fd() const { return fd_.get(); }
  int clone_fd() const { return clone_.get(); }
  // Threads of a ThreadPool have their own tables of descriptors. These are the descriptors that
  // such a thread needs for notifications and open_root(), or for reply(). The numbers are valid
  // even before own().
  std::vector<int> descriptors_to_notify() const;
  std::vector<int> descriptors_to_reply() const;
  SyncfsRoute syncfs_route() const { return syncfs_route_; }
  // Empty unless that is SyncfsRoute::sync_page. After inherit() the caller has to fill it.
  SyncLoop& sync_loop() { return sync_loop_; }
  const SyncLoop& sync_loop() const { return sync_loop_; }
  const fuse_init_out& init() const { return init_; }  // the reply to INIT

  // The directory that is the root of the mount, and its path in the store ("" for the store's own
  // root). Requires: nothing is served yet.
  void set_root(std::uint64_t inode, std::string path);
  std::uint64_t root() const { return root_; }
  const std::string& root_path() const { return root_path_; }
  // The node id of the mount's root. Unless it is FUSE_ROOT_ID, there is an outer root.
  std::uint64_t root_node() const { return root_node_; }
  // Converts an inode number to the kernel's node id, or back. They are the same, except that
  // root() and root_node() are swapped. The notifications below do that themselves.
  std::uint64_t swap_roots(std::uint64_t number) const;

  // Reads one request and returns its length, or 0 if none is waiting. Errc::shut_down: the file
  // system was unmounted, or the connection aborted.
  Result<std::size_t> read(std::span<const iovec> parts);
  // False once the file system is unmounted or aborted.
  bool is_connected() const;
  // Returns an errno, or 0. ENOENT: the kernel has no such request.
  int reply(std::span<const iovec> parts) const;

  // Notifications. Each returns an errno, or 0; ENOENT if the kernel does not have the inode or the
  // dentry. All but the first may block.
  //
  int invalidate_attributes(std::uint64_t inode) const;
  // Invalidates the attributes, and the pages that overlap [begin, end). It locks each page, and
  // has dirty ones written first.
  int invalidate_pages(std::uint64_t inode, std::uint64_t begin, std::uint64_t end) const;
  // Removes a dentry, positive or negative, for which it locks the directory.
  // With FUSE_EXPIRE_ONLY in `flags` it only ends the dentry's timeout.
  int invalidate_dentry(std::uint64_t directory, std::string_view name,
                        std::uint32_t flags = 0) const;
  // Drops the unused dentries of these inodes, and locks no directory. EINVAL before Linux 6.18.
  int prune(std::vector<std::uint64_t> inodes) const;
  // Raises the size that the kernel has for a file to `size`, which is not 0. No page changes.
  int extend(std::uint64_t inode, std::uint64_t size) const;
  // Puts the buffers, at most 1023, into the pages of a file, from its start on.
  int store(std::uint64_t inode, std::span<const ByteView> buffers) const;

  // The number of the inode at this path, unless it belongs to another file system.
  std::optional<std::uint64_t> inode_at(int directory, const std::string& name) const;
  // An O_PATH descriptor of the file system's root: where it was mounted, or has been moved or
  // bound to. It keeps that mount busy. If all of these are covered or gone, it is the result of
  // open_private_root(). It can block.
  os::FileDescriptor open_root() const;
  // Likewise, but in a new mount that is attached nowhere and has nothing mounted on it. It keeps
  // the file system alive, and no other mount busy. Invalid if the daemon may not mount.
  os::FileDescriptor open_private_root() const;

  // Sets how far the kernel reads ahead of a sequential reader. The reply to INIT can only lower
  // the default of 128 KiB, so call this afterwards. Needs root, and a /sys that can be written.
  Status set_read_ahead(std::uint32_t kibibytes) const;
  // See ControlFiles.
  std::optional<std::uint64_t> unanswered() const { return control_.unanswered(); }
  Status abort() const { return control_.abort(); }
  const ControlFiles& control() const { return control_; }

  // The name of the connection in /sys/fs/fuse/connections.
  std::uint32_t connection() const { return connection_; }
  // Unmounts every mount of this connection, which must not have ended. It can block on requests to
  // the daemon, so the executor's thread must not call it.
  Status unmount(bool lazily) const;

 private:
  Device(MountedDevice mounted, os::FileDescriptor parent, std::string directory);
  Status attach_clone();

  // `announced`: bytes that the header counts beyond those of `parts`.
  int notify(std::int32_t code, std::vector<iovec> parts, std::size_t announced = 0) const;
  os::FileDescriptor open_if_root(int directory, const std::string& name) const;

  os::FileDescriptor fd_, clone_;
  // While this is false, the two descriptors belong to no connection.
  bool is_owned_ = false;
  const os::FileDescriptor parent_;  // the directory that the mount point is in
  const std::string directory_;
  const std::uint32_t connection_;
  ControlFiles control_;
  std::uint64_t root_;
  std::string root_path_;
  std::string selinux_options_;
  const std::uint64_t root_node_;
  const fuse_init_out init_;
  const SyncfsRoute syncfs_route_;
  std::deque<Bytes> early_requests_;  // They were read already, and read() returns them first.
  bool has_ended_ = false;
  os::FileDescriptor mount_namespace_;  // see hold_mount_namespace()
  SyncLoop sync_loop_;
};

// Whether the connection of this descriptor of /dev/fuse is neither unmounted nor aborted.
bool is_device_connected(int device);

// A reference to the caller's mount namespace, which whoever has the device must keep. Unmounting
// fuseblk waits for the reply to FUSE_DESTROY. A killed process that is the last of its namespace
// would wait for itself on kernels that take the namespace down before they release /dev/fuse. The
// reference delays that until all files are released.
os::FileDescriptor hold_mount_namespace();

// Empty, unless this machine is set to abort a connection whose requests take too long. A mount
// could then not wait for a server that is away.
std::string request_timeout_warning();

}  // namespace plumeria::fuse
