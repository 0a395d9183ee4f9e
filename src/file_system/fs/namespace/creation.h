// Operations that make a new inode: mknod, mkdir, symlink and create.
//
// Invariant  The inode, its allocation and its directory entry are one transaction. An inode
//            without a name (O_TMPFILE) goes into the orphan list instead of a directory.
// Threads    The executor's.
// Errors     As the methods of the same names in fs/operations.h.
#pragma once

#include <string>

#include "file_system/fs/calls/access_times.h"
#include "file_system/fs/calls/open_files.h"
#include "file_system/fs/data/file/journal_writer.h"
#include "file_system/fs/namespace/lookup.h"
#include "file_system/fs/space/free_space.h"

namespace plumeria::fs {

struct CreationUses {
  Random& random_;
  cache::BlockCache& cache_;
  clerk::Clerk& clerk_;
  Upcalls& upcalls_;
  Lease& lease_;
  FileTable& files_;
  LostData& lost_data_;
  Allocator& allocator_;
  XattrStore& xattr_store_;
  Directories& directories_;
  InodeLoader& loader_;
  Orphans& orphans_;
  ChangeGate& change_gate_;
  FreeSpace& free_space_;
  RelatedLocks& related_locks_;
  OpenFiles& open_files_;
  InodeAttributes& attributes_;
  NameLookup& lookup_;
  Shares& shares_;
  JournalWriter& journal_;
  AccessTimes& access_times_;
  RunningPrograms& programs_;
};

class Creation : private CreationUses {
 public:
  explicit Creation(CreationUses uses) : CreationUses(uses) {}

  Task<Result<Covered<Attributes>>> mknod(InodeNumber parent, std::string name, std::uint32_t mode,
                                          std::uint32_t rdev, Caller caller);
  Task<Result<Covered<Attributes>>> mkdir(InodeNumber parent, std::string name, std::uint32_t mode,
                                          Caller caller);
  Task<Result<Covered<Attributes>>> symlink(InodeNumber parent, std::string name,
                                            std::string target, Caller caller);
  Task<Result<Operations::CreateReply>> create(InodeNumber parent, std::string name,
                                               std::uint32_t mode, std::uint32_t flags,
                                               Caller caller);

  // Makes the inode of a whiteout in the transaction of a rename: a character device of number 0,
  // which hides a name in a union of file systems. `block` is that of Allocator::pick_inode().
  void make_whiteout(Transaction& transaction, const PinnedAllocGroup& alloc_group,
                     const BlockRef& block, ByteView parent);

 private:
  struct NewInode {
    std::uint32_t mode = 0;
    std::uint32_t rdev = 0;
    std::string target;  // of a symlink
    Caller caller;
    bool has_name = true;
  };
  Task<Result<Covered<Attributes>>> make(InodeNumber parent, std::string name, NewInode kind);
  Result<XattrBlocks> first_xattrs(format::Xattrs inherited, const InodeView& parent,
                                   const NewInode& kind);
  Attributes format_new(Transaction& transaction, const BlockRef& block,
                        const PinnedAllocGroup& alloc_group, const InodeView& parent,
                        const NewInode& kind);
  Status add_name(Transaction& transaction, DirectoryPath& path,
                  const PinnedAllocGroup& alloc_group, const std::string& name,
                  const Attributes& inode);
  void created(InodeNumber inode);
};

}  // namespace plumeria::fs
