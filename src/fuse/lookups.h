// Which inodes the kernel knows: each reply that names one adds a lookup, FORGET takes them away.
//
// Invariant   An inode is here exactly as long as its lookups are above 0.
// Threads     The executor's.
// Memory      24 bytes an inode that is no directory, while nothing happens to it.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string_view>
#include <vector>

#include "base/packed_map.h"
#include "fs/operations.h"

namespace plumeria::fuse {

class Lookups {
 public:
  // A reply names it. Whether the kernel did not know this file before.
  bool add(const fs::Attributes& attributes);
  // Whether that was the last.
  bool remove(fs::InodeNumber inode, std::uint64_t count);
  // Other attributes than a lookup's were told.
  void told(const fs::Attributes& attributes);
  // Whether mode, owner or group of a known regular file are not those that were told last.
  bool has_other_rights(const fs::Attributes& attributes) const;

  // The kernel has a known inode under this name now; or no more, and under others.
  void named(fs::InodeNumber inode, fs::Dentry dentry);
  void unnamed(fs::InodeNumber inode, fs::Dentry dentry);
  // Whether it knows the inode, and last had it under another name.
  bool has_other_name(fs::InodeNumber inode, fs::Dentry dentry) const;

  bool contains(fs::InodeNumber inode) const { return inodes_.contains(inode); }
  std::vector<fs::InodeNumber> all() const;
  // Told last; 0: none.
  std::uint64_t generation(fs::InodeNumber inode) const;
  // Whether the kernel has not forgotten another file that had the number, which another mount
  // removed while its path was in use here. Then it may be told no attributes to cache, because it
  // may have dropped the inode before we are told.
  bool is_reused(const fs::Attributes& attributes) const;
  bool is_reused(fs::InodeNumber inode) const;
  // The root is one, though nobody looks it up.
  bool is_directory(fs::InodeNumber inode) const;
  // A directory whose inode is gone, as the caller has seen, because another mount removed it while
  // it was in use here (it is open, or somebody's working directory): as told last, without links.
  std::optional<fs::Attributes> removed_directory(fs::InodeNumber inode) const;

  // Now and then, where nobody asks: what is known of many inodes takes less room.
  void pack() { inodes_.pack(); }

 private:
  struct Known {
    std::uint64_t count = 0, generation = 0;
    std::uint32_t rights = 0, name = 0;         // hashes; name 0: not known
    std::unique_ptr<fs::Attributes> directory;  // of one: as told last
    bool is_reused = false;                     // Some of `count` are of another file.
  };
  // Of what is no directory.
  struct Packed {
    fs::InodeNumber inode{};
    std::uint32_t count = 0, generation = 0;
    std::uint32_t rights = 0, name = 0;

    static std::optional<Packed> of(fs::InodeNumber inode, const Known& known);
    fs::InodeNumber key() const { return inode; }
    Known value() const { return {count, generation, rights, name, nullptr, false}; }
  };
  PackedMap<fs::InodeNumber, Known, Packed> inodes_;
};

}  // namespace plumeria::fuse
