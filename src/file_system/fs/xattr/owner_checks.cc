#include "file_system/fs/xattr/owner_checks.h"

#include <sys/stat.h>

#include <algorithm>

#include "file_system/fs/xattr/acl.h"

namespace plumeria::fs {

const Credentials& OwnerChecks::credentials() {
  if (caller_.is_redo) credentials_ = Credentials::of_root();
  if (!credentials_) credentials_ = upcalls_.credentials_of(caller_, file_);
  return *credentials_;
}

bool OwnerChecks::is_owner_or(bool Credentials::* privilege) {
  return caller_.uid == file_.uid || credentials().*privilege;
}

bool OwnerChecks::is_member_or(std::uint32_t gid, bool Credentials::* privilege) {
  return caller_.gid == gid || credentials().*privilege ||
         std::ranges::count(credentials().groups, gid) > 0;
}

// Whether the caller may write the file, and with `and_read` also read it. Returns false if the
// caller's groups are not all known, because being in a group can also take a permission away.
Task<Result<bool>> OwnerChecks::may_write(XattrStore& store, BlockRef block, bool and_read) {
  if (credentials().overrides_mode) co_return true;
  if (!credentials().is_complete) co_return false;
  Caller caller = caller_;
  caller.groups = credentials().groups;
  co_return co_await is_granted(store, block, caller, and_read, /*write=*/true);
}

Errc OwnerChecks::refusal(Errc code) { return credentials().is_complete ? code : Errc::stale; }

Task<Status> OwnerChecks::check_setattr(XattrStore& store, BlockRef block, Changes& changes) {
  // A truncation sets the times as a side effect, for which it needs no permission.
  const bool sets_times =
      !changes.size && (changes.atime || changes.mtime || changes.atime_now || changes.mtime_now);
  const bool only_touches = sets_times && changes.atime_now && changes.mtime_now && !changes.mode;
  if (!knew_owner()) {
    // If the caller is the former owner, that explains why the kernel has allowed the call. It then
    // fails with EPERM even if the caller cannot be identified.
    const bool was_owner = caller_.checked && caller_.checked->uid == caller_.uid;
    if (only_touches && !is_owner_or(&Credentials::acts_as_owner)) {
      CO_TRY(const bool may, co_await may_write(store, block, /*and_read=*/false));
      if (!may) co_return fail(refusal(Errc::access));
    } else if (((changes.mode || sets_times) && !is_owner_or(&Credentials::acts_as_owner)) ||
               ((changes.uid || changes.gid) && !is_owner_or(&Credentials::changes_owners))) {
      co_return fail(was_owner ? Errc::not_permitted : refusal(Errc::not_permitted));
    }
  }
  if (knew_group()) co_return Status();
  const std::uint32_t gid = changes.gid.value_or(file_.gid);
  if (gid != file_.gid && !is_member_or(gid, &Credentials::changes_owners)) {
    co_return fail(refusal(Errc::not_permitted));
  }
  if ((changes.mode.value_or(0) & S_ISGID) != 0) {
    CO_TRY(const bool may, may_set_gid(gid));
    if (!may) *changes.mode &= ~std::uint32_t{S_ISGID};
  }
  co_return Status();
}

Task<Status> OwnerChecks::check_link(XattrStore& store, BlockRef block) {
  if (caller_.checked == file_ || is_owner_or(&Credentials::links_any_file)) co_return Status();
  if (S_ISREG(file_.mode) && !file_.raises_privileges()) {
    CO_TRY(const bool may, co_await may_write(store, block, /*and_read=*/true));
    if (may) co_return Status();
  }
  co_return fail(refusal(Errc::not_permitted));
}

Status OwnerChecks::check_sticky(std::uint32_t directory_owner) {
  if (caller_.uid == directory_owner || is_owner_or(&Credentials::acts_as_owner)) return {};
  return fail(refusal(Errc::not_permitted));
}

Status OwnerChecks::check_xattr_change(std::string_view name) {
  const auto is_for_owner = [name](std::uint32_t mode) {
    return name == access_acl_name || name == default_acl_name ||
           (name.starts_with("user.") && S_ISDIR(mode) && (mode & S_ISVTX) != 0);
  };
  if (!is_for_owner(file_.mode) || (knew_owner() && is_for_owner(caller_.checked->mode)) ||
      is_owner_or(&Credentials::acts_as_owner)) {
    return {};
  }
  return fail(refusal(Errc::not_permitted));
}

Result<bool> OwnerChecks::may_set_gid(std::uint32_t gid) {
  if (is_member_or(gid, &Credentials::keeps_set_id)) return true;
  if (!credentials().is_complete) return fail(Errc::stale);
  return false;
}

}  // namespace plumeria::fs
