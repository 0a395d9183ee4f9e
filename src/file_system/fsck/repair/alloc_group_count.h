// Counts what is in use, and computes the allocation groups that match.
//
// Feed it once all inodes are final: every block of the inode region, the directory blocks in use,
// and the free blocks of the directory region.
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
  void see_inode(format::BlockId id, ByteView block);
  void use_directory_block(std::uint64_t number);
  bool has(std::uint64_t alloc_group) const { return counts_.contains(alloc_group); }
  bool is_used_directory_block(std::uint64_t number) const {
    return directory_blocks_.contains(number);
  }
  void see_free_directory_block(format::BlockId id, std::uint64_t version);
  // Notes a data segment that holds data, or is to be discarded.
  void see_segment(std::uint64_t segment);
  bool is_owned(std::uint64_t segment) const { return owned_segments_.contains(segment); }

  // The new content of an allocation group. It has the version of the intact block in `before`;
  // with `is_new` there was none, and the version is a fresh one. A group that is already correct,
  // or of which nothing is known, gets no correction.
  struct Correction {
    std::uint64_t number = 0;
    Bytes block;
    std::string what;  // describes the change
    bool is_new = false;
  };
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
