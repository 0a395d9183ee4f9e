// What a daemon tells its successor about the kernel's caches (docs/design/take-over.md). The
// fields of each record are frozen, because the successor may be of another version.
#pragma once

#include <cstdint>
#include <string>

#include "file_system/fs/operations.h"
#include "runtime/base/time.h"

namespace plumeria::fuse {

struct SavedInode {
  fs::InodeNumber inode{};
  std::uint64_t lookups = 0, generation = 0;
  std::uint32_t owner = 0;
  std::uint16_t permissions = 0;  // a checksum of mode, owner and group, for daemons before 1.2
  bool is_directory = false, is_reused = false;
  void fields(auto& wire) {
    wire(inode, lookups, generation, owner, permissions, is_directory, is_reused);
  }
};

// The record of an inode's permissions in KnownInodes.
struct SavedPermissions {
  fs::InodeNumber inode{};
  std::uint32_t uid = 0, gid = 0, links_min = 0;
  std::uint16_t mode = 0;
  bool is_certain = false, needs_barrier = true;

  void fields(auto& wire) { wire(inode, uid, gid, links_min, mode, is_certain, needs_barrier); }
};

// The bounds of the size that the kernel believes a regular file to have.
struct SavedSize {
  fs::InodeNumber inode{};
  std::uint64_t least = 0, most = 0;
  void fields(auto& wire) { wire(inode, least, most); }
};

// A name in a directory, and the inode that the kernel has there (0: none).
struct SavedLink {
  fs::InodeNumber parent{};
  std::string name;
  fs::InodeNumber inode{};
  fs::Dentry dentry() const { return {parent, name}; }
  void fields(auto& wire) { wire(parent, name, inode); }
};

// A record of InodeNames.
struct SavedName {
  SavedLink link;
  bool is_current = false, is_active = false, is_last = false;
  void fields(auto& wire) { wire(link, is_current, is_active, is_last); }
};

// An entry of DentryTable.
struct SavedDentry {
  SavedLink link;
  Duration kept_for{};
  bool is_cached = false;
  void fields(auto& wire) { wire(link, kept_for, is_cached); }
};

struct SavedHandle {
  fs::HandleId handle{};
  fs::InodeNumber inode{};
  std::uint32_t flags = 0;  // of open(2)
  void fields(auto& wire) { wire(handle, inode, flags); }
};

}  // namespace plumeria::fuse
