// Calls on a directory of the host as a whole. Threads and errors are as in os/file/host_file.h.
#pragma once

#include <string>

#include "runtime/base/result.h"
#include "runtime/os/file/host_file.h"

namespace plumeria::os {

// Locks it with flock(2), for as long as the result lives. Errc::again: somebody else has.
Result<FileDescriptor> try_lock_directory(const std::string& path);
// Whether it is on a kind of file system that has checksums of file data.
bool has_data_checksums(const std::string& path);

}  // namespace plumeria::os
