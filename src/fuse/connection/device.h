// One FUSE connection: /dev/fuse opened and mounted, and the bytes that go through it.
//
// Threads     read() belongs to the executor's thread. Replies and notifications may come from any.
// Danger      A thread that is blocked in a notification cannot be killed, and neither can its
//             process. abort() is the only way out: every request and notification then fails.
// Ownership   Owns the file descriptor and the mount.
#pragma once

#include <sys/types.h>
#include <sys/uio.h>

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"
#include "fuse/connection/syncfs_route.h"
#include "os/file/host_file.h"

namespace plumeria::fuse {

struct MountPoint {
  std::string source;         // what /proc/mounts and df show
  std::string directory;      // an existing directory
  unsigned long flags = 0;    // MS_RDONLY and others of mount(2)
  bool wants_syncfs = false;  // Where the kernel cannot send it, the mount is made without.
};

class Device {
 public:
  // Errors name the directory and the reason.
  static Result<std::unique_ptr<Device>> open(const MountPoint& where);
  ~Device();  // Unmounts lazily if it is still mounted.
  Device(const Device&) = delete;
  Device& operator=(const Device&) = delete;

  int fd() const { return fd_; }
  SyncfsRoute syncfs_route() const { return syncfs_route_; }
  // Number of bytes of one request; 0: none is waiting; Errc::shut_down: unmounted or aborted.
  Result<std::size_t> read(MutableByteView buffer);
  // False once the file system is unmounted or aborted.
  bool is_connected() const;
  // An errno, 0 when the kernel took it. ENOENT: the request was interrupted and is gone.
  int reply(std::span<const iovec> parts) const;

  // Notifications. Each returns an errno, or 0; ENOENT if the kernel does not have the inode or the
  // dentry. All but the first may block.
  //
  int invalidate_attributes(std::uint64_t inode) const;
  // Invalidates the attributes, and the pages that overlap [begin, end). It locks each page, and
  // has dirty ones written first.
  int invalidate_pages(std::uint64_t inode, std::uint64_t begin, std::uint64_t end) const;
  // Removes a dentry, positive or negative, for which it locks the directory.
  int invalidate_dentry(std::uint64_t directory, std::string_view name) const;
  // Raises the size that the kernel has for a file to `size`, which is not 0. No page changes.
  int extend(std::uint64_t inode, std::uint64_t size) const;
  // Puts the buffers, at most 1023, into the pages of a file, from its start on.
  int store(std::uint64_t inode, std::span<const ByteView> buffers) const;

  // An O_PATH descriptor of the file system's root: where it was mounted, or has been moved or
  // bound to. Invalid if every mount of it is covered or detached. It keeps the mount busy.
  os::FileDescriptor open_root() const;

  // How far the kernel reads ahead of a sequential reader. INIT can only lower its
  // 128 KiB, so this is for afterwards. Needs a /sys that can be written.
  Status set_read_ahead(std::uint32_t kibibytes) const;
  // Requests, read or not, without FORGETs and INTERRUPTs. Nothing if fusectl cannot be read.
  std::optional<std::uint64_t> unanswered() const;

  // The name of the connection in /sys/fs/fuse/connections.
  std::uint32_t connection() const { return connection_; }
  // Ends the connection at once. Needs fusectl; it is mounted if it is not.
  Status abort();
  // umount(2) of whatever mounts_of() finds of this connection, which must not have ended. It can
  // block on requests to us: never on the executor's thread.
  Status unmount(bool lazily) const;

 private:
  // `announced`: bytes that the header counts beyond those of `parts`.
  int notify(fuse_notify_code code, std::vector<iovec> parts, std::size_t announced = 0) const;
  bool is_ours(int directory, const std::string& name) const;
  os::FileDescriptor open_if_root(int directory, const std::string& name) const;
  Device(int fd, int parent, std::string directory, std::uint32_t connection)
      : fd_(fd), parent_(parent), directory_(std::move(directory)), connection_(connection) {}

  int fd_;
  int parent_;  // the directory that the mount point is in
  std::string directory_;
  std::uint32_t connection_;
  bool has_ended_ = false;
  SyncfsRoute syncfs_route_ = SyncfsRoute::none;
  // Unmounting fuseblk waits for the reply to FUSE_DESTROY. A killed daemon that is the last
  // process of its mount namespace would wait for itself on kernels that take the namespace down
  // before they release /dev/fuse. This reference delays that until all files are released.
  os::FileDescriptor mount_namespace_;
};

// The handle of a connection in /sys/fs/fuse/connections. It stays that of this connection, also
// when the kernel gives its number to another one; whoever aborts later opens it now, and closes
// it.
Result<int> open_abort(std::uint32_t connection);
// Ends the connection: all that waits on it fails. No error if it has ended.
Status abort_connection(int handle);

}  // namespace plumeria::fuse
