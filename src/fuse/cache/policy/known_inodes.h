// The inodes that the kernel has. Each reply that names an inode adds a lookup, and FORGET takes
// lookups away. Does no I/O.
//
// Invariant  An inode is here exactly as long as it has lookups. The root has none of its own.
// Memory     24 bytes for an inode to which nothing happens.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "base/containers/packed_map.h"
#include "fs/operations.h"
#include "fuse/cache/policy/saved_records.h"

namespace plumeria::fuse {

class KnownInodes {
 public:
  // A reply names the file. Returns whether the kernel did not have it before.
  bool add(const fs::Attributes& attributes);
  // Returns whether these were its last lookups.
  bool remove(fs::InodeNumber inode, std::uint64_t count);

  // The kernel is sure to take the mode, owner and group of these attributes.
  void set_permissions(const fs::Attributes& attributes);
  // The kernel is given this owner, unless it ignores the reply.
  void set_owner(const fs::Attributes& attributes);
  std::uint32_t owner(fs::InodeNumber inode) const;
  // Whether it may have another mode, owner or group for this regular file.
  bool has_other_permissions(const fs::Attributes& attributes) const;

  bool contains(fs::InodeNumber inode) const { return inodes_.contains(inode); }
  bool is_directory(fs::InodeNumber inode) const;
  std::uint64_t generation(fs::InodeNumber inode) const;  // 0: the inode is not known
  // Whether the kernel has not forgotten an earlier file of this number. Some lookups then belong
  // to that one, so the count does not show that the kernel has the present file.
  bool is_reused(fs::InodeNumber inode) const;
  std::vector<fs::InodeNumber> all() const;

  // Packs idle entries. To be called now and then.
  void pack() { inodes_.pack(); }

  // For a take-over.
  std::vector<SavedInode> save() const;
  void restore(const SavedInode& saved);

 private:
  struct Known {
    std::uint64_t count = 0, generation = 0;
    std::uint32_t owner = 0;
    std::uint16_t permissions = 0;  // a checksum
    bool is_directory = false, is_reused = false;
  };
  struct Packed {
    fs::InodeNumber inode{};
    std::uint32_t count = 0, generation = 0, owner = 0;
    std::uint16_t permissions = 0;
    bool is_directory = false, is_reused = false;

    static std::optional<Packed> of(fs::InodeNumber inode, const Known& known);
    fs::InodeNumber key() const { return inode; }
    Known value() const { return {count, generation, owner, permissions, is_directory, is_reused}; }
  };
  PackedMap<fs::InodeNumber, Known, Packed> inodes_;
  std::uint32_t owner_of_root_ = 0;
};

}  // namespace plumeria::fuse
