// Reads for a repair all entries of one directory that can still be found, even if its index is
// damaged. The *index* is the tree of blocks whose leaves hold the entries.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "file_system/fsck/repair/directory_tree.h"
#include "file_system/fsck/repair/salvage_table.h"
#include "file_system/fsck/scan/store_reader.h"
#include "runtime/base/coro/task.h"

namespace plumeria::fsck {

struct DirectoryContents {
  // The entries of one leaf, or those that a small directory keeps in its inode.
  struct List {
    std::uint64_t block = 0;  // 0: in the inode
    std::vector<Entry> entries;
  };
  std::vector<List> lists;
  std::vector<std::uint64_t> blocks;  // the blocks that the index uses
  // What is wrong with the index. If there are faults, the index must be rebuilt. `lists` then also
  // has the leaves that the index no longer reaches, with duplicate entries removed.
  std::vector<std::string> faults;

  std::uint64_t entries() const;  // of all lists
};

// Requires: the directory's inode is intact. Errors: those of the disk.
Task<Result<DirectoryContents>> read_directory(StoreReader& reader,
                                               const SalvageTable& salvage_table, Node directory);

}  // namespace plumeria::fsck
