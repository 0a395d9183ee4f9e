// The records in which a daemon describes the kernel's caches to its successor in a take-over
// (docs/design/take-over.md). The successor may be of another version, so the fields of a record
// must never change.
#pragma once

#include <cstdint>
#include <string>

#include "file_system/fs/operations.h"
#include "runtime/base/time.h"

namespace plumeria::fuse {

// An inode that the kernel has, from KnownInodes.
struct SavedInode {
  fs::InodeNumber inode{};
  std::uint64_t lookups = 0, generation = 0;
  std::uint32_t owner = 0;
  std::uint16_t unused = 0;
  bool is_directory = false, is_reused = false;
  void fields(auto& wire) {
    wire(inode, lookups, generation, owner, unused, is_directory, is_reused);
  }
};

// The permissions that the kernel has for an inode. The fields are those of KnownInodes::Record.
struct SavedPermissions {
  fs::InodeNumber inode{};
  std::uint32_t uid = 0, gid = 0, links_min = 0;
  std::uint16_t mode = 0;
  bool is_certain = false, needs_barrier = true;

  void fields(auto& wire) { wire(inode, uid, gid, links_min, mode, is_certain, needs_barrier); }
};

// An OpenAppend.
struct SavedAppend {
  fs::InodeNumber inode{};
  std::uint64_t next = 0, file_end = 0;
  void fields(auto& wire) { wire(inode, next, file_end); }
};

// The kernel's size of a regular file lies within [least, most] bytes (SizeBelief).
struct SavedSize {
  fs::InodeNumber inode{};
  std::uint64_t least = 0, most = 0;
  void fields(auto& wire) { wire(inode, least, most); }
};

// A name in a directory, and the inode that the kernel has under that name (0 if it has none).
struct SavedLink {
  fs::InodeNumber parent{};
  std::string name;
  fs::InodeNumber inode{};
  fs::Dentry dentry() const { return {parent, name}; }
  void fields(auto& wire) { wire(parent, name, inode); }
};

// A name from InodeNames. `is_current`: the name still leads to this inode in the kernel.
// `is_active`: a rename(2) may still use it. `is_last`: it is the inode's last_name().
struct SavedName {
  SavedLink link;
  bool is_current = false, is_active = false, is_last = false;
  void fields(auto& wire) { wire(link, is_current, is_active, is_last); }
};

// An entry of DentryTable. `kept_for` is the time for which it still has to be remembered.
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
