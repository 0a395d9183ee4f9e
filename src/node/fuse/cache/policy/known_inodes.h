// Records which inodes the kernel has, and which permissions (mode, owner and group) and link count
// it has for each (docs/design/kernel.md, "Permissions"). Does no I/O.
//
// FUSE counts references to an inode as *lookups*. Each reply that gives the kernel the inode adds
// one, and FORGET takes some away.
//
// The kernel checks callers against its cached permissions, but may ignore the attributes in a
// reply. After a reply with new permissions, the daemon therefore does not know which ones the
// kernel has. The record is then *uncertain*, until a reload has shown the kernel's values, or
// until a reply is sent that the kernel never ignores:
//
//   certain ── replied() with other permissions ──► uncertain ── confirm(), will_take() ──► certain
//
// Invariant  An inode is known exactly as long as it has lookups. The store's root needs none, and
//            always has a record of its permissions.
// Memory     32 bytes for an idle inode, once it has been packed.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "file_system/fs/operations.h"
#include "node/fuse/cache/policy/saved_records.h"
#include "runtime/base/containers/packed_map.h"

namespace plumeria::fuse {

class KnownInodes {
 public:
  // Adds one lookup for a reply that gives the kernel this file, and records the attributes as
  // replied() does. Returns true if the kernel did not have the file before.
  bool add(const fs::Attributes& attributes);
  // Takes `count` lookups away. Returns true if they were the last, so that the inode is forgotten.
  bool remove(fs::InodeNumber inode, std::uint64_t count);

  // Records a reply with these attributes, which the kernel may either take or ignore.
  void replied(const fs::Attributes& attributes);
  // Records a reply to SETATTR or LINK. The kernel never ignores its attributes, and takes them
  // before it unlocks the inode. So the record becomes certain, and this counts as a barrier.
  void will_take(const fs::Attributes& attributes);
  // Makes the record certain, because the kernel was seen to have these attributes. The call does
  // nothing if a reply with other permissions has been recorded since.
  void confirm(const fs::Attributes& attributes);
  // Records that the kernel is going to decrement its link count, as it does after an UNLINK.
  void will_drop_link(fs::InodeNumber inode);
  // Records a barrier: a caller that has the inode locked in the kernel is waiting for its reply.
  // Calls such as chmod(2) hold that lock from their check of the owner until their reply. So no
  // other call that was checked against earlier permissions can still send its request. A barrier
  // counts only if the record is certain.
  void passed_barrier(fs::InodeNumber inode);

  // Whether the kernel may have another mode, owner or group for this file than `attributes` has.
  bool may_have_other_permissions(const fs::Attributes& attributes) const;
  // Whether the last will_take() has brought new permissions, and no confirm() has followed. The
  // kernel then has the recorded permissions only after the caller has taken that reply.
  bool depends_on_reply(fs::InodeNumber inode) const;
  // Whether the kernel may count fewer links than `attributes` has. If so, an UNLINK could bring
  // its count to zero, and it would treat a file as removed that still has a name.
  bool may_have_fewer_links(const fs::Attributes& attributes) const;
  // The permissions in the last reply about the inode. The mode is 0 if they are not known.
  fs::Permissions permissions(fs::InodeNumber inode) const;
  // The generation, the permissions and the least link count, unless the record is uncertain.
  std::optional<fs::Attributes> certain_attributes(fs::InodeNumber inode) const;
  // For a request that arrives now, and whose caller has the inode locked: the permissions against
  // which the kernel has checked that caller. Only the owner, the group, the sticky bit and the
  // set-id bits are reliable. Returns nothing if one of those has changed since the last barrier,
  // because the kernel may have made its check before the change.
  std::optional<fs::Permissions> checked_against(fs::InodeNumber inode) const;

  // The owner against which the kernel has checked such a request. Returns nothing if the owner has
  // changed since the last barrier.
  std::optional<std::uint32_t> checked_owner(fs::InodeNumber inode) const;

  bool contains(fs::InodeNumber inode) const { return inodes_.contains(inode); }
  bool is_directory(fs::InodeNumber inode) const;
  std::uint64_t generation(fs::InodeNumber inode) const;  // 0: the inode is not known
  // Whether the inode number was given to a new file before the kernel had forgotten the former
  // one. FORGET names no generation, so the lookups of both files are counted together. The count
  // then does not prove that the kernel has the present file.
  bool is_reused(fs::InodeNumber inode) const;
  std::vector<fs::InodeNumber> all() const;
  // Moves idle entries into the compact form of PackedMap. To be called now and then.
  void pack() { inodes_.pack(); }

  // For a take-over. Each SavedInode must be restored before its SavedPermissions.
  void save(std::vector<SavedInode>& inodes, std::vector<SavedPermissions>& permissions) const;
  void restore(const SavedInode& saved);
  void restore(const SavedPermissions& saved);

 private:
  struct Record {
    // `links_min` is the lowest link count that the kernel may have.
    std::uint32_t uid = 0, gid = 0, links_min = 0;
    std::uint16_t mode = 0;
    bool is_certain : 1 = true;
    bool needs_barrier : 1 = false;  // checked_against() returns nothing until the next barrier.
    bool has_new_owner : 1 = false;  // checked_owner() returns nothing until the next barrier.
    bool is_reused : 1 = false;
    bool depends_on_reply : 1 = false;

    fs::Permissions permissions() const { return {mode, uid, gid}; }
    void set(fs::Permissions permissions);
  };
  struct Known {
    std::uint64_t count = 0, generation = 0;  // `count` is the number of lookups.
    Record record;
  };
  struct Packed {
    fs::InodeNumber inode{};
    std::uint32_t count = 0, generation = 0;
    Record record;

    static std::optional<Packed> of(fs::InodeNumber inode, const Known& known);
    fs::InodeNumber key() const { return inode; }
    Known value() const { return {count, generation, record}; }
  };
  static_assert(sizeof(Packed) == 32);

  // Both return null if the kernel does not have the inode, or if `generation` is given and
  // differs.
  const Record* find(fs::InodeNumber inode, std::optional<std::uint64_t> generation = {}) const;
  Record* edit(fs::InodeNumber inode, std::optional<std::uint64_t> generation = {});

  PackedMap<fs::InodeNumber, Known, Packed> inodes_;
  Record root_;
};

}  // namespace plumeria::fuse
