// The directory that a mount shows as its root.
//
// With `-o subdir=PATH` the kernel's root, whose node id is always 1, is another inode than the
// store's. The two swap their numbers where requests come in and where notifications go out
// (`fuse::Device::swap_roots`). Everything in between, and `st_ino`, has the store's numbers, which
// also name the locks. A bind mount would need no code, but needs root.
//
// The daemon counts one lookup of the subdirectory that the kernel never forgets. If another mount
// removes the directory, it therefore stays as an empty one, like a working directory.
//
// File handles, and directories that another mount has moved out, lead to inodes outside of the
// subdirectory. They work, except that a lookup fails with ESTALE if it would give the kernel the
// store's root, or a second name for the mount's root.
//
// Threads  The executor's.
#pragma once

#include <string>

#include "file_system/fs/operations.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/result.h"

namespace plumeria::mount {

// Turns what a user has written into "/a/b", or into "" for the root of the store. Errc::invalid if
// it has "..", whose meaning would depend on symbolic links.
Result<std::string> normal_subdirectory(const std::string& path);

// Looks such a path up from the root of the store. Symbolic links are not followed, because only
// the machine that reads one knows where it leads. Errc::no_entry and Errc::not_directory name the
// part of the path that is wrong.
Task<Result<fs::Covered<fs::Attributes>>> find_subdirectory(fs::Operations& operations,
                                                            std::string path);

}  // namespace plumeria::mount
