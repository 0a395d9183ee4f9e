// The files of one FUSE connection in the kernel's control file system, fusectl (Linux's
// Documentation/filesystems/fuse.rst). They belong to the user who has mounted.
//
// The object keeps its connection's directory open. So it never reaches another connection, even
// after the kernel has given that one the same number.
//
// Threads  Any.
#pragma once

#include <cstdint>
#include <optional>

#include "base/result.h"
#include "os/file/host_file.h"

namespace plumeria::fuse {

class ControlFiles {
 public:
  // Uses /sys/fs/fuse/connections. If fusectl is not mounted there, or is read-only, as in a
  // container, it makes a mount that is attached nowhere. If that is not permitted either, the
  // other calls fail.
  explicit ControlFiles(std::uint32_t connection);

  // Ends the connection, so that all its requests and notifications fail.
  Status abort() const;
  // The number of requests that wait for a reply, whether the daemon has read them or not.
  std::optional<std::uint64_t> unanswered() const;

 private:
  os::FileDescriptor open(const char* name, int flags) const;

  os::FileDescriptor directory_;
};

}  // namespace plumeria::fuse
