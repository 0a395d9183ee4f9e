// The inodes that the kernel has, and the mode, owner, group and link count that it has for each
// (docs/design/kernel.md, "Permissions"). Each reply that names an inode adds a lookup, and FORGET
// takes lookups away. Does no I/O.
//
// The kernel may ignore the attributes of most replies. So a reply with new permissions makes the
// record uncertain, until a thread of the daemon has seen them in the kernel:
//
//   certain ── replied() with other permissions ──► uncertain ── confirm(), will_take() ──► certain
//
// Invariant  An inode is here exactly as long as it has lookups. The root has none of its own, but
//            always has a record of its permissions.
// Memory     32 bytes for an inode to which nothing happens.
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
  // A reply names the file, as in replied(). Returns whether the kernel did not have it before.
  bool add(const fs::Attributes& attributes);
  // Returns whether these were its last lookups.
  bool remove(fs::InodeNumber inode, std::uint64_t count);

  // A reply has these attributes, and the kernel may take or ignore them.
  void replied(const fs::Attributes& attributes);
  // The reply to a SETATTR or LINK has them. The kernel takes them before it unlocks the inode.
  void will_take(const fs::Attributes& attributes);
  // The kernel was seen to have them. Does nothing if a reply has had other permissions since.
  void confirm(const fs::Attributes& attributes);
  // The kernel is going to take one off its link count.
  void will_drop_link(fs::InodeNumber inode);
  // A caller that has the inode locked in the kernel is waiting for its reply. So no other call is
  // between its check of the owner and its request.
  void passed_barrier(fs::InodeNumber inode);

  // Whether the kernel may have another mode, owner or group for this file.
  bool may_have_other_permissions(const fs::Attributes& attributes) const;
  // Whether it has the recorded ones only once the reply of the last will_take() has been taken.
  bool depends_on_reply(fs::InodeNumber inode) const;
  // Whether it may count fewer links. It would then take the file for removed too early.
  bool may_have_fewer_links(const fs::Attributes& attributes) const;
  // The permissions of the last reply. The mode is 0 if they are not known.
  fs::Permissions permissions(fs::InodeNumber inode) const;
  // The owner, group and special mode bits against which the kernel has checked a request that
  // arrives now, and whose caller has the inode locked. Nothing if they have changed since the last
  // barrier, because the check may have come before the change.
  std::optional<fs::Permissions> checked_against(fs::InodeNumber inode) const;

  // Like checked_against(), but only a change of the owner makes it unknown.
  std::optional<std::uint32_t> checked_owner(fs::InodeNumber inode) const;

  bool contains(fs::InodeNumber inode) const { return inodes_.contains(inode); }
  bool is_directory(fs::InodeNumber inode) const;
  std::uint64_t generation(fs::InodeNumber inode) const;  // 0: the inode is not known
  // Whether the kernel has not forgotten an earlier file of this number. Some lookups then belong
  // to that one, so the count does not show that the kernel has the present file.
  bool is_reused(fs::InodeNumber inode) const;
  std::vector<fs::InodeNumber> all() const;
  // Packs idle entries. To be called now and then.
  void pack() { inodes_.pack(); }

  // For a take-over. Daemons before 1.2 save no permissions, which are then uncertain.
  void save(std::vector<SavedInode>& inodes, std::vector<SavedPermissions>& permissions) const;
  void restore(const SavedInode& saved);
  void restore(const SavedPermissions& saved);

 private:
  struct Record {
    std::uint32_t uid = 0, gid = 0, links_min = 0;
    std::uint16_t mode = 0;
    bool is_certain : 1 = true;
    bool needs_barrier : 1 = false;
    bool has_new_owner : 1 = false;  // since the last barrier
    bool is_reused : 1 = false;
    bool depends_on_reply : 1 = false;

    fs::Permissions permissions() const { return {mode, uid, gid}; }
    void set(fs::Permissions permissions);
  };
  struct Known {
    std::uint64_t count = 0, generation = 0;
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

  // Null if the kernel does not have the inode, or has another generation than the one given.
  const Record* find(fs::InodeNumber inode, std::optional<std::uint64_t> generation = {}) const;
  Record* edit(fs::InodeNumber inode, std::optional<std::uint64_t> generation = {});

  PackedMap<fs::InodeNumber, Known, Packed> inodes_;
  Record root_;
};

}  // namespace plumeria::fuse
