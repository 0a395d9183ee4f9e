// Operations on extended attributes, including POSIX access control lists (ACLs). The public
// methods implement those of the same names in fs/operations.h, which explains their arguments.
//
// Invariant  An inode's access ACL and its permission bits change in the same transaction.
// Threads    The executor's.
// Errors     As the methods of the same names in fs/operations.h.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "file_system/fs/data/file/data_holds.h"
#include "file_system/fs/data/file/journal_writer.h"
#include "file_system/fs/space/free_space.h"
#include "file_system/fs/space/shares.h"

namespace plumeria::fs {

struct ExtendedAttributesUses {
  cache::BlockCache& cache_;
  clerk::Clerk& clerk_;
  Upcalls& upcalls_;
  Lease& lease_;
  FileTable& files_;
  LostData& lost_data_;
  DataHolds& holds_;
  Allocator& allocator_;
  XattrStore& xattr_store_;
  InodeLoader& loader_;
  ChangeGate& change_gate_;
  Committer& committer_;
  FreeSpace& free_space_;
  Shares& shares_;
  JournalWriter& journal_;
};

class ExtendedAttributes : private ExtendedAttributesUses {
 public:
  explicit ExtendedAttributes(ExtendedAttributesUses uses) : ExtendedAttributesUses(uses) {}

  Task<Result<Covered<std::optional<Bytes>>>> getxattr(InodeNumber inode, std::string name);
  // For a request that a write(2) waits for, and that may therefore block a revoke. It treats
  // revokes and `access` as Operations::read() does.
  Task<Result<std::optional<Bytes>>> getxattr_unless_revoked(InodeNumber inode, std::string name,
                                                             Access access);
  Task<Result<std::vector<std::string>>> listxattr(InodeNumber inode);
  Task<Status> setxattr(InodeNumber inode, std::string name, Bytes value, std::uint32_t flags,
                        bool kill_sgid, Caller caller);
  Task<Status> removexattr(InodeNumber inode, std::string name, Caller caller);
  // Makes a call of CallKind::xattr again. The entry outlives the task.
  Task<Status> redo(const JournalEntry& entry);

 private:
  Task<Result<std::optional<Bytes>>> find_xattr(InodeNumber inode, std::string name);
  // An edit may change the attribute `name` and the mode. If it fails, nothing is changed.
  using XattrEdit =
      std::function<Status(format::Xattrs&, std::uint32_t& mode, const InodeView& file)>;
  Task<Status> change_xattrs(InodeNumber inode, std::string name, XattrEdit edit,
                             std::uint64_t request);
  // Returns 0 if the change is made. If it needs more new blocks than `blocks_reserved`, or than
  // `demand` has quota for, it changes nothing and returns how many it needs. `request` is
  // Caller::request.
  Task<Result<std::uint32_t>> try_change_xattrs(InodeNumber inode, std::string name,
                                                const XattrEdit* edit,
                                                std::uint32_t blocks_reserved,
                                                std::uint64_t request, QuotaDemand& demand);
};

}  // namespace plumeria::fs
