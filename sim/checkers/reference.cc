#include "sim/checkers/reference.h"

#include <linux/falloc.h>
#include <sys/xattr.h>

#include <algorithm>

#include "file_system/fs/xattr/acl.h"
#include "runtime/base/number.h"
#include "schema/format/xattrs.h"
#include "sim/workloads/posix.h"

namespace plumeria::sim {
namespace {

using fs::Attributes;
using fs::Covered;
using fs::InodeNumber;

constexpr std::uint32_t set_gid = 02000, set_uid = 04000, group_execute = 010;
constexpr WallTime now{0};
const std::string access_list(fs::access_acl_name), default_list(fs::default_acl_name);

bool is_directory(const Attributes& attributes) {
  return (attributes.mode & type_mask) == type_directory;
}

std::uint32_t without_set_ids(const Attributes& attributes, bool is_in_group) {
  if (is_directory(attributes)) return attributes.mode;
  const bool keeps_group = is_in_group && (attributes.mode & group_execute) == 0;
  return attributes.mode & ~(keeps_group ? set_uid : set_uid | set_gid);
}

void data_changed(Attributes& attributes, const fs::Unprivileged* by) {
  attributes.mtime = now;
  if (by != nullptr) attributes.mode = without_set_ids(attributes, by->is_in_group(attributes.gid));
}

bool meet(const clerk::FileLock& a, const clerk::FileLock& b) {
  return a.inode == b.inode && a.is_flock == b.is_flock && overlap(a, b);
}

}  // namespace

ReferenceFileSystem::ReferenceFileSystem() {
  Node& root = nodes_[fs::root_inode];
  root.attributes = {.inode = fs::root_inode, .mode = type_directory | 0755, .links = 2};
  root.parent = fs::root_inode;
}

ReferenceFileSystem::Node* ReferenceFileSystem::find(InodeNumber inode) {
  const auto found = nodes_.find(inode);
  return found == nodes_.end() ? nullptr : &found->second;
}

Result<ReferenceFileSystem::Node*> ReferenceFileSystem::directory(InodeNumber inode) {
  Node* node = find(inode);
  if (node == nullptr) return fail(Errc::stale);
  if (!is_directory(node->attributes)) return fail(Errc::not_directory);
  return node;
}

ReferenceFileSystem::Node* ReferenceFileSystem::child(Node& parent, const std::string& name) {
  const auto found = parent.entries.find(name);
  return found == parent.entries.end() ? nullptr : find(found->second);
}

Result<ReferenceFileSystem::Node*> ReferenceFileSystem::make(InodeNumber parent,
                                                             const std::string& name,
                                                             std::uint32_t mode,
                                                             fs::Caller caller) {
  TRY(Node * in, directory(parent));
  if (name.size() > fs::name_max) return fail(Errc::name_too_long);
  if (in->entries.contains(name)) return fail(Errc::exist);
  if (in->attributes.links == 0) return fail(Errc::no_entry);
  const InodeNumber number{++last_inode_};
  Node& node = nodes_[number];
  Attributes& made = node.attributes;
  made.inode = number;
  made.mode = mode;
  if ((mode & type_mask) != type_symlink) made.mode &= ~caller.umask;
  if ((mode & type_mask) != type_symlink && in->xattrs.contains(default_list)) {
    fs::Acl list = fs::decode_acl(in->xattrs[default_list]).value();
    made.mode = fs::inherit(list, mode);
    if (!fs::is_minimal(list)) node.xattrs[access_list] = fs::encode_acl(list);
    if (is_directory(made)) node.xattrs[default_list] = in->xattrs[default_list];
  }
  made.links = name.empty() ? 0 : 1;
  made.uid = caller.uid;
  made.gid = caller.gid;
  if ((in->attributes.mode & set_gid) != 0) {
    made.gid = in->attributes.gid;
    if (is_directory(made)) made.mode |= set_gid;
  }
  if (is_directory(made)) {
    made.links = 2;
    ++in->attributes.links;
    node.parent = parent;
  }
  if (name.empty()) return &node;
  in->entries[name] = number;
  in->attributes.mtime = now;
  return &node;
}

void ReferenceFileSystem::forget_if_unused(InodeNumber inode) {
  const Node* node = find(inode);
  if (node != nullptr && node->attributes.links == 0 && node->handles == 0) nodes_.erase(inode);
}

void ReferenceFileSystem::take_link(InodeNumber inode) {
  --nodes_.at(inode).attributes.links;
  forget_if_unused(inode);
}

Task<Result<fs::Operations::LookupReply>> ReferenceFileSystem::lookup(InodeNumber parent,
                                                                      std::string name) {
  auto in = directory(parent);
  if (!in) co_return fail(in.error());
  LookupReply found;
  if (Node* node = child(**in, name)) found.attributes = node->attributes;
  co_return found;
}

Task<Result<Covered<std::vector<InodeNumber>>>> ReferenceFileSystem::find_names(
    InodeNumber inode, std::vector<std::string> names) {
  Covered<std::vector<InodeNumber>> found;
  Node* in = find(inode);
  for (const std::string& name : names) {
    const Node* node = in != nullptr ? child(*in, name) : nullptr;
    found.value.push_back(node != nullptr ? node->attributes.inode : InodeNumber{});
  }
  co_return found;
}

Task<Result<Covered<Attributes>>> ReferenceFileSystem::getattr(InodeNumber inode) {
  Node* node = find(inode);
  if (node == nullptr) co_return fail(Errc::stale);
  co_return reply(*node);
}

Task<Result<Covered<Attributes>>> ReferenceFileSystem::setattr(InodeNumber inode,
                                                               fs::Changes changes,
                                                               fs::Caller caller, fs::Access) {
  Node* node = find(inode);
  if (node == nullptr) co_return fail(Errc::stale);
  Attributes& attributes = node->attributes;
  if (changes.size) {
    if (is_directory(attributes)) co_return fail(Errc::is_directory);
    if (*changes.size > fs::file_size_max) co_return fail(Errc::file_too_big);
    node->data.resize(*changes.size);
    attributes.size = *changes.size;
    attributes.mtime = now;
  }
  // A chown(-1, -1) of another user's file succeeds and leaves the set-id bits
  // (docs/guide/limits.md).
  const bool only_kills = !changes.size && !changes.uid && !changes.gid;
  if (changes.kill_suid && (!only_kills || caller.uid == 0 || caller.uid == attributes.uid)) {
    attributes.mode = without_set_ids(attributes, caller.gid == attributes.gid);
  }
  if (changes.mode && node->xattrs.contains(access_list)) {
    fs::Acl list = fs::decode_acl(node->xattrs[access_list]).value();
    fs::change_mode(list, *changes.mode);
    node->xattrs[access_list] = fs::encode_acl(list);
  }
  if (changes.mode) attributes.mode = (attributes.mode & type_mask) | *changes.mode;
  if (changes.uid) attributes.uid = *changes.uid;
  if (changes.gid) attributes.gid = *changes.gid;
  if (changes.atime) attributes.atime = *changes.atime;
  if (changes.mtime) attributes.mtime = *changes.mtime;
  co_return reply(*node);
}

Task<Result<std::string>> ReferenceFileSystem::readlink(InodeNumber inode) {
  Node* node = find(inode);
  if (node == nullptr) co_return fail(Errc::stale);
  co_return node->target;
}

Task<Result<Covered<Attributes>>> ReferenceFileSystem::mknod(InodeNumber parent, std::string name,
                                                             std::uint32_t mode, std::uint32_t rdev,
                                                             fs::Caller caller) {
  auto made = make(parent, name, mode, caller);
  if (!made) co_return fail(made.error());
  (*made)->attributes.rdev = rdev;
  co_return reply(**made);
}

Task<Result<Covered<Attributes>>> ReferenceFileSystem::mkdir(InodeNumber parent, std::string name,
                                                             std::uint32_t mode,
                                                             fs::Caller caller) {
  auto made = make(parent, name, type_directory | mode, caller);
  if (!made) co_return fail(made.error());
  co_return reply(**made);
}

Task<Result<Covered<Attributes>>> ReferenceFileSystem::symlink(InodeNumber parent, std::string name,
                                                               std::string target,
                                                               fs::Caller caller) {
  auto made = make(parent, name, type_symlink | 0777, caller);
  if (!made) co_return fail(made.error());
  (*made)->attributes.size = target.size();
  (*made)->target = std::move(target);
  co_return reply(**made);
}

Task<Result<Covered<Attributes>>> ReferenceFileSystem::link(InodeNumber inode, InodeNumber parent,
                                                            std::string name, fs::Caller) {
  auto in = directory(parent);
  if (!in) co_return fail(in.error());
  Node* node = find(inode);
  if (node == nullptr) co_return fail(Errc::no_entry);
  if ((*in)->entries.contains(name)) co_return fail(Errc::exist);
  (*in)->entries[name] = inode;
  (*in)->attributes.mtime = now;
  ++node->attributes.links;
  co_return reply(*node);
}

Task<Status> ReferenceFileSystem::unlink(InodeNumber parent, std::string name, fs::Caller) {
  auto in = directory(parent);
  if (!in) co_return fail(in.error());
  Node* node = child(**in, name);
  if (node == nullptr) co_return fail(Errc::no_entry);
  if (is_directory(node->attributes)) co_return fail(Errc::is_directory);
  (*in)->entries.erase(name);
  (*in)->attributes.mtime = now;
  take_link(node->attributes.inode);
  co_return Status{};
}

Task<Status> ReferenceFileSystem::rmdir(InodeNumber parent, std::string name, fs::Caller) {
  auto in = directory(parent);
  if (!in) co_return fail(in.error());
  Node* node = child(**in, name);
  if (node == nullptr) co_return fail(Errc::no_entry);
  if (!is_directory(node->attributes)) co_return fail(Errc::not_directory);
  if (!node->entries.empty()) co_return fail(Errc::not_empty);
  (*in)->entries.erase(name);
  (*in)->attributes.mtime = now;
  --(*in)->attributes.links;
  node->attributes.links = 0;
  forget_if_unused(node->attributes.inode);
  co_return Status{};
}

bool ReferenceFileSystem::is_below(InodeNumber inode, InodeNumber ancestor) {
  while (inode != ancestor) {
    if (inode == fs::root_inode) return false;
    inode = nodes_.at(inode).parent;
  }
  return true;
}

Status ReferenceFileSystem::may_replace(Node& moved, Node& replaced) {
  if (is_directory(moved.attributes) != is_directory(replaced.attributes)) {
    return fail(is_directory(replaced.attributes) ? Errc::is_directory : Errc::not_directory);
  }
  if (!replaced.entries.empty()) return fail(Errc::not_empty);
  return {};
}

Status ReferenceFileSystem::do_rename(InodeNumber parent, const std::string& name,
                                      InodeNumber new_parent, const std::string& new_name,
                                      std::uint32_t flags) {
  if ((flags & ~(rename_no_replace | rename_exchange | rename_whiteout)) != 0 ||
      ((flags & rename_exchange) != 0 && flags != rename_exchange)) {
    return fail(Errc::invalid);
  }
  TRY(Node * from, directory(parent));
  TRY(Node * to, directory(new_parent));
  Node* moved = child(*from, name);
  if (moved == nullptr) return fail(Errc::no_entry);
  Node* replaced = child(*to, new_name);
  if (replaced == moved) return (flags & rename_no_replace) != 0 ? fail(Errc::exist) : Status{};
  const bool exchange = (flags & rename_exchange) != 0;
  if (is_directory(moved->attributes) && is_below(new_parent, moved->attributes.inode)) {
    return fail(Errc::invalid);
  }
  if (exchange && replaced == nullptr) return fail(Errc::no_entry);
  if (exchange && is_directory(replaced->attributes) &&
      is_below(parent, replaced->attributes.inode)) {
    return fail(Errc::invalid);
  }
  if (replaced != nullptr && (flags & rename_no_replace) != 0) return fail(Errc::exist);
  if (replaced != nullptr && !exchange) {
    // A directory never moves onto one of its own ancestors: that one is not empty.
    TRY_STATUS(may_replace(*moved, *replaced));
  }
  const auto move = [](Node& node, Node& source, Node& target, InodeNumber target_number) {
    if (!is_directory(node.attributes)) return;
    --source.attributes.links;
    ++target.attributes.links;
    node.parent = target_number;
  };
  from->attributes.mtime = to->attributes.mtime = now;
  move(*moved, *from, *to, new_parent);
  to->entries[new_name] = moved->attributes.inode;
  if (exchange) {
    move(*replaced, *to, *from, parent);
    from->entries[name] = replaced->attributes.inode;
    return {};
  }
  from->entries.erase(name);
  if ((flags & rename_whiteout) != 0) {
    TRY(Node * whiteout, make(parent, name, type_character, fs::Caller()));
    whiteout->xattrs.clear();
  }
  if (replaced == nullptr) return {};
  if (is_directory(replaced->attributes)) {
    --to->attributes.links;
    replaced->attributes.links = 1;
  }
  take_link(replaced->attributes.inode);
  return {};
}

Task<Status> ReferenceFileSystem::rename(InodeNumber parent, std::string name,
                                         InodeNumber new_parent, std::string new_name,
                                         std::uint32_t flags, fs::Caller) {
  co_return do_rename(parent, name, new_parent, new_name, flags);
}

Task<Result<fs::Operations::CreateReply>> ReferenceFileSystem::create(
    InodeNumber parent, std::string name, std::uint32_t mode, std::uint32_t, fs::Caller caller) {
  auto made = make(parent, name, type_regular | mode, caller);
  if (!made) co_return fail(made.error());
  CreateReply created{reply(**made), fs::HandleId{++last_handle_}};
  handles_[created.handle] = (*made)->attributes.inode;
  ++(*made)->handles;
  co_return created;
}

Task<Result<fs::HandleId>> ReferenceFileSystem::open(InodeNumber inode, std::uint32_t) {
  Node* node = find(inode);
  if (node == nullptr) co_return fail(Errc::stale);
  ++node->handles;
  const fs::HandleId handle{++last_handle_};
  handles_[handle] = inode;
  co_return handle;
}

Task<Status> ReferenceFileSystem::release(fs::HandleId handle) {
  const auto found = handles_.find(handle);
  if (found == handles_.end()) co_return fail(Errc::bad_handle);
  const InodeNumber inode = found->second;
  handles_.erase(found);
  --nodes_.at(inode).handles;
  forget_if_unused(inode);
  co_return Status{};
}

Task<Result<Bytes>> ReferenceFileSystem::read(InodeNumber inode, std::uint64_t offset,
                                              std::uint32_t size, fs::Access) {
  Node* node = find(inode);
  if (node == nullptr) co_return fail(Errc::stale);
  const Bytes& data = node->data;
  if (offset >= data.size()) co_return Bytes{};
  const std::uint64_t length = std::min<std::uint64_t>(size, data.size() - offset);
  const auto from = data.begin() + static_cast<std::ptrdiff_t>(offset);
  co_return Bytes(from, from + static_cast<std::ptrdiff_t>(length));
}

Task<Result<fs::WriteReply>> ReferenceFileSystem::write(InodeNumber inode, std::uint64_t offset,
                                                        SharedBytes data, bool append,
                                                        const fs::Unprivileged* by, bool,
                                                        fs::Access, std::uint64_t) {
  Node* node = find(inode);
  if (node == nullptr) co_return fail(Errc::stale);
  if (append) offset = node->data.size();
  if (offset + data.size() > node->data.size()) node->data.resize(offset + data.size());
  std::copy(data.view().begin(), data.view().end(),
            node->data.begin() + static_cast<std::ptrdiff_t>(offset));
  node->attributes.size = node->data.size();
  data_changed(node->attributes, by);
  const fs::WriteReply written{offset, data.size()};
  co_return written;
}

Task<Result<fs::WriteReply>> ReferenceFileSystem::write_mapped(InodeNumber inode,
                                                               std::uint64_t offset,
                                                               SharedBytes data,
                                                               fs::Access access) {
  const Node* node = find(inode);
  if (node == nullptr) co_return fail(Errc::stale);
  const std::uint64_t end = std::max<std::uint64_t>(node->data.size(), offset);
  data = data.slice(0, std::min<std::uint64_t>(data.size(), end - offset));
  auto written = co_await write(inode, offset, std::move(data), false, nullptr, false, access, 0);
  co_return written;
}

Task<Status> ReferenceFileSystem::fsync(InodeNumber, bool) { co_return Status{}; }
Task<Status> ReferenceFileSystem::sync_everything() { co_return Status{}; }

Task<Result<Covered<std::vector<fs::DirectoryEntry>>>> ReferenceFileSystem::readdir(
    InodeNumber inode, std::uint64_t cookie, std::size_t max, bool) {
  auto in = directory(inode);
  if (!in) co_return fail(in.error());
  Covered<std::vector<fs::DirectoryEntry>> listed;
  std::uint64_t at = 0;
  for (const auto& [name, number] : (*in)->entries) {
    if (++at <= cookie || listed.value.size() >= max) continue;
    fs::DirectoryEntry entry;
    entry.name = name;
    entry.inode = number;
    entry.type = nodes_.at(number).attributes.mode & type_mask;
    entry.cookie = at;
    listed.value.push_back(std::move(entry));
  }
  co_return listed;
}

Task<Result<fs::FileSystemStatistics>> ReferenceFileSystem::statfs() {
  co_return fs::FileSystemStatistics{};
}
Task<Status> ReferenceFileSystem::fallocate(InodeNumber inode, std::uint64_t offset,
                                            std::uint64_t length, std::uint32_t mode,
                                            const fs::Unprivileged* by, fs::Access, std::uint64_t) {
  Node* node = find(inode);
  if (node == nullptr) co_return fail(Errc::stale);
  const std::uint64_t end = offset + length;
  const bool keep = (mode & FALLOC_FL_KEEP_SIZE) != 0;
  if (!keep && end > node->data.size()) node->data.resize(end);
  if ((mode & (FALLOC_FL_PUNCH_HOLE | FALLOC_FL_ZERO_RANGE)) != 0) {
    const std::uint64_t last = std::min<std::uint64_t>(end, node->data.size());
    for (std::uint64_t at = offset; at < last; ++at) node->data[at] = std::byte{0};
  }
  node->attributes.size = node->data.size();
  data_changed(node->attributes, by);
  co_return Status();
}
Task<Result<std::uint64_t>> ReferenceFileSystem::seek(InodeNumber inode, std::uint64_t offset,
                                                      bool hole, fs::Access) {
  Node* node = find(inode);
  if (node == nullptr) co_return fail(Errc::stale);
  if (offset >= node->data.size()) co_return fail(Errc::no_device);
  co_return hole ? node->data.size() : offset;
}
Task<Result<Covered<std::optional<Bytes>>>> ReferenceFileSystem::getxattr(InodeNumber inode,
                                                                          std::string name) {
  Node* node = find(inode);
  if (node == nullptr) co_return fail(Errc::stale);
  Covered<std::optional<Bytes>> reply;
  const auto found = node->xattrs.find(name);
  if (found != node->xattrs.end()) reply.value = found->second;
  co_return reply;
}
Task<Result<std::vector<std::string>>> ReferenceFileSystem::listxattr(InodeNumber inode) {
  Node* node = find(inode);
  if (node == nullptr) co_return fail(Errc::stale);
  std::vector<std::string> names;
  for (const auto& [name, value] : node->xattrs) names.push_back(name);
  co_return names;
}
Task<Status> ReferenceFileSystem::setxattr(InodeNumber inode, std::string name, Bytes value,
                                           std::uint32_t flags, bool, fs::Caller) {
  Node* node = find(inode);
  if (node == nullptr) co_return fail(Errc::stale);
  const bool exists = node->xattrs.contains(name);
  if ((flags & XATTR_CREATE) != 0 && exists) co_return fail(Errc::exist);
  if ((flags & XATTR_REPLACE) != 0 && !exists) co_return fail(Errc::no_data);
  format::Xattrs after = node->xattrs;
  after[name] = value;
  std::uint32_t mode = node->attributes.mode;
  if (name == default_list && !is_directory(node->attributes)) co_return fail(Errc::access);
  if (name == access_list) {
    if ((mode & type_mask) == type_symlink) co_return fail(Errc::not_supported);
    CO_TRY(const fs::Acl list, fs::decode_acl(value));
    mode = (mode & ~0777u) | fs::mode_of(list);
    if (fs::is_minimal(list)) after.erase(name);
  }
  if (format::blocks_for(after) > format::xattr_blocks_max) co_return fail(Errc::no_space);
  node->xattrs = std::move(after);
  node->attributes.mode = mode;
  co_return Status();
}
Task<Status> ReferenceFileSystem::removexattr(InodeNumber inode, std::string name, fs::Caller) {
  Node* node = find(inode);
  if (node == nullptr) co_return fail(Errc::stale);
  const bool is_list = name == access_list || name == default_list;
  if (node->xattrs.erase(name) == 0 && !is_list) co_return fail(Errc::no_data);
  co_return Status();
}

void ReferenceFileSystem::unlock(const clerk::FileLock& bytes) {
  for (const clerk::FileLock& held : std::exchange(file_locks_, {})) {
    if (held.owner != bytes.owner || !meet(held, bytes)) {
      file_locks_.push_back(held);
      continue;
    }
    if (held.start < bytes.start) file_locks_.emplace_back(held).end = bytes.start - 1;
    if (held.end > bytes.end) file_locks_.emplace_back(held).start = bytes.end + 1;
  }
}
Task<Status> ReferenceFileSystem::set_file_lock(clerk::FileLock wanted, bool, std::uint64_t) {
  // flock(2) gives the old lock up before it asks for the new one.
  if (wanted.is_flock || wanted.mode == lock::Mode::none) unlock(wanted);
  if (wanted.mode == lock::Mode::none) co_return Status();
  CO_TRY(const clerk::FileLock in_the_way, co_await test_file_lock(wanted));
  if (in_the_way.mode != lock::Mode::none) co_return fail(Errc::again);
  unlock(wanted);
  file_locks_.push_back(wanted);
  co_return Status();
}
Task<Result<clerk::FileLock>> ReferenceFileSystem::test_file_lock(clerk::FileLock wanted) {
  for (const clerk::FileLock& held : file_locks_) {
    const bool share = held.mode == lock::Mode::shared && wanted.mode == lock::Mode::shared;
    if (held.owner != wanted.owner && meet(held, wanted) && !share) co_return held;
  }
  co_return clerk::FileLock();
}
Task<Status> ReferenceFileSystem::drop_file_locks(InodeNumber inode, bool is_flock,
                                                  std::uint64_t owner) {
  unlock({raw(inode), is_flock, owner});
  co_return Status();
}

}  // namespace plumeria::sim
