// Finds the inode that a path leads to inside a mount, without the kernel's help and without that
// inode's lock. The mount's daemon is asked for one name after the other (admin::AskEntry), so
// the walk ends within seconds whoever hangs.
//
// Threads    Blocks.
// Errors     Errc::unavailable if the path leads into a mount whose daemon does not answer.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "node/fuse/mounting/mount_table.h"
#include "programs/admin/questions.h"
#include "runtime/base/result.h"

namespace plumeria::access {

struct WalkedPath {
  fuse::MountEntry mount;
  std::string path;         // absolute, without symbolic links; as far as the walk has come
  std::uint64_t inode = 0;  // 0: the root of the mount
  // The walk could not go on at `path`, which is a directory or a symbolic link on the way.
  bool is_blocked = false;
};

// Follows symbolic links. Returns nothing if `text` names nothing inside a Plumeria mount.
Result<std::optional<WalkedPath>> walk_to(const std::string& text);

// Asks the mount's daemon, which has the certificate and knows the coordinator, for the chain of
// waits at that inode. Adds the file locks that only the kernel knows.
Result<admin::AskChain::Answer> chain_at(const WalkedPath& walked);

}  // namespace plumeria::access
