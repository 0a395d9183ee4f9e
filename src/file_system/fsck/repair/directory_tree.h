// Rebuilds a directory from its entries: pure functions from entries to blocks.
#pragma once

#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "runtime/base/bytes.h"
#include "schema/format/block.h"
#include "schema/format/directory.h"

namespace plumeria::fsck {

struct Entry {
  std::uint64_t cookie = 0;
  std::uint64_t inode = 0;
  std::uint8_t type = 0;  // S_IFMT >> 12
  std::string name;
};

struct SortedEntries {
  std::vector<Entry> entries;  // by cookie
  bool has_changed = false;    // beyond their order
  std::vector<Entry> dropped;  // duplicate names, and names for which no cookie is left
};
// Gives each entry a unique cookie that matches its name, keeping the cookies that already do. Of
// two entries with the same name, the first stays.
SortedEntries sort_entries(std::vector<Entry> entries, std::uint64_t hash_seed);

// The blocks of a directory with these entries.
class DirectoryTree {
 public:
  // Requires: `entries` come from sort_entries(). `inline_capacity` is the number of bytes that the
  // inode has for entries.
  DirectoryTree(std::vector<Entry> entries, std::size_t inline_capacity);

  // 0: all fit into the inode, and no block is needed.
  std::uint32_t levels() const { return static_cast<std::uint32_t>(sizes_.size()); }
  std::size_t blocks() const;
  Bytes inline_area() const;  // Requires: levels() == 0.

  // A block of the directory region that the caller has allocated, and the version to give it.
  struct Place {
    std::uint64_t number = 0;
    std::uint64_t version = 0;
  };
  // Encodes the blocks for `places`, without checksums. `directory` is the inode number of their
  // owner. The last block is the root. Requires: places.size() == blocks().
  std::vector<std::pair<format::BlockId, Bytes>> encode(std::uint64_t directory,
                                                        const std::vector<Place>& places) const;

 private:
  void fill_leaves();

  std::vector<Entry> entries_;
  std::size_t inline_capacity_;
  std::vector<std::size_t> leaf_begins_;  // the first entry of each leaf
  std::vector<std::size_t> sizes_;        // blocks of each level, leaves first
};

}  // namespace plumeria::fsck
