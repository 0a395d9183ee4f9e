// The names of recently used inodes that InodeNames lacks: files of a mount that is alone, and
// inodes that the kernel has forgotten. They serve only messages, so a name may be missing or out
// of date. Does no I/O.
//
// Memory     A fixed table of 1.5 MB from the first name on, and the text of long names. A name
//            displaces that of any inode with the same slot.
#pragma once

#include <cstddef>
#include <vector>

#include "file_system/fs/operations.h"
#include "node/fuse/cache/policy/inode_names.h"
#include "node/fuse/cache/policy/open_handles.h"
#include "runtime/base/number.h"

namespace plumeria::fuse {

class RecentNames {
 public:
  // More than a mount creates between two write-backs. It gets consecutive numbers for them.
  static constexpr std::size_t slots = 1u << 15;

  // The name of an open file is not displaced, because that file may yet be written.
  void add(fs::InodeNumber inode, fs::Dentry dentry, const OpenHandles& handles) {
    if (slots_.empty()) slots_.resize(slots);
    Slot& slot = slots_[raw(inode) % slots];
    if (slot.inode != inode && handles.is_open(slot.inode)) return;
    slot.inode = inode;
    slot.name.parent = dentry.parent;
    slot.name.text = dentry.name;
  }
  // Null if there is none. Valid until the next add().
  const Name* find(fs::InodeNumber inode) const {
    if (slots_.empty() || inode == no_inode) return nullptr;
    const Slot& slot = slots_[raw(inode) % slots];
    return slot.inode == inode ? &slot.name : nullptr;
  }

 private:
  struct Slot {
    fs::InodeNumber inode{};
    Name name;
  };
  std::vector<Slot> slots_;
};

}  // namespace plumeria::fuse
