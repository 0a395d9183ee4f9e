// Remembers the names of recently used inodes, so that a message can show a path instead of an
// inode number. It supplements InodeNames, which has no names for inodes that the kernel has
// forgotten, nor for the files of a mount that is alone. A name here may be missing or out of date,
// so nothing but messages may depend on it. Does no I/O.
//
// Memory     A table of 1.5 MB, allocated at the first add(), plus the text of long names. The
//            inode number selects the slot, and a new name displaces the one that was there.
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
  // This is more than the number of files that a mount creates between two write-backs. New files
  // get consecutive inode numbers, so they do not displace each other before they are durable.
  static constexpr std::size_t slots = 1u << 15;

  // Does nothing if the slot holds the name of another file that is open. That file may yet be
  // written, and a message about a lost write would need its name.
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
