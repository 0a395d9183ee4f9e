#include "file_system/fs/calls/xattrs.h"

#include <sys/stat.h>
#include <sys/xattr.h>

#include "file_system/fs/xattr/acl.h"
#include "file_system/fs/xattr/owner_checks.h"

namespace plumeria::fs {
namespace {

using format::Xattrs;

// What FUSE can fetch of an access control list, a page: fuse_get_acl() in fs/fuse/acl.c of Linux.
constexpr std::size_t acl_bytes_max = 4096;

bool is_acl_name(const std::string& name) {
  return name == access_acl_name || name == default_acl_name;
}

// As Linux's own file systems: namespaces that they do not know are not supported.
Status check_xattr_name(const std::string& name) {
  if (name.size() > name_max) return fail(Errc::range);
  if (is_acl_name(name)) return {};
  for (const std::string_view space : {"user.", "trusted.", "security."}) {
    if (!name.starts_with(space)) continue;
    if (name.size() == space.size() || name.contains('\0')) {
      return fail(Errc::invalid);
    }
    return {};
  }
  return fail(Errc::not_supported);
}

// An access list, split into its permission bits and the value to store. There is no value if the
// bits say it all.
struct AccessList {
  std::uint32_t permissions = 0;
  std::optional<Bytes> value;
};
Result<AccessList> as_access_list(ByteView value) {
  TRY(const Acl acl, decode_acl(value));
  AccessList list;
  list.permissions = mode_of(acl);
  if (!is_minimal(acl)) list.value = to_bytes(value);
  return list;
}

}  // namespace

Task<Result<Covered<std::optional<Bytes>>>> ExtendedAttributes::getxattr(InodeNumber inode,
                                                                         std::string name) {
  CO_TRY_STATUS(check_xattr_name(name));
  CO_TRY_STATUS(lost_data_.check_lost_if_same_file(inode));
  CO_TRY(Pin pin, co_await clerk_.acquire(inode_lock(inode), Mode::shared));
  Covered<std::optional<Bytes>> reply;
  CO_TRY(reply.value, co_await find_xattr(inode, std::move(name)));
  reply.pins.push_back(std::move(pin));
  co_return reply;
}

Task<Result<std::optional<Bytes>>> ExtendedAttributes::getxattr_unless_revoked(InodeNumber inode,
                                                                               std::string name,
                                                                               Access access) {
  CO_TRY_STATUS(check_xattr_name(name));
  CO_TRY_STATUS(lost_data_.check_lost_if_same_file(inode));
  CO_TRY(const DataHolds::Hold hold, co_await holds_.hold_data(inode, Mode::shared, access));
  co_return co_await find_xattr(inode, std::move(name));
}

// Requires: the inode's lock is held.
Task<Result<std::optional<Bytes>>> ExtendedAttributes::find_xattr(InodeNumber inode,
                                                                  std::string name) {
  CO_TRY(const BlockRef block, co_await loader_.load_named(inode));
  if (InodeView(block.bytes()).xattr_block() == 0) co_return std::nullopt;
  co_return co_await xattr_store_.load_xattr(block, std::move(name));
}

Task<Result<std::vector<std::string>>> ExtendedAttributes::listxattr(InodeNumber inode) {
  CO_TRY_STATUS(lost_data_.check_lost_if_same_file(inode));
  CO_TRY(const Pin pin, co_await clerk_.acquire(inode_lock(inode), Mode::shared));
  CO_TRY(const BlockRef block, co_await loader_.load_named(inode));
  CO_TRY(const XattrBlocks all, co_await xattr_store_.load_xattrs(block));
  std::vector<std::string> names;
  for (const auto& [name, value] : all.xattrs) {
    if (name != format::target_end_name) names.push_back(name);
  }
  co_return names;
}

// Space and quota must be waited for without a lock, but how much is needed is known only under
// the lock. Hence the retry.
Task<Status> ExtendedAttributes::change_xattrs(InodeNumber inode, std::string name, XattrEdit edit,
                                               std::uint64_t request) {
  CO_TRY_STATUS(lost_data_.check_lost_if_same_file(inode));
  QuotaDemand demand = shares_.demand();
  for (std::uint32_t blocks = 0;;) {
    CO_TRY_STATUS(co_await shares_.obtain(demand));
    CO_TRY(const std::uint32_t needed,
           co_await try_change_xattrs(inode, name, &edit, blocks, request, demand));
    if (needed == 0) co_return Status();
    if (needed <= blocks) continue;
    blocks = needed;
    CO_TRY_STATUS(co_await free_space_.wait_for_space(blocks * format::block_size));
  }
}

Task<Result<std::uint32_t>> ExtendedAttributes::try_change_xattrs(
    InodeNumber inode, std::string name, const XattrEdit* edit, std::uint32_t blocks_reserved,
    std::uint64_t request, QuotaDemand& demand) {
  CO_TRY(ChangeGate::Change reservation, co_await change_gate_.begin_change());
  CO_TRY(const Pin pin, co_await clerk_.acquire(inode_lock(inode), Mode::exclusive));
  CO_TRY_STATUS(lost_data_.check_lost_if_same_file(inode));
  CO_TRY(const BlockRef block, co_await loader_.load_named(inode));
  CO_TRY(XattrBlocks all, co_await xattr_store_.load_xattrs(block));
  std::uint32_t mode = InodeView(block.bytes()).mode();
  CO_TRY_STATUS((*edit)(all.xattrs, mode, InodeView(block.bytes())));
  if (!XattrStore::may_have(all.xattrs)) co_return fail(Errc::no_space);
  const Needs needs{.directory_blocks = all.blocks_missing()};
  const InodeView view(block.bytes());
  if (needs.directory_blocks > blocks_reserved ||
      !demand.cover_blocks(view, needs.directory_blocks)) {
    co_return needs.directory_blocks;
  }
  CO_TRY_STATUS(co_await free_space_.take_space_for_copy(block, FreeSpace::Purpose::change));
  CO_TRY(const EditableInode editable, co_await committer_.make_editable(block));
  CO_TRY_STATUS(co_await xattr_store_.reserve_log_to_save(&all, &reservation));
  std::optional<PinnedAllocGroup> alloc_group;
  if (needs.directory_blocks > 0) {
    CO_TRY(alloc_group, co_await allocator_.pin(needs));
  }
  if (!journal_.may_take_effect(request)) co_return fail(Errc::interrupted);
  auto entry = journal_.begin(CallKind::xattr, request, {block});
  Transaction transaction(cache_);
  CO_TRY_STATUS(
      xattr_store_.save_xattrs(transaction, block, all, alloc_group ? &*alloc_group : nullptr));
  editable.edit(transaction, lease_.store_time()).mode(mode);
  CO_TRY(const LogPosition position, transaction.commit(reservation));
  if (const FileRef file = files_.find(inode)) file->logged(position);
  const auto value = all.xattrs.find(name);
  entry.name = std::move(name);
  entry.flags = value == all.xattrs.end() ? 1 : 0;
  if (entry.flags == 0) entry.data = SharedBytes::copy_of(value->second);
  journal_.end(entry);
  demand.charged();
  static_cast<wal::Reservation&>(reservation) = {};
  CO_TRY_STATUS(co_await change_gate_.end_change_of_attributes());
  // The change is made. Spare blocks that remain do no harm, and the next change frees them.
  const std::size_t blocks_before = all.blocks.size();
  (void)co_await xattr_store_.free_spare_xattr_blocks(block, &all);
  if (all.blocks.size() < blocks_before) {
    alloc_group.reset();
    (void)co_await shares_.pin_to_remove(view.quota_id());
  }
  co_return 0;
}

Task<Status> ExtendedAttributes::setxattr(InodeNumber inode, std::string name, Bytes value,
                                          std::uint32_t flags, bool kill_sgid, Caller caller) {
  CO_TRY_STATUS(check_xattr_name(name));
  if ((flags & ~std::uint32_t{XATTR_CREATE | XATTR_REPLACE}) != 0) co_return fail(Errc::invalid);
  const std::size_t longest = is_acl_name(name) ? acl_bytes_max : format::xattr_value_max;
  if (value.size() > longest) co_return fail(Errc::no_space);
  XattrEdit edit = [=, this](Xattrs& xattrs, std::uint32_t& mode, const InodeView& file) -> Status {
    OwnerChecks checks(upcalls_, caller, file);
    TRY_STATUS(checks.check_xattr_change(name));
    const bool exists = xattrs.contains(name);
    if ((flags & XATTR_CREATE) != 0 && exists) return fail(Errc::exist);
    if ((flags & XATTR_REPLACE) != 0 && !exists) return fail(Errc::no_data);
    if (name == default_acl_name) {
      if (!S_ISDIR(mode)) return fail(Errc::access);
      TRY(const Acl acl, decode_acl(value));
    } else if (name == access_acl_name) {
      if (S_ISLNK(mode)) return fail(Errc::not_supported);
      TRY(AccessList list, as_access_list(value));
      mode = (mode & ~std::uint32_t{0777}) | list.permissions;
      bool keeps_sgid = !kill_sgid;
      if ((mode & S_ISGID) != 0 && !checks.knew_group()) {
        TRY(keeps_sgid, checks.may_set_gid(file.gid()));
      }
      if (!keeps_sgid) mode &= ~std::uint32_t{S_ISGID};
      if (!list.value) {
        xattrs.erase(name);
        return {};
      }
    }
    xattrs[name] = value;
    return {};
  };
  co_return co_await change_xattrs(inode, name, std::move(edit), caller.request);
}

Task<Status> ExtendedAttributes::removexattr(InodeNumber inode, std::string name, Caller caller) {
  CO_TRY_STATUS(check_xattr_name(name));
  XattrEdit edit = [=, this](Xattrs& xattrs, std::uint32_t&, const InodeView& file) -> Status {
    TRY_STATUS(OwnerChecks(upcalls_, caller, file).check_xattr_change(name));
    if (xattrs.erase(name) == 0) return fail(Errc::no_data);
    return {};
  };
  Status removed = co_await change_xattrs(inode, name, std::move(edit), caller.request);
  // Removing an access control list that does not exist succeeds. The bits of the mode stay.
  if (!removed && removed.error().code == Errc::no_data && is_acl_name(name)) co_return Status();
  co_return removed;
}

Task<Status> ExtendedAttributes::redo(const JournalEntry& entry) {
  XattrEdit edit = [&entry](Xattrs& xattrs, std::uint32_t& mode, const InodeView&) {
    xattrs.erase(entry.name);
    if (entry.flags == 0) xattrs.emplace(entry.name, to_bytes(entry.data.view()));
    mode = entry.file().mode;
    return Status();
  };
  return change_xattrs(entry.file().inode, entry.name, std::move(edit), 0);
}

}  // namespace plumeria::fs
