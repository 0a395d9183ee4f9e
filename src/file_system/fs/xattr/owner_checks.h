// Repeats the permission checks of Linux that depend on who owns a file: those of chmod, chown,
// utimensat and link, of the sticky bit, and of changes to access control lists.
//
// The kernel refreshes an inode before it checks permission bits, but not before it checks whether
// the caller is the owner. So it may decide by an owner that another mount has changed:
//
//     mount A                                 mount B
//     its kernel caches the owner alice
//                                             root gives the file to bob
//     alice calls fchmod
//     the kernel allows it, and sends SETATTR
//
// Therefore the file system checks again, under the inode's lock, with the true owner and group. It
// skips a check if Caller::checked shows that the kernel had the true values
// (docs/design/kernel.md, "Checks of the owner"). One OwnerChecks object serves one call on one
// file.
//
// Locks      The caller holds the lock of each inode that it passes in.
// Threads    The executor's.
// Ownership  Borrows the upcalls and the Caller.
// Errors     The error that Linux would give. Errc::stale if the decision depends on groups or
//            capabilities of a caller that cannot be identified. The kernel then has to get the
//            true attributes, and make the check again itself.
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

  // Checks a change of mode, owner, group or times, as may_setattr() and setattr_prepare() in
  // Linux's fs/attr.c do. Like those, it removes the set-group-id bit from `changes` if the caller
  // may not set it. `block` is the file's inode. `store` and `changes` must outlive the task.
  Task<Status> check_setattr(XattrStore& store, BlockRef block, Changes& changes);
  // Checks that the caller may make a hard link to the file, as may_linkat() in fs/namei.c does.
  Task<Status> check_link(XattrStore& store, BlockRef block);
  // Checks that the caller may remove the file from a sticky directory that belongs to
  // `directory_owner`, as check_sticky() in fs/namei.c does.
  Status check_sticky(std::uint32_t directory_owner);
  // Checks that the caller may set or remove the extended attribute `name`, if only the owner may
  // do that. It follows set_posix_acl() in fs/posix_acl.c, and xattr_permission() in fs/xattr.c.
  Status check_xattr_change(std::string_view name);
  // Whether the caller may set the set-group-id bit of a file whose group is `gid`.
  Result<bool> may_set_gid(std::uint32_t gid);

  // Whether the kernel is known to have had the file's true owner, or its true group, when it
  // checked the caller.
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
  // Fetched at their first use, because that is slow and most checks do not need them.
  std::optional<Credentials> credentials_;
};

}  // namespace plumeria::fs
