#include "node/fuse/events/echo_calls.h"

#include <absl/strings/str_cat.h>
#include <fcntl.h>
#include <linux/openat2.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <cerrno>

#include "node/fuse/connection/kernel_locks.h"
#include "node/fuse/events/ghosts.h"

namespace plumeria::fuse::events {
namespace {

using os::FileDescriptor;

int error_of(int result) { return result < 0 ? errno : 0; }

FileDescriptor open_inode(const Device& device, const FileDescriptor& root, const Route& route) {
  if (route.inode != device.root()) return open_by_handle(root, route);
  return FileDescriptor(::fcntl(root.get(), F_DUPFD_CLOEXEC, 0));
}

FileDescriptor open_entry(const FileDescriptor& directory, const std::string& name) {
  open_how how{.flags = O_PATH | O_NOFOLLOW | O_CLOEXEC,
               .resolve = RESOLVE_NO_XDEV | RESOLVE_BENEATH};
  const long fd = ::syscall(SYS_openat2, directory.get(), name.c_str(), &how, sizeof how);
  return FileDescriptor(static_cast<int>(fd));
}

// If this fails, the call on the invalid descriptor fails with EBADF.
FileDescriptor open_parent(const Device& device, const FileDescriptor& root, const Entry& entry) {
  CHECK(lock::is_entry_name(entry.name));
  FileDescriptor directory = open_inode(device, root, entry.directory);
  return entry.outside.empty() ? std::move(directory) : open_entry(directory, entry.outside);
}

// A descriptor with O_PATH serves these calls only through its link in /proc. That link leads to
// the very dentry, whatever has been mounted on it since.
int touch(const FileDescriptor& file, std::uint32_t mode, lock::ChangeKind kind) {
  const std::string path = absl::StrCat("/proc/thread-self/fd/", file.get());
  if (kind == lock::ChangeKind::attributes) {
    return error_of(::removexattr(path.c_str(), "system.plumeria-echo"));
  }
  if (!S_ISREG(mode)) return 0;
  if (kind == lock::ChangeKind::closed) {
    return FileDescriptor(::open(path.c_str(), O_WRONLY | O_NONBLOCK | O_CLOEXEC)) ? 0 : errno;
  }
  const timespec only_mtime[] = {{0, UTIME_OMIT}, {0, UTIME_NOW}};
  return error_of(::utimensat(AT_FDCWD, path.c_str(), only_mtime, 0));
}

int status_of(const FileDescriptor& file, int sync, struct statx& status) {
  if (!file) return errno;
  constexpr unsigned mask = STATX_TYPE | STATX_INO | STATX_NLINK;
  return error_of(::statx(file.get(), "", AT_EMPTY_PATH | sync, mask, &status));
}

}  // namespace

EchoThread::Job creation_of(const Device& device, Entry entry, bool is_directory) {
  return [&device, entry, is_directory](const FileDescriptor& root) {
    const FileDescriptor parent = open_parent(device, root, entry);
    const char* const name = entry.name.c_str();
    return error_of(is_directory ? ::mkdirat(parent.get(), name, 0700)
                                 : ::mknodat(parent.get(), name, S_IFREG | 0600, 0));
  };
}

EchoThread::Job removal_of(const Device& device, Entry entry, bool is_directory) {
  return [&device, entry, is_directory](const FileDescriptor& root) {
    const FileDescriptor parent = open_parent(device, root, entry);
    return error_of(::unlinkat(parent.get(), entry.name.c_str(), is_directory ? AT_REMOVEDIR : 0));
  };
}

EchoThread::Job move_between(const Device& device, Entry from, Entry to) {
  return [&device, from, to](const FileDescriptor& root) {
    const FileDescriptor source = open_parent(device, root, from);
    const FileDescriptor target = open_parent(device, root, to);
    return error_of(::renameat(source.get(), from.name.c_str(), target.get(), to.name.c_str()));
  };
}

EchoThread::Job touch_of(const Device& device, Entry entry, std::uint64_t inode,
                         lock::ChangeKind kind) {
  return [&device, entry, inode, kind](const FileDescriptor& root) {
    const FileDescriptor parent = open_parent(device, root, entry);
    const FileDescriptor file = open_entry(parent, entry.name);
    struct statx status{};
    if (const int error = status_of(file, AT_STATX_DONT_SYNC, status)) return error;
    if (status.stx_ino != inode && !is_ghost(status.stx_ino)) return EEXIST;
    return touch(file, status.stx_mode, kind);
  };
}

EchoThread::Job touch_of(const Device& device, Route inode, lock::ChangeKind kind) {
  return [&device, inode, kind](const FileDescriptor& root) {
    const bool is_about_links = lock::changes_name(kind);
    const FileDescriptor file = open_inode(device, root, inode);
    struct statx status{};
    const int sync = is_about_links ? AT_STATX_FORCE_SYNC : AT_STATX_DONT_SYNC;
    if (const int error = status_of(file, sync, status)) return error;
    if (!is_about_links) return touch(file, status.stx_mode, kind);
    return S_ISDIR(status.stx_mode) ? 0
                                    : touch(file, status.stx_mode, lock::ChangeKind::attributes);
  };
}

EchoThread::Job unless_leased(const Device& device, std::uint64_t inode, EchoThread::Job job) {
  return [&device, inode, job = std::move(job)](const FileDescriptor& root) mutable {
    return has_file_lease(device.connection(), inode) ? EWOULDBLOCK : job(root);
  };
}

}  // namespace plumeria::fuse::events
