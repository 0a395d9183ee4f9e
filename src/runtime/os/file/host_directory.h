// Locks a directory of the host, and asks about the file system that it is on. Threads and errors
// are as in os/file/host_file.h.
#pragma once

#include <string>

#include "runtime/base/result.h"
#include "runtime/os/file/host_file.h"

namespace plumeria::os {

// Locks the directory exclusively with flock(2), for as long as the result lives. Never waits:
// returns Errc::again if somebody else has locked it.
Result<FileDescriptor> try_lock_directory(const std::string& path);
// Whether `path` is on a kind of file system that has checksums of file data: Btrfs, ZFS or
// bcachefs. False if the path cannot be examined.
bool has_data_checksums(const std::string& path);
// Whether `path` is on XFS. False if the path cannot be examined.
bool is_on_xfs(const std::string& path);

}  // namespace plumeria::os
