// What some inodes of an image claim of the disk: how many bytes of each small block and data
// segment belong to a file. An inode without links claims its blocks with no bytes, because no name
// of the snapshot leads to them.
//
// Memory   About 20 bytes for each small block and each data segment.
// Threads  The executor's.
// Errors   Those of the image. A damaged inode is no error, and claims nothing.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/btree_set.h>

#include <cstdint>
#include <vector>

#include "file_system/backup/image.h"

namespace plumeria::backup {

struct Claims {
  // By the number of a block or segment: how many of its first bytes a file has.
  using Lengths = absl::btree_map<std::uint64_t, std::uint64_t>;

  Lengths small_blocks, segments;
  // Blocks of extended attributes that are in a chain, but hold no attribute of a linked inode.
  absl::btree_set<std::uint64_t> spare_xattr_blocks;
  bool has_damaged_inodes = false;
};

// `inodes` are ranges of the segment of inodes. Requires: the image is recovered.
Task<Result<Claims>> read_claims(World world, Image& image, std::vector<disk::SegmentRange> inodes);

}  // namespace plumeria::backup
