// Finds the inode that a path leads to inside a mount, without the kernel's help and without that
// inode's lock. The mount's daemon is asked for one name after the other (cli/observe/
// entry_answer.h), so the walk ends within seconds whoever hangs.
//
// Threads    Blocks.
// Errors     Errc::unavailable if the path leads into a mount whose daemon does not answer.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "base/result.h"
#include "fuse/connection/mount_table.h"

namespace plumeria::cli {

struct WalkedPath {
  fuse::MountEntry mount;
  std::string path;         // absolute, without symbolic links; as far as the walk has come
  std::uint64_t inode = 0;  // 0: the root of the mount
  // The walk could not go on at `path`, which is a directory or a symbolic link on the way.
  bool is_blocked = false;
};

// Follows symbolic links. Returns nothing if `text` names nothing inside a Plumeria mount.
Result<std::optional<WalkedPath>> walk_to(const std::string& text);

// Like no_answer_of_mount(), but it does not touch the mount while its daemon still listens, which
// would only make one more call wait.
Error silence_of_mount(const std::string& point);

}  // namespace plumeria::cli
