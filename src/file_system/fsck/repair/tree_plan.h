// Chooses the parent of each directory, from what the directories say about each other. Does no
// I/O.
#pragma once

#include <cstdint>
#include <vector>

#include "file_system/fsck/repair/salvage_table.h"

namespace plumeria::fsck {

// The `place` of a directory that no entry reaches any more.
constexpr std::uint64_t in_lost_and_found = ~std::uint64_t{0};

// An entry that names a directory.
struct DirectoryEdge {
  std::uint64_t directory = 0, child = 0;
};

// Sets `place` and `is_orphan` of all directories. If several entries refer to a directory, the one
// in its recorded parent wins, or else the first. A subtree that is then not connected to the root
// goes into lost+found; a cycle is broken at its lowest inode number. A directory with no links and
// no entry that refers to it is an orphan, and its own entries are ignored.
void plan_tree(std::vector<Node>& nodes, const std::vector<DirectoryEdge>& edges);

}  // namespace plumeria::fsck
