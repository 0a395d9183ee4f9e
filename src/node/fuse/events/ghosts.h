// The numbers that only echoes are given (docs/design/events.md, "Echoes"). They have no state, so
// neither a daemon nor its register records them, and a successor need not be told of them.
#pragma once

#include <cstdint>

#include "node/fuse/mounting/outer_root.h"
#include "node/fuse/protocol/wire.h"

namespace plumeria::fuse::events {

// A *ghost* is a node id that stands for no file. An odd one is a directory. The range lies above
// all inodes, snapshots and placeholders.
constexpr std::uint64_t first_ghost = 3ull << 62;
constexpr bool is_ghost(std::uint64_t node) {
  return node >= first_ghost && node != inner_root_node;
}

// The handle of every OPEN by an echo, or by another thread of the daemon, and the reply to it.
// With these flags the kernel leaves the file's pages alone, and sends no FLUSH.
constexpr std::uint64_t echo_handle = UINT64_MAX;
constexpr fuse_open_out echo_open{echo_handle, FOPEN_KEEP_CACHE | FOPEN_NOFLUSH | FOPEN_DIRECT_IO};

}  // namespace plumeria::fuse::events
