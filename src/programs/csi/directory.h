// An open directory of a Plumeria mount. The driver reaches the store only through these, one name
// at a time. So no symbolic link in the store leads it elsewhere, and it never works on the node's
// own disk, which appears at the same path when a daemon dies.
//
// Threads  Any. All calls wait for the mount's daemon.
// Errors   Those of os::host_error(), which name the path.
#pragma once

#include <sys/stat.h>

#include <string>

#include "runtime/base/result.h"
#include "runtime/os/file/host_file.h"

namespace plumeria::csi {

class Directory {
 public:
  // Errc::unavailable: `path` is not in a Plumeria mount whose daemon lives.
  static Result<Directory> open_root(const std::string& path);

  // `name` is a single component. A symbolic link is not followed.
  Result<Directory> open(const std::string& name) const;
  Result<Directory> open_or_make(const std::string& name) const;  // A new one has mode 0700.
  // Fails if `new_name` exists in `to`.
  Status rename(const std::string& name, const Directory& to, const std::string& new_name) const;
  Result<struct stat> attributes() const;
  // Makes all earlier changes of names durable that went through this mount.
  Status sync() const;
  // For a system call on fd(): turns a negative result and errno into an error.
  Status check(int result, const char* action) const;

  int fd() const { return fd_.get(); }
  const std::string& path() const { return path_; }  // only for messages
  // Leads to this very directory while it is open, also for a child process.
  std::string path_in_proc() const;

 private:
  Directory(int fd, std::string path) : fd_(fd), path_(std::move(path)) {}

  os::FileDescriptor fd_;
  std::string path_;
};

}  // namespace plumeria::csi
