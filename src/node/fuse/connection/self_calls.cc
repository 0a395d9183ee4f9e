#include "node/fuse/connection/self_calls.h"

#include <absl/strings/str_cat.h>
#include <fcntl.h>
#include <sys/eventfd.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <cstring>

namespace plumeria::fuse {
namespace {

os::FileDescriptor open_path(const os::FileDescriptor& directory, const std::string& name) {
  return os::FileDescriptor(
      ::openat(directory.get(), name.c_str(), O_PATH | O_NOFOLLOW | O_CLOEXEC));
}

// What the kernel has, without a request.
int cached_status(const os::FileDescriptor& file, struct statx& status) {
  constexpr int flags = AT_EMPTY_PATH | AT_STATX_DONT_SYNC;
  return ::statx(file.get(), "", flags, STATX_BASIC_STATS, &status) == 0 ? 0 : errno;
}

// chown(2) without an owner and a group changes nothing, and inotify does not report it. If only
// this mount is read-only, others may have writers, so the call is made on a writable clone.
int lock_inode(const os::FileDescriptor& file) {
  const auto chown = [](const os::FileDescriptor& one) {
    return ::fchownat(one.get(), "", uid_t(-1), gid_t(-1), AT_EMPTY_PATH) == 0 ? 0 : errno;
  };
  if (const int error = chown(file); error != EROFS) return error;
  constexpr unsigned flags = OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | AT_EMPTY_PATH;
  const os::FileDescriptor clone(::open_tree(file.get(), "", flags));
  mount_attr writable{.attr_clr = MOUNT_ATTR_RDONLY};
  if (::mount_setattr(clone.get(), "", AT_EMPTY_PATH, &writable, sizeof writable) != 0)
    return EROFS;
  return chown(clone);
}

// Unless the call also waits, a congested kernel sends nothing (fuse_writepages() in Linux).
int write_back(const os::FileDescriptor& file, bool waits) {
  const std::string path = absl::StrCat("/proc/thread-self/fd/", file.get());
  const os::FileDescriptor opened(::open(path.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));
  const unsigned flags = waits ? SYNC_FILE_RANGE_WRITE_AND_WAIT : SYNC_FILE_RANGE_WRITE;
  return opened && ::sync_file_range(opened.get(), 0, 0, flags) == 0 ? 0 : errno;
}

int reload(os::FileDescriptor file, ReloadBy by, ReloadProgress& progress) {
  if (!file) return errno;
  progress.has_file = true;
  if (by == ReloadBy::write_back || by == ReloadBy::sync) {
    return write_back(file, /*waits=*/by == ReloadBy::sync);
  }
  if (by == ReloadBy::setattr || by == ReloadBy::barrier) {
    if (const int error = lock_inode(file)) return error;
  }
  // This call returns what the reply had, even if the kernel has ignored it.
  struct statx status{};
  if (by == ReloadBy::getattr &&
      ::statx(file.get(), "", AT_EMPTY_PATH | AT_STATX_FORCE_SYNC, STATX_MODE, &status) != 0) {
    return errno;
  }
  if (const int error = cached_status(file, status)) return error;
  file.reset();
  const std::int64_t ctime = status.stx_ctime.tv_sec * 1'000'000'000 + status.stx_ctime.tv_nsec;
  progress.result = {.mode = status.stx_mode,
                     .links = status.stx_nlink,
                     .uid = status.stx_uid,
                     .gid = status.stx_gid,
                     .size = status.stx_size,
                     .ctime = WallTime{ctime}};
  progress.has_result = true;
  return 0;
}

// Takes `directory` from the root to the end of the path. EXDEV: a mount covers a step.
int walk_from(const Device& device, const std::vector<PathStep>& path, bool enters_last,
              os::FileDescriptor& directory) {
  if (!directory) return ENXIO;
  for (const PathStep& step : path) {
    if (step.is_stale) device.invalidate_dentry(step.parent, step.name);
    os::FileDescriptor next = open_path(directory, step.name);
    if (!next) return errno == ENOENT || errno == ELOOP || errno == EINTR ? ESTALE : errno;
    struct statx status{};
    if (const int error = cached_status(next, status); error != 0) return error;
    // The name was looked up before the mount on top of it was entered.
    const bool is_covered = (status.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0;
    if (is_covered && !enters_last && &step == &path.back()) return 0;
    const bool is_ours = (status.stx_dev_major << 20 | status.stx_dev_minor) == device.connection();
    if (is_covered || !is_ours || status.stx_ino != step.inode) return is_covered ? EXDEV : ESTALE;
    directory = std::move(next);
  }
  return 0;
}

// A clone of a mount has nothing mounted on it. Only a privileged daemon gets one.
int walk(const Device& device, const std::vector<PathStep>& path, bool enters_last,
         os::FileDescriptor& directory) {
  directory = device.open_root();
  const int error = walk_from(device, path, enters_last, directory);
  if (error != EXDEV) return error;
  constexpr unsigned flags = OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | AT_EMPTY_PATH;
  directory = os::FileDescriptor(::open_tree(device.open_root().get(), "", flags));
  return directory ? walk_from(device, path, enters_last, directory) : error;
}

int reach(const Device& device, const Route& route, os::FileDescriptor& directory) {
  if (route.inode != device.root() && may_open_by_handle()) {
    // A descriptor with O_PATH cannot name the mount.
    const os::FileDescriptor mount(::openat(device.open_root().get(), ".", O_RDONLY | O_CLOEXEC));
    directory = open_by_handle(mount, route);
    if (directory) return 0;
  }
  return route.path ? walk(device, *route.path, /*enters_last=*/true, directory) : ESTALE;
}

}  // namespace

// The handles of FUSE have Linux's type FILEID_INO64_GEN.
os::FileDescriptor open_by_handle(const os::FileDescriptor& mount, const Route& route) {
  const std::array words{static_cast<std::uint32_t>(route.inode >> 32),
                         static_cast<std::uint32_t>(route.inode),
                         static_cast<std::uint32_t>(route.generation)};
  alignas(file_handle) std::array<std::byte, sizeof(file_handle) + sizeof words> bytes{};
  auto* handle = new (bytes.data()) file_handle{.handle_bytes = sizeof words, .handle_type = 0x81};
  std::memcpy(bytes.data() + sizeof(file_handle), words.data(), sizeof words);
  return os::FileDescriptor(::open_by_handle_at(mount.get(), handle, O_PATH | O_CLOEXEC));
}

// The file system of an eventfd has no handles, but only a permitted caller is told so.
bool may_open_by_handle() {
  const os::FileDescriptor any(::eventfd(0, EFD_CLOEXEC));
  return !open_by_handle(any, Route()) && errno == ESTALE;
}

int reload_by_name(const Device& device, const std::string& directory, ReloadBy by,
                   ReloadProgress& progress) {
  const os::FileDescriptor root = device.open_root();
  if (!root) return ENXIO;
  const std::string path = absl::StrCat(directory, "/", ::gettid());
  const int error = reload(open_path(root, path), by, progress);
  open_path(root, path);
  return error;
}

int reload_by_route(const Device& device, const Route& route, ReloadBy by,
                    ReloadProgress& progress) {
  os::FileDescriptor file;
  if (const int error = reach(device, route, file)) return error;
  return reload(std::move(file), by, progress);
}

int walk_path(const Device& device, const std::vector<PathStep>& path) {
  os::FileDescriptor directory;
  return walk(device, path, /*enters_last=*/false, directory);
}

int revalidate(const Device& device, const Route& route, const std::vector<std::string>& names,
               std::atomic<Revalidation>& progress, std::atomic<std::size_t>& begun) {
  os::FileDescriptor directory;
  if (const int error = reach(device, route, directory)) return error;
  for (const std::string& name : names) {
    ++begun;
    // This waits for a caller that has yet to take the reply which makes the dentry.
    const os::FileDescriptor held = open_path(directory, name);
    progress = Revalidation::wants_estale;
    if (!open_path(directory, name) && errno != ENOENT) return errno;
    if (progress.exchange(Revalidation::none) != Revalidation::looks_up) return EAGAIN;
  }
  return 0;
}

}  // namespace plumeria::fuse
