// One FUSE connection: /dev/fuse opened and mounted, and the bytes that go through it.
//
// Threads     read() and reply() belong to the executor's thread; notify() may be called from any
//             thread and may block until the kernel has let go of what it is told to forget.
// Danger      A thread that is blocked in notify() cannot be killed, and neither can its process.
//             abort() is the only way out: every request and notification then fails.
// Ownership   Owns the file descriptor and the mount.
#pragma once

#include <sys/types.h>
#include <sys/uio.h>

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>

#include "base/bytes.h"
#include "base/result.h"
#include "fuse/syncfs_route.h"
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
  // An errno, 0 when the kernel took it. ENOENT: the request was interrupted and is gone.
  int reply(std::span<const iovec> parts) const;
  // A message whose header announces more bytes than there are (make_longer()) is sent with bytes
  // that the kernel fails to read: it then has done everything but the copying.
  int notify(ByteView message) const;
  // Puts the pieces, at most 1023, into the kernel's cache of a file, from its start on. It locks
  // each page, and so may block as notify() does.
  void store(std::uint64_t inode, std::span<const ByteView> pieces) const;

  // Makes the kernel ask for the attributes of an inode that it has, by a GETATTR of this thread
  // that it does not believe to be answered yet, and tells what size it believes in after it has
  // taken the reply; nothing if it does not know the inode or does not let us. On the way it may
  // ask for those of the root. Sleeps in the kernel while pages that are cut off are locked.
  // Needs CAP_DAC_READ_SEARCH.
  std::optional<std::uint64_t> make_ask(std::uint64_t inode, std::uint64_t generation) const;
  // Makes the kernel take an inode's attributes, its size among them, from the reply to a SETATTR
  // of this thread, for which it keeps everybody out who writes to the file. That is chown(2)
  // without owner and group, of which inotify tells nothing. An errno, or 0. Else as make_ask().
  int make_take(std::uint64_t inode, std::uint64_t generation) const;
  // Looks a name up in a directory that the kernel has, as any program does: the inode's number.
  // `error` is an errno if it failed.
  std::optional<std::uint64_t> look_up(std::uint64_t directory, std::uint64_t generation,
                                       const std::string& name, int& error) const;

  // How far the kernel reads ahead of who reads a file from front to back. INIT can only lower its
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
  bool is_ours(int folder, const std::string& name) const;
  // -1: cannot.
  int open_if_root(int folder, const std::string& name) const;
  int open_root() const;  // where it was mounted, or has been moved or bound to
  int open_inode(std::uint64_t inode, std::uint64_t generation) const;  // a path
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
