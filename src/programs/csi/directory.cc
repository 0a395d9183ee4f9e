#include "programs/csi/directory.h"

#include <absl/strings/str_cat.h>
#include <fcntl.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>

#include "node/fuse/mounting/mount_table.h"

namespace plumeria::csi {

Result<Directory> Directory::open_root(const std::string& path) {
  Directory root(::open(path.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC), path);
  struct statvfs unused{};  // The kernel never answers this call from its cache.
  if (::fstatvfs(root.fd(), &unused) == 0 && fuse::mount_containing(root.path_in_proc())) {
    return root;
  }
  return fail(Errc::unavailable,
              path + " is not a live Plumeria mount; see the log of this node's daemon");
}

Result<Directory> Directory::open(const std::string& name) const {
  const std::string path = absl::StrCat(path_, "/", name);
  const int opened = ::openat(fd(), name.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
  if (opened < 0) return fail(os::host_error(errno, "open", path));
  return Directory(opened, path);
}

Result<Directory> Directory::open_or_make(const std::string& name) const {
  if (::mkdirat(fd(), name.c_str(), 0700) == 0 || errno == EEXIST) return open(name);
  return fail(os::host_error(errno, "make " + name, path_));
}

Status Directory::rename(const std::string& name, const Directory& to,
                         const std::string& new_name) const {
  if (::renameat2(fd(), name.c_str(), to.fd(), new_name.c_str(), RENAME_NOREPLACE) == 0) return {};
  return fail(os::host_error(errno, "rename " + name, path_));
}

Result<struct stat> Directory::attributes() const {
  struct stat found{};
  TRY_STATUS(check(::fstat(fd(), &found), "stat"));
  return found;
}

Status Directory::sync() const { return check(::fsync(fd()), "sync"); }

Status Directory::check(int result, const char* action) const {
  return result >= 0 ? Status() : fail(os::host_error(errno, action, path_));
}

std::string Directory::path_in_proc() const {
  return absl::StrCat("/proc/", ::getpid(), "/fd/", fd());
}

}  // namespace plumeria::csi
