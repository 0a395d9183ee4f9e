// Repeats those of Linux's permission checks that the kernel makes without a request.
//
// The kernel refreshes an inode before it checks permission bits. But it decides whether a caller
// owns a file by what it has cached, which another mount may have changed. So the file system
// repeats such a check under the inode's lock, unless Caller::checked shows that the kernel had
// the true values (docs/design/kernel.md, "Permissions").
//
// Locks      The lock of each inode that is passed in must be held.
// Threads    The executor's.
// Ownership  Borrows the upcalls and the caller.
// Errors     The error that Linux would give. Errc::stale if too little is known about the caller;
//            the kernel must then get the true values, and check again.
#pragma once

#include <cstdint>
#include <optional>

#include "file_system/fs/upcalls.h"
#include "file_system/fs/xattr/permissions.h"

namespace plumeria::fs {

class OwnerChecks {
 public:
  OwnerChecks(const Upcalls& upcalls, const Caller& caller, const InodeView& file)
      : upcalls_(upcalls), caller_(caller), file_{file.mode(), file.uid(), file.gid()} {}

  // As may_setattr() and setattr_prepare() in Linux's fs/attr.c. It may take the set-group-id bit
  // out of `changes`. The arguments outlive the task, and `block` is the file's inode.
  Task<Status> check_setattr(XattrStore& store, BlockRef block, Changes& changes);
  // As may_linkat() in fs/namei.c.
  Task<Status> check_link(XattrStore& store, BlockRef block);
  // As check_sticky() in fs/namei.c, for removing the file from a sticky directory of that owner.
  Status check_sticky(std::uint32_t directory_owner);
  // As set_posix_acl() in fs/posix_acl.c, and xattr_permission() in fs/xattr.c.
  Status check_xattr_change(std::string_view name);
  // Whether the caller may give a file of this group the set-group-id bit.
  Result<bool> may_set_gid(std::uint32_t gid);

  // Whether the kernel has checked the caller against the file's true owner, or its true group.
  bool knew_owner() const { return caller_.checked && caller_.checked->uid == file_.uid; }
  bool knew_group() const { return caller_.checked && caller_.checked->gid == file_.gid; }

 private:
  const Credentials& credentials();
  bool is_owner_or(bool Credentials::* privilege);
  bool is_member_or(std::uint32_t gid, bool Credentials::* privilege);
  Task<Result<bool>> may_write(XattrStore& store, BlockRef block, bool and_read);
  Errc refusal(Errc code);

  const Upcalls& upcalls_;
  const Caller& caller_;
  const Permissions file_;
  std::optional<Credentials> credentials_;  // They are slow to get, and seldom needed.
};

}  // namespace plumeria::fs
