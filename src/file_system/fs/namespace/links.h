// Operations that add or remove a link of an existing inode: link, unlink and rmdir.
//
// Invariant  The transaction that removes an inode's last link puts it into the orphan list, from
//            where it is reclaimed when no mount holds it any more.
// Threads    The executor's.
// Errors     As the methods of the same names in fs/operations.h.
#pragma once

#include <string>

#include "file_system/fs/data/file/journal_writer.h"
#include "file_system/fs/namespace/lookup.h"
#include "file_system/fs/space/free_space.h"
#include "file_system/fs/xattr/owner_checks.h"

namespace plumeria::fs {

struct LinksUses {
  cache::BlockCache& cache_;
  clerk::Clerk& clerk_;
  Upcalls& upcalls_;
  Lease& lease_;
  FileTable& files_;
  LostData& lost_data_;
  Allocator& allocator_;
  Directories& directories_;
  LookAhead& look_ahead_;
  InodeLoader& loader_;
  Orphans& orphans_;
  ChangeGate& change_gate_;
  Committer& committer_;
  FreeSpace& free_space_;
  RelatedLocks& related_locks_;
  NameLookup& lookup_;
  Shares& shares_;
  XattrStore& xattr_store_;
  JournalWriter& journal_;
};

class Links : private LinksUses {
 public:
  explicit Links(LinksUses uses) : LinksUses(uses) {}

  Task<Result<Covered<Attributes>>> link(InodeNumber inode, InodeNumber parent, std::string name,
                                         Caller caller);
  Task<Status> unlink(InodeNumber parent, std::string name, Caller caller);
  Task<Status> rmdir(InodeNumber parent, std::string name, Caller caller);

  // Errc::not_permitted if the directory's sticky bit forbids the caller to remove the child.
  Status check_sticky(const BlockRef& directory, std::string_view name, const BlockRef& child,
                      const Caller& caller) const;

  // Removing a link takes two steps, which rename uses too: drop_link() in the transaction, and
  // after_link_drop() after its commit. Requires: the orphan list has a free entry.
  void drop_link(Transaction& transaction, const EditableInode& child, std::int64_t now);
  void after_link_drop(Dentry name, const BlockRef& child);

 private:
  Task<Result<Covered<Attributes>>> try_link(InodeNumber inode, InodeNumber parent,
                                             const std::string& name, const Caller& caller,
                                             QuotaDemand& demand);
  Task<Status> remove(InodeNumber parent, std::string name, bool directory, Caller caller);
};

}  // namespace plumeria::fs
