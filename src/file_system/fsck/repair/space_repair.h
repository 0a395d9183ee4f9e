// The last steps of a repair: derives the orphan lists, the allocation groups and the set of data
// segments from what the inodes and directories use.
#pragma once

#include <absl/container/flat_hash_set.h>

#include <cstdint>
#include <set>
#include <utility>
#include <vector>

#include "file_system/fsck/repair/alloc_group_count.h"
#include "file_system/fsck/repair/repair_parts.h"

namespace plumeria::fsck {

class SpaceRepair {
 public:
  explicit SpaceRepair(RepairParts& parts) : parts_(parts) {}

  // Call these three in order. Each leaves the BlockWriter synced. `directory_blocks` are those of
  // all indexes (DirectoryRepair::blocks()). discard_segments() discards the data segments that
  // neither an inode nor an orphan list has.
  Task<Status> repair_orphan_lists();
  Task<Status> repair_alloc_groups(const absl::flat_hash_set<std::uint64_t>& directory_blocks);
  Task<Status> discard_segments();

 private:
  Task<Status> repair_orphan_list(std::uint32_t slot);
  Task<Status> see_free_directory_blocks();
  bool take_wrong_entries_away(format::BlockId id, MutableByteView block);

  RepairParts& parts_;
  std::set<std::pair<format::OrphanKind, std::uint64_t>> seen_;  // in the list at hand
  AllocGroupCount count_;
  std::vector<std::uint64_t> segments_;  // that hold data
};

}  // namespace plumeria::fsck
