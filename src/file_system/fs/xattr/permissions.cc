#include "file_system/fs/xattr/permissions.h"

#include <sys/stat.h>

#include <algorithm>
#include <optional>
#include <string>

#include "file_system/fs/xattr/acl.h"

namespace plumeria::fs {

Task<Result<XattrBlocks>> follow_attributes(XattrStore& store, BlockRef block, Changes changes) {
  CO_TRY(XattrBlocks all, co_await store.load_xattrs(block));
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

Task<Result<Inheritance>> inheritance(XattrStore& store, BlockRef parent, std::uint32_t mode,
                                      std::uint32_t umask) {
  Inheritance result;
  result.mode = mode;
  if (S_ISLNK(mode)) co_return result;
  std::optional<Bytes> list;
  if (InodeView(parent.bytes()).xattr_block() != 0) {
    CO_TRY(list, co_await store.load_xattr(parent, std::string(default_acl_name)));
  }
  if (!list) {
    result.mode &= ~(umask & 0777);
    co_return result;
  }
  CO_TRY(Acl acl, decode_acl(*list));
  result.mode = inherit(acl, mode);
  if (!is_minimal(acl)) result.xattrs.emplace(access_acl_name, encode_acl(acl));
  if (S_ISDIR(mode)) result.xattrs.emplace(default_acl_name, *list);
  co_return result;
}

Task<Result<bool>> is_granted(XattrStore& store, BlockRef inode, Caller caller, bool read,
                              bool write) {
  const std::uint32_t wanted = (read ? 4u : 0u) | (write ? 2u : 0u);
  const InodeView view(inode.bytes());
  CO_TRY(const auto list, co_await store.load_xattr(inode, std::string(access_acl_name)));
  // Linux ignores a list whose mask is empty (acl_permission_check() in fs/namei.c).
  if (list && (view.mode() & S_IRWXG) != 0) {
    CO_TRY(const Acl acl, decode_acl(*list));
    co_return grants(acl, view.uid(), view.gid(), caller.uid, caller.gid, caller.groups, wanted);
  }
  const auto& groups = caller.groups;
  std::uint32_t granted = view.mode();
  if (caller.uid == view.uid()) {
    granted >>= 6;
  } else if (caller.gid == view.gid() || std::ranges::contains(groups, view.gid())) {
    granted >>= 3;
  }
  co_return (granted & wanted) == wanted;
}

}  // namespace plumeria::fs
