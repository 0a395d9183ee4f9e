#include "node/fuse/mounting/bind_mount.h"

#include <fcntl.h>
#include <linux/openat2.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <cerrno>

#include "node/fuse/mounting/mount_flags.h"

namespace plumeria::fuse {

Result<os::FileDescriptor> open_in_mount(const MountEntry& mount, const std::string& path) {
  const os::FileDescriptor root(::open(mount.directory.c_str(), O_PATH | O_NOFOLLOW | O_CLOEXEC));
  struct statx status{};
  if (::statx(root.get(), "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, 0, &status) != 0 ||
      ((status.stx_dev_major << 20U) | status.stx_dev_minor) != mount.connection) {
    return fail_because(Errc::busy, "it is covered, or has just been unmounted");
  }
  open_how how{.flags = O_PATH | O_DIRECTORY | O_CLOEXEC,
               .resolve = RESOLVE_NO_XDEV | RESOLVE_NO_SYMLINKS};
  const std::string relative = "." + path;
  const long fd = ::syscall(SYS_openat2, root.get(), relative.c_str(), &how, sizeof how);
  if (fd >= 0) return os::FileDescriptor(static_cast<int>(fd));
  if (errno == EXDEV) return fail_because(Errc::busy, "another mount covers " + path + " in it");
  if (errno == ENOENT) return fail(Errc::no_entry, "subdirectory " + path);
  if (errno == ENOTDIR || errno == ELOOP) return fail(Errc::not_directory, "subdirectory " + path);
  return fail(os::host_error(errno, "open", mount.directory + path));
}

// The new mount leaves the peer group of its source. Otherwise one that covers it later would
// propagate to the source, and to other bind mounts of it, which may be read-only.
Status bind_mount(int directory, const std::string& target, unsigned long flags, BindFlags how) {
  const os::FileDescriptor tree(
      ::open_tree(directory, "", AT_EMPTY_PATH | OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC));
  constexpr unsigned access_times = MOUNT_ATTR__ATIME;
  mount_attr wanted{.attr_set = mount_attributes(flags), .propagation = MS_PRIVATE};
  if (how == BindFlags::exact) {
    wanted.attr_clr = mount_attributes(~0UL) | access_times;
  } else {
    wanted.attr_set &= ~access_times;
  }
  if (!tree || ::mount_setattr(tree.get(), "", AT_EMPTY_PATH, &wanted, sizeof wanted) != 0 ||
      ::move_mount(tree.get(), "", AT_FDCWD, target.c_str(), MOVE_MOUNT_F_EMPTY_PATH) != 0) {
    return fail(os::host_error(errno, "make a bind mount", target));
  }
  return {};
}

const char* flag_beyond(const MountEntry& source, unsigned long flags) {
  unsigned long present = 0;
  apply_flags(source.options, present);
  if (source.has_read_only_superblock && !is_read_only(flags)) return "rw";
  if ((flags & ~present & MS_SYNCHRONOUS) != 0) return "sync";
  // The daemon notes reads, and cannot tell through which mount they come.
  if ((present & ~flags & MS_NOATIME) != 0) return "atime";
  return (present & ~flags & MS_NODIRATIME) != 0 ? "diratime" : nullptr;
}

}  // namespace plumeria::fuse
