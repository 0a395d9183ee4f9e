// Finds the inode that a path leads to inside a mount, for `plumeria who`. A lookup by the kernel
// would wait for that inode's lock, which is the very lock that the user asks about. So the mount's
// daemon is asked for one name after the other (admin::AskEntry), and the walk ends within seconds
// even if a holder of a lock hangs.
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
  // The walk has stopped at `path`, a directory or a symbolic link on the way, because its lock was
  // not to be had in time.
  bool is_blocked = false;
};

// Follows symbolic links. Returns nothing if `text` names nothing inside a Plumeria mount.
// Errc::invalid if it names something in .snapshots.
Result<std::optional<WalkedPath>> walk_to(const std::string& text);

// Returns the chain of waits at that inode: who holds its lock, who waits for it, and which locks
// the holders wait for in turn. It asks the mount's daemon, which has the certificate and knows the
// coordinator, and adds the file locks that only the kernel knows.
Result<admin::AskChain::Answer> chain_at(const WalkedPath& walked);

}  // namespace plumeria::access
