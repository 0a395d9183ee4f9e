// Operations on extended attributes, and what access control lists have to do with permission bits.
#include <sys/stat.h>
#include <sys/xattr.h>

#include <algorithm>

#include "fs/file_system.h"
#include "fs/xattr/acl.h"
#include "fs/xattr/xattr_blocks.h"

namespace plumeria::fs {
namespace {

using format::InodeEditor;
using format::InodeView;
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
    if (name.size() == space.size() || name.find('\0') != std::string::npos) {
      return fail(Errc::invalid);
    }
    return {};
  }
  return fail(Errc::not_supported);
}

// What is left of a list that is set as the access list, if the permission bits do not say it all.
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

Task<Result<Covered<std::optional<Bytes>>>> FileSystem::getxattr(InodeNumber inode,
                                                                 std::string name) {
  CO_TRY_STATUS(check_xattr_name(name));
  CO_TRY_STATUS(check_lost_if_meant(inode));
  CO_TRY(Pin pin, co_await core_.clerk.acquire(inode_lock(inode), Mode::shared));
  Covered<std::optional<Bytes>> reply;
  CO_TRY(reply.value, co_await find_xattr(inode, std::move(name)));
  reply.pins.push_back(std::move(pin));
  co_return reply;
}

Task<Result<std::optional<Bytes>>> FileSystem::getxattr_unless_revoked(InodeNumber inode,
                                                                       std::string name,
                                                                       Access access) {
  CO_TRY_STATUS(check_xattr_name(name));
  CO_TRY_STATUS(check_lost_if_meant(inode));
  auto hold = co_await hold_data(inode, Mode::shared, access);
  if (!hold) co_return fail(std::move(hold).error());
  co_return co_await find_xattr(inode, std::move(name));
}

// Requires: the inode's lock is held.
Task<Result<std::optional<Bytes>>> FileSystem::find_xattr(InodeNumber inode, std::string name) {
  CO_TRY(const BlockRef block, co_await load_named(inode));
  if (InodeView(block.bytes()).xattr_block() == 0) co_return std::nullopt;
  co_return co_await load_xattr(core_, block, std::move(name));
}

Task<Result<std::vector<std::string>>> FileSystem::listxattr(InodeNumber inode) {
  CO_TRY_STATUS(check_lost_if_meant(inode));
  CO_TRY(const Pin pin, co_await core_.clerk.acquire(inode_lock(inode), Mode::shared));
  CO_TRY(const BlockRef block, co_await load_named(inode));
  CO_TRY(const XattrBlocks all, co_await load_xattrs(core_, block));
  std::vector<std::string> names;
  for (const auto& [name, value] : all.xattrs) {
    if (name != format::target_end_name) names.push_back(name);
  }
  co_return names;
}

// Space is waited for without a lock, and only under the lock is it known how much is needed.
Task<Status> FileSystem::change_xattrs(InodeNumber inode, XattrEdit edit) {
  CO_TRY_STATUS(check_lost_if_meant(inode));
  for (std::uint32_t blocks = 0;;) {
    CO_TRY(blocks, co_await try_change_xattrs(inode, &edit, blocks));
    if (blocks == 0) co_return Status();
    CO_TRY_STATUS(co_await wait_for_space(blocks * format::block_size));
  }
}

Task<Result<std::uint32_t>> FileSystem::try_change_xattrs(InodeNumber inode, const XattrEdit* edit,
                                                          std::uint32_t blocks_promised) {
  CO_TRY(Change reservation, co_await begin_change());
  CO_TRY(const Pin pin, co_await core_.clerk.acquire(inode_lock(inode), Mode::exclusive));
  CO_TRY_STATUS(check_lost_if_meant(inode));
  CO_TRY(const BlockRef block, co_await load_named(inode));
  CO_TRY(XattrBlocks all, co_await load_xattrs(core_, block));
  std::uint32_t mode = InodeView(block.bytes()).mode();
  CO_TRY_STATUS((*edit)(all.xattrs, mode, InodeView(block.bytes()).uid()));
  if (!may_have(core_, all.xattrs)) co_return fail(Errc::no_space);
  const Needs needs{.directory_blocks = all.blocks_missing()};
  if (needs.directory_blocks > blocks_promised) co_return needs.directory_blocks;
  CO_TRY_STATUS(co_await reserve_log_to_save(core_, &all, &reservation));
  std::optional<PinnedAllocGroup> alloc_group;
  if (needs.directory_blocks > 0) {
    CO_TRY(alloc_group, co_await allocator_.pin(needs));
  }
  Transaction transaction(core_.cache);
  CO_TRY_STATUS(save_xattrs(core_, transaction, block, all, alloc_group ? &*alloc_group : nullptr));
  MutableByteView bytes = transaction.edit(block);
  InodeEditor editor(bytes);
  editor.mode(mode);
  core_.touch_inode(bytes, core_.now());
  CO_TRY(const LogPosition position, transaction.commit(reservation));
  if (FileState* file = core_.find_file(inode)) file->last = position;
  static_cast<wal::Reservation&>(reservation) = {};
  // The change is made. Blocks that are left do no harm, and go with the next one.
  (void)co_await free_spare_xattr_blocks(core_, block, &all);
  co_return 0;
}

Task<Status> FileSystem::setxattr(InodeNumber inode, std::string name, Bytes value,
                                  std::uint32_t flags, bool kill_sgid, ActsAs acts_as) {
  CO_TRY_STATUS(check_xattr_name(name));
  if ((flags & ~std::uint32_t{XATTR_CREATE | XATTR_REPLACE}) != 0) co_return fail(Errc::invalid);
  const std::size_t longest = is_acl_name(name) ? acl_bytes_max : format::xattr_value_max;
  if (value.size() > longest) co_return fail(Errc::no_space);
  XattrEdit edit = [=](Xattrs& xattrs, std::uint32_t& mode, std::uint32_t owner) -> Status {
    if (acts_as && is_acl_name(name) && !acts_as(owner)) return fail(Errc::not_permitted);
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
      if (kill_sgid) mode &= ~std::uint32_t{S_ISGID};
      if (!list.value) {
        xattrs.erase(name);
        return {};
      }
    }
    xattrs[name] = value;
    return {};
  };
  co_return co_await change_xattrs(inode, std::move(edit));
}

Task<Status> FileSystem::removexattr(InodeNumber inode, std::string name, ActsAs acts_as) {
  CO_TRY_STATUS(check_xattr_name(name));
  XattrEdit edit = [=](Xattrs& xattrs, std::uint32_t&, std::uint32_t owner) -> Status {
    if (acts_as && is_acl_name(name) && !acts_as(owner)) return fail(Errc::not_permitted);
    if (xattrs.erase(name) == 0) return fail(Errc::no_data);
    return {};
  };
  Status removed = co_await change_xattrs(inode, std::move(edit));
  // Of an access control list it is said that there shall be none; the bits of the mode stay.
  if (!removed && removed.error().code == Errc::no_data && is_acl_name(name)) co_return Status();
  co_return removed;
}

// Requires: the inode is held exclusively.
Task<Result<XattrBlocks>> FileSystem::follow_attributes(BlockRef block, Changes changes) {
  CO_TRY(XattrBlocks all, co_await load_xattrs(core_, block));
  if (changes.mode) {
    const auto list = all.xattrs.find(std::string(access_acl_name));
    if (list != all.xattrs.end()) {
      CO_TRY(Acl acl, decode_acl(list->second));
      change_mode(acl, *changes.mode);
      list->second = encode_acl(acl);
    }
  }
  if (changes.kill_suid || changes.kill_capabilities) all.xattrs.erase(capability_name);
  co_return all;
}

Task<Result<FileSystem::Inheritance>> FileSystem::inheritance(BlockRef parent, NewInode kind) {
  Inheritance result;
  result.mode = kind.mode;
  if (S_ISLNK(kind.mode)) co_return result;
  std::optional<Bytes> list;
  if (InodeView(parent.bytes()).xattr_block() != 0) {
    CO_TRY(list, co_await load_xattr(core_, parent, std::string(default_acl_name)));
  }
  if (!list) {
    result.mode &= ~(kind.caller.umask & 0777);
    co_return result;
  }
  CO_TRY(Acl acl, decode_acl(*list));
  result.mode = inherit(acl, kind.mode);
  if (!is_minimal(acl)) result.xattrs.emplace(access_acl_name, encode_acl(acl));
  if (S_ISDIR(kind.mode)) result.xattrs.emplace(default_acl_name, *list);
  co_return result;
}

Task<Result<bool>> FileSystem::may_open(BlockRef inode, Caller caller, bool read, bool write) {
  if (caller.uid == 0) co_return true;
  const std::uint32_t wanted = (read ? 4u : 0u) | (write ? 2u : 0u);
  const InodeView view(inode.bytes());
  CO_TRY(const auto list, co_await load_xattr(core_, inode, std::string(access_acl_name)));
  if (list) {
    CO_TRY(const Acl acl, decode_acl(*list));
    co_return grants(acl, view.uid(), view.gid(), caller.uid, caller.gid, caller.groups, wanted);
  }
  const auto& groups = caller.groups;
  std::uint32_t granted = view.mode();
  if (caller.uid == view.uid()) {
    granted >>= 6;
  } else if (caller.gid == view.gid() ||
             std::find(groups.begin(), groups.end(), view.gid()) != groups.end()) {
    granted >>= 3;
  }
  co_return (granted & wanted) == wanted;
}

}  // namespace plumeria::fs
