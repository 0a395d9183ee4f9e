#include "node/fuse/connection/device.h"

#include <absl/strings/str_cat.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <fstream>
#include <vector>

#include "file_system/fs/operations.h"
#include "node/fuse/mounting/mount_table.h"
#include "node/fuse/mounting/outer_root.h"
#include "node/fuse/protocol/encode.h"
#include "node/fuse/protocol/wire.h"
#include "runtime/base/check.h"

namespace plumeria::fuse {

namespace {

void* unreadable_page() {
  static void* const page =
      ::mmap(nullptr, page_size, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  CHECK(page != MAP_FAILED);
  return page;
}

iovec bytes_at(const void* first, std::size_t size) { return {const_cast<void*>(first), size}; }

Result<os::FileDescriptor> open_parent(const std::string& directory) {
  const std::string name = directory.substr(0, directory.rfind('/') + 1);
  os::FileDescriptor parent(::open(name.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
  if (!parent) return fail(system_error(absl::StrCat("cannot open ", name), errno));
  return parent;
}

int write_to_device(int device, std::span<const iovec> parts) {
  for (;;) {
    if (::writev(device, parts.data(), static_cast<int>(parts.size())) >= 0) return 0;
    if (errno != EINTR) return errno;
  }
}

// The mount table tells. A stat(2) of the mount point would wait for the daemon.
std::uint32_t connection_at(const std::string& directory) {
  const std::optional<MountEntry> mounted = find_mount(directory);
  return mounted ? mounted->connection : 0;
}

}  // namespace

Result<std::unique_ptr<Device>> Device::open(const MountPoint& where, bool kernel_keeps_locks) {
  char resolved[PATH_MAX];
  struct stat status{};
  if (::realpath(where.directory.c_str(), resolved) == nullptr || ::stat(resolved, &status) != 0) {
    return fail(system_error(absl::StrCat("mount point ", where.directory), errno));
  }
  if (!S_ISDIR(status.st_mode)) {
    return fail(Errc::not_directory, absl::StrCat("mount point ", where.directory));
  }
  TRY(os::FileDescriptor parent, open_parent(resolved));
  os::FileDescriptor mount_namespace = hold_mount_namespace();
  TRY(os::FileDescriptor clone, open_fuse_device());
  TRY(MountedDevice mounted, mount_device(where, resolved, kernel_keeps_locks));
  std::unique_ptr<Device> device(new Device(std::move(mounted), std::move(parent), resolved));
  device->mount_namespace_ = std::move(mount_namespace);
  device->selinux_options_ = where.selinux_options;
  device->clone_ = std::move(clone);
  TRY_STATUS(device->attach_clone());
  if (device->sync_loop_) TRY_STATUS(device->sync_loop_.arm());
  return device;
}

Result<std::unique_ptr<Device>> Device::inherit(const MountPoint& where, const SavedDevice& saved) {
  const fuse_init_in offered{.minor = saved.minor, .flags = saved.flags, .flags2 = saved.flags2};
  MountedDevice mounted{.syncfs_route = saved.syncfs_route(), .root_node = saved.root_node};
  const fuse_init_out& init = mounted.init = encode_init(
      offered, /*kernel_keeps_locks=*/false, /*asks_for_syncfs=*/true, /*asks_for_idmap=*/true);
  if (init.minor != saved.minor || init.flags != saved.flags || init.flags2 != saved.flags2 ||
      init.max_write < saved.max_write) {
    return fail_because(Errc::version,
                        where.directory + ": it uses features of FUSE that need a later version");
  }
  TRY(os::FileDescriptor parent, open_parent(where.directory));
  std::unique_ptr<Device> device(
      new Device(std::move(mounted), std::move(parent), where.directory));
  if (device->connection_ != saved.connection) {
    return fail_because(Errc::no_entry, where.directory + ": it has been unmounted meanwhile");
  }
  device->control_.announce();
  device->mount_namespace_ = hold_mount_namespace();
  TRY(device->fd_, open_fuse_device());
  TRY(device->clone_, open_fuse_device());
  device->set_root(saved.root, saved.root_path);
  device->selinux_options_ = saved.selinux_options;
  return device;
}

SavedDevice Device::save() const {
  const bool has_loop_device = needs_loop_device(syncfs_route_);
  SavedDevice saved{connection_,     init_.minor, init_.flags, init_.flags2, init_.max_write,
                    has_loop_device, root_node_,  root_,       root_path_,   selinux_options_};
  saved.has_sync_page = syncfs_route_ == SyncfsRoute::sync_page;
  return saved;
}

// The received descriptor replaces the unconnected one under the same number, because
// descriptors_to_reply() has handed that number out already.
Status Device::own(os::FileDescriptor fd, std::vector<Bytes> requests) {
  CHECK(::dup3(fd.get(), fd_.get(), O_CLOEXEC) >= 0);
  std::ranges::move(requests, std::back_inserter(early_requests_));
  return attach_clone();
}

Status Device::attach_clone() {
  is_owned_ = true;
  control_.attend(/*daemon_id=*/0);
  auto original = static_cast<std::uint32_t>(fd());
  if (::ioctl(clone_fd(), FUSE_DEV_IOC_CLONE, &original) == 0) return {};
  return fail(system_error(absl::StrCat("cannot clone /dev/fuse for ", directory_), errno));
}

void Device::disown() {
  is_owned_ = false;
  control_.leave();
  fd_.reset();
  clone_.reset();
  sync_loop_ = {};
}

std::vector<int> Device::descriptors_to_notify() const {
  return {clone_fd(), parent_.get(), control_.sleepers_mark(), mount_namespace_.get()};
}

std::vector<int> Device::descriptors_to_reply() const {
  return {fd(), control_.sleepers_mark(), mount_namespace_.get()};
}

Device::Device(MountedDevice mounted, os::FileDescriptor parent, std::string directory)
    : fd_(std::move(mounted.fd)),
      parent_(std::move(parent)),
      directory_(std::move(directory)),
      connection_(connection_at(directory_)),
      control_(connection_),
      root_(FUSE_ROOT_ID),
      root_node_(mounted.root_node),
      init_(mounted.init),
      syncfs_route_(mounted.syncfs_route),
      sync_loop_(std::move(mounted.sync_loop)) {
  if (!mounted.early_request.empty()) early_requests_.push_back(std::move(mounted.early_request));
}

void Device::set_root(std::uint64_t inode, std::string path) {
  root_ = inode;
  root_path_ = std::move(path);
}

std::uint64_t Device::swap_roots(std::uint64_t number) const {
  return swap_if_either(number, root_, root_node_);
}

// Somebody may have unmounted the file system and mounted another one in its place, and that one
// may have the same connection number. It is left alone.
Device::~Device() {
  if (!is_owned_) return;
  disown();  // This comes first, because unmounting may wait for replies that nobody would send.
  const std::optional<MountEntry> there = find_mount(directory_);
  if (there && there->connection == connection_ && (!has_ended_ || is_dead_mount(directory_))) {
    fuse::unmount(directory_, /*lazily=*/true);
  }
}

Result<std::size_t> Device::read(std::span<const iovec> parts) {
  if (has_early_requests()) {
    const Bytes request = std::move(early_requests_.front());
    early_requests_.pop_front();
    Reader reader(request);
    for (const iovec& part : parts) {
      std::ranges::copy(reader.get_raw(std::min(part.iov_len, reader.left())),
                        static_cast<std::byte*>(part.iov_base));
    }
    CHECK(reader.finished());
    return request.size();
  }
  for (;;) {
    const ssize_t length = parts.size() == 1
                               ? ::read(fd(), parts[0].iov_base, parts[0].iov_len)
                               : ::readv(fd(), parts.data(), static_cast<int>(parts.size()));
    if (length > 0) return static_cast<std::size_t>(length);
    if (length == 0) return fail(Errc::shut_down, directory_);
    switch (errno) {
      case EAGAIN:
        return 0;
      case EINTR:
      case ENOENT:
        continue;  // ENOENT: the request was interrupted before it was read.
      case ENODEV:
      case ECONNABORTED:
        has_ended_ = true;
        return fail(Errc::shut_down, directory_);
      default:
        return fail(system_error(absl::StrCat("reading requests of ", directory_), errno));
    }
  }
}

bool Device::is_connected() const { return is_owned_ && is_device_connected(clone_fd()); }

int Device::reply(std::span<const iovec> parts) const { return write_to_device(fd(), parts); }

// A notification is a reply to no request, with its code where the error would be.
int Device::notify(std::int32_t code, std::vector<iovec> parts, std::size_t announced) const {
  fuse_out_header header{.len = sizeof header, .error = code};
  if (announced > 0) parts.push_back({unreadable_page(), announced});
  for (const iovec& part : parts) header.len += part.iov_len;
  parts.insert(parts.begin(), bytes_at(&header, sizeof header));
  const int error = write_to_device(clone_fd(), parts);
  return announced > 0 && error == EFAULT ? 0 : error;
}

int Device::invalidate_attributes(std::uint64_t inode) const {
  const fuse_notify_inval_inode_out body{.ino = swap_roots(inode), .off = -1};
  return notify(FUSE_NOTIFY_INVAL_INODE, {bytes_at(&body, sizeof body)});
}

int Device::invalidate_pages(std::uint64_t inode, std::uint64_t begin, std::uint64_t end) const {
  const fuse_notify_inval_inode_out body{
      .ino = swap_roots(inode),
      .off = static_cast<std::int64_t>(begin),
      .len = end > fs::file_size_max ? 0 : static_cast<std::int64_t>(end - begin)};
  return notify(FUSE_NOTIFY_INVAL_INODE, {bytes_at(&body, sizeof body)});
}

int Device::invalidate_dentry(std::uint64_t directory, std::string_view name,
                              std::uint32_t flags) const {
  // Headers before 7.38 call the last member `padding`.
  const fuse_notify_inval_entry_out body{swap_roots(directory),
                                         static_cast<std::uint32_t>(name.size()), flags};
  return notify(FUSE_NOTIFY_INVAL_ENTRY, {bytes_at(&body, sizeof body),
                                          bytes_at(name.data(), name.size()), bytes_at("", 1)});
}

int Device::prune(std::vector<std::uint64_t> inodes) const {
  for (std::uint64_t& inode : inodes) inode = swap_roots(inode);
  const NotifyPruneOut body{.count = static_cast<std::uint32_t>(inodes.size())};
  return notify(notify_prune, {bytes_at(&body, sizeof body),
                               bytes_at(inodes.data(), std::span(inodes).size_bytes())});
}

// A STORE of the last byte, which the kernel fails to read after it has raised the size.
int Device::extend(std::uint64_t inode, std::uint64_t size) const {
  CHECK(size > 0);
  const fuse_notify_store_out body{.nodeid = inode, .offset = size - 1, .size = 1};
  return notify(FUSE_NOTIFY_STORE, {bytes_at(&body, sizeof body)}, body.size);
}

int Device::store(std::uint64_t inode, std::span<const ByteView> buffers) const {
  fuse_notify_store_out body{.nodeid = inode};
  std::vector<iovec> parts;
  parts.reserve(2 + buffers.size());
  parts.push_back(bytes_at(&body, sizeof body));
  for (const ByteView buffer : buffers) {
    parts.push_back(bytes_at(buffer.data(), buffer.size()));
    body.size += buffer.size();
  }
  return notify(FUSE_NOTIFY_STORE, std::move(parts));
}

// It sends no request.
std::optional<std::uint64_t> Device::inode_at(int directory, const std::string& name) const {
  constexpr int flags = AT_EMPTY_PATH | AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT | AT_STATX_DONT_SYNC;
  struct statx status{};
  if (::statx(directory, name.c_str(), flags, STATX_INO, &status) != 0) return {};
  if ((status.stx_dev_major << 20 | status.stx_dev_minor) != connection_) return {};
  return status.stx_ino;
}

os::FileDescriptor Device::open_if_root(int directory, const std::string& name) const {
  os::FileDescriptor root(::openat(directory, name.c_str(), O_PATH | O_NOFOLLOW | O_CLOEXEC));
  if (!root) return root;
  // Until the kernel has the root's attributes, it shows 1 as the inode number.
  const std::optional<std::uint64_t> inode = inode_at(root.get(), "");
  const bool is_root = inode && (*inode == root_ || *inode == FUSE_ROOT_ID);
  return is_root ? std::move(root) : os::FileDescriptor();
}

os::FileDescriptor Device::open_root() const {
  if (!is_owned_) return {};
  const std::string name = directory_.substr(directory_.rfind('/') + 1);
  os::FileDescriptor root = open_if_root(parent_.get(), name.empty() ? "." : name);
  if (root) return root;
  for (const MountEntry& elsewhere : mounts_of(connection_)) {
    if (!root && elsewhere.is_whole) root = open_if_root(AT_FDCWD, elsewhere.directory);
  }
  return root ? std::move(root) : open_private_root();
}

os::FileDescriptor Device::open_private_root() const {
  if (!is_owned_ || !is_connected()) return {};
  os::FileDescriptor root =
      needs_loop_device(syncfs_route_)
          ? mount_again_on_loop_device(makedev(connection_ >> 20, connection_ & 0xfffff),
                                       selinux_options_)
          : mount_again(clone_fd(), selinux_options_);
  // Once the file system has ended, its loop device may belong to another.
  if (!is_connected()) return {};
  return root_node_ == FUSE_ROOT_ID ? std::move(root) : open_inner_root(root);
}

// See Documentation/ABI/testing/sysfs-class-bdi of Linux.
Status Device::set_read_ahead(std::uint32_t kibibytes) const {
  const char* const suffix = needs_loop_device(syncfs_route_) ? "-fuseblk" : "";
  const std::string path = absl::StrCat("/sys/class/bdi/", connection_ >> 20, ":",
                                        connection_ & 0xfffff, suffix, "/read_ahead_kb");
  const int fd = ::open(path.c_str(), O_WRONLY | O_CLOEXEC);
  const int error = fd < 0 || ::dprintf(fd, "%u", kibibytes) < 0 ? errno : 0;
  if (fd >= 0) ::close(fd);
  if (error != 0) return fail(system_error(absl::StrCat("cannot write ", path), error));
  return {};
}

Status Device::unmount(bool lazily) const {
  for (const MountEntry& one : mounts_of(connection_)) {
    if (!inode_at(AT_FDCWD, one.directory)) continue;  // It is covered, or unmounted already.
    if (const int error = fuse::unmount(one.directory, lazily); error != 0) {
      return fail(system_error(absl::StrCat("cannot unmount ", one.directory), error));
    }
  }
  return {};
}

bool is_device_connected(int device) {
  pollfd state{device, POLLIN, 0};
  return ::poll(&state, 1, 0) <= 0 || (state.revents & POLLERR) == 0;
}

os::FileDescriptor hold_mount_namespace() {
  return os::FileDescriptor(::open("/proc/self/ns/mnt", O_RDONLY | O_CLOEXEC));
}

// See Documentation/admin-guide/sysctl/fs.rst of Linux. Either limit applies to a daemon that has
// not asked for a timeout.
std::string request_timeout_warning() {
  for (const char* const name : {"default_request_timeout", "max_request_timeout"}) {
    std::ifstream file(absl::StrCat("/proc/sys/fs/fuse/", name));
    std::uint64_t seconds = 0;
    if (!(file >> seconds) || seconds == 0) continue;
    return absl::StrCat("warning: the kernel ends this mount if a call waits for more than ",
                        seconds, " s, for a lock or for the store; set fs.fuse.", name,
                        " to 0 with sysctl(8), and mount again");
  }
  return {};
}

}  // namespace plumeria::fuse
