// Computes for a repair what each allocation group should contain, from the inodes and blocks that
// are really in use. Does no I/O.
//
// Feed it once all inodes are final: every block of the inode region, the directory blocks in use,
// and the free blocks of the directory region. The free blocks matter for the group's version
// floor, which must not be below the version of any of them.
#pragma once

#include <absl/container/flat_hash_set.h>

#include <cstdint>
#include <map>
#include <string>

#include "file_system/fsck/repair/salvage_table.h"
#include "runtime/base/bytes.h"
#include "schema/format/alloc_group.h"
#include "schema/format/block.h"

namespace plumeria::fsck {

class AllocGroupCount {
 public:
  // Counts an intact inode, with its small blocks, its data segment and the first block of its
  // extended attributes.
  void see_inode(format::BlockId id, ByteView block);
  void use_directory_block(std::uint64_t number);
  // Whether anything that was fed in so far lies in this allocation group.
  bool has(std::uint64_t alloc_group) const { return counts_.contains(alloc_group); }
  bool is_used_directory_block(std::uint64_t number) const {
    return directory_blocks_.contains(number);
  }
  void see_free_directory_block(format::BlockId id, std::uint64_t version);
  // Notes a data segment that holds data, or is to be discarded.
  void see_segment(std::uint64_t segment);
  // Whether an inode that see_inode() was given has this data segment.
  bool is_owned(std::uint64_t segment) const { return owned_segments_.contains(segment); }

  // The new content of an allocation group. If the group's block on the disk is intact, `block` has
  // the same version, as BlockWriter::change() expects. Otherwise `is_new` is set, and `block` has
  // a fresh version for BlockWriter::replace().
  struct Correction {
    std::uint64_t number = 0;
    Bytes block;
    std::string what;  // describes the change
    bool is_new = false;
  };
  // Returns a correction for each group that is wrong, damaged, or in use but missing. Both
  // arguments are by the number of the group: `before` has the intact blocks on the disk, and
  // `damaged` the unverified_version() of the damaged ones.
  std::vector<Correction> corrections(const std::map<std::uint64_t, Bytes>& before,
                                      const std::map<std::uint64_t, std::uint64_t>& damaged) const;

 private:
  struct Count {
    Bytes block;  // its bitmaps and counts
    std::uint64_t floor = 0, next_segment = 0;
  };
  Count& count_of(std::uint64_t alloc_group);
  void use(format::Unit unit, std::uint64_t number);

  std::map<std::uint64_t, Count> counts_;
  absl::flat_hash_set<std::uint64_t> owned_segments_, directory_blocks_;
};

}  // namespace plumeria::fsck
