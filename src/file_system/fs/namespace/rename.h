// rename(2). It peeks at both names to learn which inodes are involved, pins all their locks in
// order, looks again, and makes the whole change in one transaction. If a name has changed since
// the peek, it starts over. Other mounts then follow the directories that it has moved.
//
// Invariant  A directory moves to another parent only under the store-wide rename lock, so
//            concurrent renames cannot form a cycle.
// Threads    The executor's.
// Errors     As Operations::rename().
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "file_system/fs/data/file/journal_writer.h"
#include "file_system/fs/namespace/creation.h"
#include "file_system/fs/namespace/directory_renames.h"
#include "file_system/fs/namespace/links.h"
#include "file_system/fs/namespace/quota_walk.h"

namespace plumeria::fs {

struct RenameUses {
  cache::BlockCache& cache_;
  clerk::Clerk& clerk_;
  Upcalls& upcalls_;
  Lease& lease_;
  const FileTable& files_;
  Inodes& inodes_;
  LostData& lost_data_;
  Allocator& allocator_;
  Directories& directories_;
  InodeLoader& loader_;
  Orphans& orphans_;
  ChangeGate& change_gate_;
  Committer& committer_;
  FreeSpace& free_space_;
  RelatedLocks& related_locks_;
  DirectoryRenames& directory_renames_;
  Creation& creation_;
  Links& links_;
  Shares& shares_;
  QuotaWalk& walk_;
  JournalWriter& journal_;
};

class Rename : private RenameUses {
 public:
  explicit Rename(RenameUses uses) : RenameUses(uses) {}

  Task<Status> rename(InodeNumber parent, std::string name, InodeNumber new_parent,
                      std::string new_name, std::uint32_t flags, Caller caller);

 private:
  struct RenameRequest {
    InodeNumber parent, new_parent;
    std::string name, new_name;
    std::uint32_t flags = 0;
    Caller caller;
    bool has(std::uint32_t flag) const { return (flags & flag) != 0; }
  };
  struct RenamePeek;
  struct Move;
  // For what gets the new name, and for what gets the old one: a whiteout, or an exchanged inode.
  struct Demands {
    QuotaDemand of_new_name, of_old_name;
    QuotaDemand of_directory;  // for the blocks that the new name takes
    bool lacks_inode = false;  // for the whiteout; see Allocator::pick_inode()
  };
  Task<Result<std::vector<InodeNumber>>> change_names(const RenameRequest& request);
  Task<Result<RenamePeek>> peek_rename(const RenameRequest& request);
  Task<Result<std::optional<FoundName>>> peek_name(InodeNumber parent, const std::string& name);
  Task<Result<bool>> is_below(InodeNumber directory, InodeNumber ancestor);
  Task<Result<bool>> try_rename(const RenameRequest& request, const RenamePeek& peek,
                                wal::Reservation& reservation, Demands& demands);
  Task<Result<bool>> pin_names(const RenameRequest& request, const RenamePeek& peek, Move& move);
  Task<Status> prepare_inodes(const RenameRequest& request, Move& move);
  Task<Result<format::QuotaTag>> tag_after_move(BlockRef moved, BlockRef from, BlockRef to);
  static bool cover_charges(const RenameRequest& request, Move& move, Demands& demands);
  Task<Status> pin_shares(Move& move);
  Status move_names(Transaction& transaction, const RenameRequest& request, Move& move);
  void edit_inodes(Transaction& transaction, const RenameRequest& request, const Move& move,
                   std::int64_t now);
};

}  // namespace plumeria::fs
