// Mounts and unmounts for a user who may not call mount(2), by way of libfuse's set-user-id program
// fusermount3(1).
//
// Threads  Any; all calls block until the program has ended.
#pragma once

#include <string>

#include "runtime/base/result.h"
#include "runtime/os/file/host_file.h"

namespace plumeria::fuse {

// Returns the descriptor of /dev/fuse that the program has mounted with. `options` are separated by
// commas. An error has the program's own message.
Result<os::FileDescriptor> mount_as_user(const std::string& source, const std::string& directory,
                                         const std::string& options);
// Returns 0, EBUSY if files are open, or else EPERM.
int unmount_as_user(const std::string& directory, bool lazily);

}  // namespace plumeria::fuse
