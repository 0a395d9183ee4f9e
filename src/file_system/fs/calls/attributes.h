// Operations on an inode's own fields: getattr, setattr (including truncation), and readlink. The
// methods that implement those of the same names in fs/operations.h are explained there.
//
// Threads    The executor's.
// Errors     As the methods of the same names in fs/operations.h.
#pragma once

#include <optional>
#include <string>

#include "file_system/fs/data/blocks/extents.h"
#include "file_system/fs/data/commit/committer.h"
#include "file_system/fs/data/file/data_holds.h"
#include "file_system/fs/data/file/journal_writer.h"
#include "file_system/fs/data/file/running_programs.h"
#include "file_system/fs/data/sharing/related_locks.h"
#include "file_system/fs/space/free_space.h"
#include "file_system/fs/space/shares.h"

namespace plumeria::fs {

struct InodeAttributesUses {
  wal::Log& log_;
  cache::BlockCache& cache_;
  clerk::Clerk& clerk_;
  Upcalls& upcalls_;
  Lease& lease_;
  DirtyBudget& budget_;
  FileTable& files_;
  Inodes& inodes_;
  LostData& lost_data_;
  DataHolds& holds_;
  XattrStore& xattr_store_;
  InodeLoader& loader_;
  Extents& extents_;
  ChangeGate& change_gate_;
  Committer& committer_;
  FreeSpace& free_space_;
  Shares& shares_;
  RelatedLocks& related_locks_;
  JournalWriter& journal_;
  RunningPrograms& programs_;
};

class InodeAttributes : private InodeAttributesUses {
 public:
  explicit InodeAttributes(InodeAttributesUses uses) : InodeAttributesUses(uses) {}

  Task<Result<Covered<Attributes>>> getattr(InodeNumber inode);
  Task<Result<Covered<Attributes>>> getattr_under_revoke(InodeNumber inode);
  Task<Result<Covered<Attributes>>> getattr_unless_revoked(InodeNumber inode, Mode mode);
  // Sets `*has_new_owners` to true if the call changes the owner, group or sticky bit of a
  // directory. The caller then has to announce that to the other mounts.
  Task<Result<Covered<Attributes>>> setattr(InodeNumber inode, Changes changes, Caller caller,
                                            Access access, Growth* growth = nullptr,
                                            bool* has_new_owners = nullptr);
  Task<Result<std::string>> readlink(InodeNumber inode);
  // See FileSystem::anticipate_size().
  std::optional<Attributes> anticipate_size(InodeNumber inode, std::uint64_t size,
                                            std::uint64_t request, Growth& growth);
  void end_anticipated_size(InodeNumber inode);

  // Sets the size after kill_privileges(). `unprivileged` is null for a caller that may keep set-id
  // bits. Requires: the inode is held exclusively, and the caller has reserved quota for any
  // growth.
  Task<Status> truncate(InodeNumber inode, BlockRef block, std::uint64_t size,
                        const Caller* unprivileged, std::uint64_t request);
  // Durably removes what a file loses when its data change: always its capabilities, and its set-id
  // bits unless `by` is null. Requires: the inode is held exclusively.
  Task<Status> kill_privileges(InodeNumber inode, BlockRef block, const Unprivileged* by,
                               std::uint64_t request);

 private:
  Task<void> make_sure_of_space(InodeNumber inode);
  Task<Result<Covered<Attributes>>> attributes(InodeNumber inode);  // Requires: its lock is held.
  Task<Result<Covered<Attributes>>> try_setattr(InodeNumber inode, Changes changes,
                                                const Caller& caller, Access access,
                                                QuotaDemand& demand, Growth* growth,
                                                bool* has_new_owners);
  void announce_size(InodeNumber inode, std::uint64_t before, std::uint64_t size);
  Task<Status> set_attributes(InodeNumber inode, const Changes& changes,
                              wal::Reservation& reservation, std::uint64_t request);
};

}  // namespace plumeria::fs
