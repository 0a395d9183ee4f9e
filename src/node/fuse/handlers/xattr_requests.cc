#include "node/fuse/handlers/xattr_requests.h"

#include <errno.h>

#include "node/fuse/connection/thread_state.h"
#include "node/fuse/protocol/wire.h"
#include "runtime/json/json.h"

namespace plumeria::fuse {
namespace {

constexpr std::string_view acl_prefix = "system.posix_acl_";
constexpr std::string_view for_root_alone = "trusted.";

std::optional<std::uint64_t> limit_if_any(std::uint64_t limit) {
  if (limit == format::no_limit) return std::nullopt;
  return limit;
}

// The members are described in plumeria-quota(1).
std::string quota_as_json(const fs::Quota& quota) {
  return json::write([&quota](json::Coder to) {
    to.put("bytes_used", quota.used.narrow_bytes());
    to.put("bytes_limit", limit_if_any(quota.limit.narrow_bytes()));
    to.put("inodes_used", quota.used.inodes);
    to.put("inodes_limit", limit_if_any(quota.limit.inodes));
  });
}

void reply_bytes(Replies& replies, const Request& request, std::uint32_t size, ByteView bytes) {
  if (size == 0) {
    fuse_getxattr_out out{};
    out.size = static_cast<std::uint32_t>(bytes.size());
    replies.with(request, out);
  } else if (bytes.size() > size) {
    replies.failed(request, ERANGE);
  } else {
    replies.send(request, bytes.data(), bytes.size());
  }
}

}  // namespace

void reply_xattr_value(Replies& replies, const Request& request, std::uint32_t size,
                       const std::optional<Bytes>& value) {
  if (!value) return replies.failed(request, ENODATA);
  reply_bytes(replies, request, size, *value);
}

Task<void> XattrRequests::get(Request request, std::uint32_t size, std::string name) {
  if (name == quota_attribute) return get_quota(request, size);
  return name.starts_with(acl_prefix) ? get_acl(request, size, std::move(name))
                                      : get_other(request, size, std::move(name));
}

// A list, or that there is none, is cached by the kernel, and invalidated with the attributes.
Task<void> XattrRequests::get_acl(Request request, std::uint32_t size, std::string name) {
  auto found = co_await operations_.getxattr(request.inode, std::move(name));
  if (!found) co_return replies_.failed(request, found.error());
  if (!is_killed(request) && !is_in_snapshots(request.inode)) {
    cache_.attributes.acl_replied(request.inode);
  }
  reply_xattr_value(replies_, request, size, found->value);
}

// It is not listed, so that programs do not try to copy it.
Task<void> XattrRequests::get_quota(Request request, std::uint32_t size) {
  const auto found = co_await operations_.quota_of(request.inode);
  if (!found) co_return replies_.failed(request, found.error());
  if (!*found) co_return replies_.failed(request, ENODATA);
  const std::string text = quota_as_json(**found);
  reply_bytes(replies_, request, size, as_bytes(text));
}

// A write(2) may be waiting for this one, to learn whether there is security.capability.
Task<void> XattrRequests::get_other(Request request, std::uint32_t size, std::string name) {
  Turn turn(cache_.gates, request.inode, {request.unique, DataKind::attributes, {0, 0}});
  const auto call = [&](fs::Access access) {
    return operations_.getxattr_unless_revoked(request.inode, name, access);
  };
  const auto found = co_await turn.run(call);
  if (!found) co_return replies_.failed(request, found.error());
  reply_xattr_value(replies_, request, size, *found);
}

Task<void> XattrRequests::list(Request request, std::uint32_t size) {
  auto names = co_await operations_.listxattr(request.inode);
  if (!names) co_return replies_.failed(request, names.error());
  std::string all;
  for (const std::string& name : *names) {
    if (name.starts_with(for_root_alone)) {
      identify(request.caller);
      if (request.caller.uid != 0) continue;
    }
    all.append(name).push_back('\0');
  }
  reply_bytes(replies_, request, size, as_bytes(all));
}

Task<void> XattrRequests::change(Request request, Task<Status> operation) {
  const Status done = co_await operation;
  if (!is_killed(request)) cache_.attributes.changed(request.inode);
  if (!done) co_return co_await attributes_.refuse(request, request.inode, done.error());
  replies_.done(request);
}

Task<void> XattrRequests::set(Request request, fuse_setxattr_in in, std::string name, Bytes value) {
  const bool kill_sgid = (in.setxattr_flags & FUSE_SETXATTR_ACL_KILL_SGID) != 0;
  return change(request, operations_.setxattr(request.inode, std::move(name), std::move(value),
                                              in.flags, kill_sgid, request.caller));
}

Task<void> XattrRequests::remove(Request request, std::string name) {
  return change(request, operations_.removexattr(request.inode, std::move(name), request.caller));
}

}  // namespace plumeria::fuse
