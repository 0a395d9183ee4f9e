#include "fuse/device.h"

#include <absl/strings/str_cat.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

#include <array>
#include <fstream>
#include <vector>

#include "base/check.h"
#include "fuse/mount_table.h"
#include "fuse/wire.h"

namespace plumeria::fuse {

namespace {

constexpr char control_folder[] = "/sys/fs/fuse/connections";

Error system_error(std::string what, int error) {
  const Errc code = error == EPERM || error == EACCES ? Errc::not_permitted
                    : error == ENOENT                 ? Errc::no_entry
                    : error == EBUSY                  ? Errc::busy
                                                      : Errc::io;
  return Error{code, absl::StrCat(what, ": ", strerror(error))};
}

// A file handle as the kernel makes it of a FUSE inode (fs/fuse/inode.c, fuse_encode_fh).
struct FuseHandle {
  file_handle head;
  std::uint32_t inode_high, inode_low, generation;
};
constexpr int fuse_handle_type = 0x81;  // FILEID_INO64_GEN

void* unreadable_page() {
  static void* const page = ::mmap(nullptr, 4096, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  CHECK(page != MAP_FAILED);
  return page;
}

}  // namespace

Result<std::unique_ptr<Device>> Device::open(const MountPoint& where) {
  char resolved[PATH_MAX];
  if (::realpath(where.directory.c_str(), resolved) == nullptr) {
    return fail(system_error(absl::StrCat("mount point ", where.directory), errno));
  }
  struct stat status {};
  if (::stat(resolved, &status) != 0) {
    return fail(system_error(absl::StrCat("mount point ", where.directory), errno));
  }
  if (!S_ISDIR(status.st_mode)) {
    return fail(Errc::not_directory, absl::StrCat("mount point ", where.directory));
  }
  const std::string parent_name(resolved, std::string_view(resolved).rfind('/') + 1);
  const int parent = ::open(parent_name.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC);
  if (parent < 0) return fail(system_error(absl::StrCat("cannot open ", parent_name), errno));
  const int fd = ::open("/dev/fuse", O_RDWR | O_CLOEXEC | O_NONBLOCK);
  if (fd < 0) {
    const int error = errno;
    ::close(parent);
    return fail(system_error("cannot open /dev/fuse", error));
  }

  const std::string options =
      absl::StrCat("fd=", fd, ",rootmode=40000,user_id=", ::getuid(), ",group_id=", ::getgid(),
                   ",default_permissions,allow_other,max_read=", 1u << 20);
  SyncfsRoute route = where.wants_syncfs ? probe_syncfs_route() : SyncfsRoute::none;
  os::FileDescriptor mount_namespace(::open("/proc/self/ns/mnt", O_RDONLY | O_CLOEXEC));
  if (route == SyncfsRoute::block_device &&
      !mount_on_loop_device(where.source, resolved, where.flags, options)) {
    route = SyncfsRoute::none;
  }
  if (route != SyncfsRoute::block_device &&
      ::mount(where.source.c_str(), resolved, "fuse.plumeria", where.flags, options.c_str()) != 0) {
    const int error = errno;
    ::close(fd);
    ::close(parent);
    if (error == EPERM) {
      return fail(Errc::not_permitted,
                  absl::StrCat("mounting at ", where.directory, " (only root may mount)"));
    }
    return fail(system_error(absl::StrCat("cannot mount at ", where.directory), error));
  }
  // Not by stat(2) of the mount point: that would ask us, who do not answer yet.
  const std::optional<MountEntry> mounted = find_mount(resolved);
  std::unique_ptr<Device> device(
      new Device(fd, parent, resolved, mounted ? mounted->connection : 0));
  device->syncfs_route_ = route;
  device->mount_namespace_ = std::move(mount_namespace);
  return device;
}

// Others may have unmounted it, and mounted something else there, which may have got our number.
Device::~Device() {
  ::close(fd_);  // First, because unmounting may wait for replies that nobody would send.
  const std::optional<MountEntry> there = find_mount(directory_);
  if (there && there->connection == connection_ && (!has_ended_ || is_dead_mount(directory_))) {
    fuse::unmount(directory_, /*lazily=*/true);
  }
  ::close(parent_);
}

Result<std::size_t> Device::read(MutableByteView buffer) {
  for (;;) {
    const ssize_t length = ::read(fd_, buffer.data(), buffer.size());
    if (length > 0) return static_cast<std::size_t>(length);
    if (length == 0) return fail(Errc::shut_down, directory_);
    switch (errno) {
      case EAGAIN:
        return 0;
      case EINTR:
      case ENOENT:
        continue;  // ENOENT: the request was interrupted before we saw it.
      case ENODEV:
      case ECONNABORTED:
        has_ended_ = true;
        return fail(Errc::shut_down, directory_);
      default:
        return fail(system_error(absl::StrCat("reading requests of ", directory_), errno));
    }
  }
}

int Device::reply(std::span<const iovec> parts) const {
  for (;;) {
    if (::writev(fd_, parts.data(), static_cast<int>(parts.size())) >= 0) return 0;
    if (errno != EINTR) return errno;
  }
}

int Device::notify(ByteView message) const {
  fuse_out_header header{};
  CHECK(message.size() >= sizeof header);
  std::memcpy(&header, message.data(), sizeof header);
  const std::size_t missing = header.len - message.size();
  const std::array<iovec, 2> parts{
      iovec{const_cast<std::byte*>(message.data()), message.size()},
      iovec{missing == 0 ? nullptr : unreadable_page(), missing},
  };
  for (;;) {
    if (::writev(fd_, parts.data(), missing == 0 ? 1 : 2) >= 0) return 0;
    if (missing > 0 && errno == EFAULT) return 0;
    if (errno != EINTR) return errno;
  }
}

void Device::store(std::uint64_t inode, std::span<const ByteView> pieces) const {
  struct {
    fuse_out_header header;
    fuse_notify_store_out body;
  } head{{.error = FUSE_NOTIFY_STORE}, {.nodeid = inode}};
  std::vector<iovec> parts;
  parts.reserve(1 + pieces.size());
  parts.push_back({&head, sizeof head});
  for (const ByteView piece : pieces) {
    parts.push_back({const_cast<std::byte*>(piece.data()), piece.size()});
    head.body.size += piece.size();
  }
  head.header.len = sizeof head + head.body.size;
  reply(parts);
}

// Something else may be mounted over it. Asks no file system for attributes.
bool Device::is_ours(int folder, const std::string& name) const {
  constexpr int flags = AT_EMPTY_PATH | AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT | AT_STATX_DONT_SYNC;
  struct statx status {};
  return ::statx(folder, name.c_str(), flags, STATX_TYPE, &status) == 0 &&
         ((status.stx_dev_major << 20) | status.stx_dev_minor) == connection_;
}

int Device::open_if_root(int folder, const std::string& name) const {
  const int root = ::openat(folder, name.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
  if (root < 0 || is_ours(root, "")) return root;
  ::close(root);
  return -1;
}

int Device::open_root() const {
  const std::string name = directory_.substr(directory_.rfind('/') + 1);
  int root = open_if_root(parent_, name.empty() ? "." : name);
  if (root >= 0) return root;
  for (const MountEntry& elsewhere : mounts_of(connection_)) {
    if (root < 0 && elsewhere.is_whole) root = open_if_root(AT_FDCWD, elsewhere.directory);
  }
  return root;
}

int Device::open_inode(std::uint64_t inode, std::uint64_t generation) const {
  const int root = open_root();  // only now, because it keeps the mount busy
  if (root < 0) return -1;
  FuseHandle handle{};
  handle.head.handle_bytes = sizeof handle - sizeof handle.head;
  handle.head.handle_type = fuse_handle_type;
  handle.inode_high = static_cast<std::uint32_t>(inode >> 32);
  handle.inode_low = static_cast<std::uint32_t>(inode);
  // The kernel has made its root by itself, with generation 0.
  handle.generation = inode == FUSE_ROOT_ID ? 0 : static_cast<std::uint32_t>(generation);
  const int file = ::open_by_handle_at(root, &handle.head, O_PATH | O_CLOEXEC);
  ::close(root);
  return file;
}

std::optional<std::uint64_t> Device::make_ask(std::uint64_t inode, std::uint64_t generation) const {
  const int file = open_inode(inode, generation);
  if (file < 0) return {};
  struct statx status {};
  const bool done =
      ::statx(file, "", AT_EMPTY_PATH | AT_STATX_FORCE_SYNC, STATX_SIZE, &status) == 0 &&
      ::statx(file, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_SIZE, &status) == 0;
  ::close(file);
  if (!done) return {};
  return status.stx_size;
}

int Device::make_take(std::uint64_t inode, std::uint64_t generation) const {
  const int file = open_inode(inode, generation);
  if (file < 0) return ESTALE;
  const int error = ::fchownat(file, "", uid_t(-1), gid_t(-1), AT_EMPTY_PATH) == 0 ? 0 : errno;
  ::close(file);
  return error;
}

std::optional<std::uint64_t> Device::look_up(std::uint64_t directory, std::uint64_t generation,
                                             const std::string& name, int& error) const {
  const int parent = open_inode(directory, generation);
  struct statx status {};
  const int flags = AT_SYMLINK_NOFOLLOW | AT_STATX_DONT_SYNC;
  const bool done = parent >= 0 && ::statx(parent, name.c_str(), flags, STATX_INO, &status) == 0;
  error = done ? 0 : errno;
  if (parent >= 0) ::close(parent);
  if (!done) return {};
  return status.stx_ino;
}

// Documentation/ABI/testing/sysfs-class-bdi of Linux.
Status Device::set_read_ahead(std::uint32_t kibibytes) const {
  const char* const suffix = syncfs_route_ == SyncfsRoute::block_device ? "-fuseblk" : "";
  const std::string path = absl::StrCat("/sys/class/bdi/", connection_ >> 20, ":",
                                        connection_ & 0xfffff, suffix, "/read_ahead_kb");
  const int fd = ::open(path.c_str(), O_WRONLY | O_CLOEXEC);
  const int error = fd < 0 || ::dprintf(fd, "%u", kibibytes) < 0 ? errno : 0;
  if (fd >= 0) ::close(fd);
  if (error != 0) return fail(system_error(absl::StrCat("cannot write ", path), error));
  return {};
}

// Documentation/filesystems/fuse.rst of Linux, "Control filesystem".
std::optional<std::uint64_t> Device::unanswered() const {
  std::ifstream file(absl::StrCat(control_folder, "/", connection_, "/waiting"));
  std::uint64_t count = 0;
  return file >> count ? std::optional(count) : std::nullopt;
}

Status Device::abort() {
  TRY(const int handle, open_abort(connection_));
  const Status aborted = abort_connection(handle);
  ::close(handle);
  return aborted;
}

Result<int> open_abort(std::uint32_t connection) {
  const std::string path = absl::StrCat(control_folder, "/", connection, "/abort");
  int fd = ::open(path.c_str(), O_WRONLY | O_CLOEXEC);
  if (fd < 0) {
    ::mount("fusectl", control_folder, "fusectl", 0, nullptr);
    fd = ::open(path.c_str(), O_WRONLY | O_CLOEXEC);
  }
  if (fd < 0) return fail(system_error(absl::StrCat("cannot open ", path), errno));
  return fd;
}

Status abort_connection(int handle) {
  if (::write(handle, "1", 1) != 1) return fail(system_error("cannot abort a connection", errno));
  return {};
}

Status Device::unmount(bool lazily) const {
  for (const MountEntry& one : mounts_of(connection_)) {
    if (!is_ours(AT_FDCWD, one.directory)) continue;  // covered, or gone by propagation
    if (const int error = fuse::unmount(one.directory, lazily); error != 0) {
      return fail(system_error(absl::StrCat("cannot unmount ", one.directory), error));
    }
  }
  return {};
}

}  // namespace plumeria::fuse
