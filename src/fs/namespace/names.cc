// Operations on names: lookup, creation, links, removal, readdir.
#include <fcntl.h>
#include <sys/stat.h>

#include <algorithm>

#include "base/check.h"
#include "base/fault.h"
#include "base/log.h"
#include "base/rare.h"
#include "fs/data/data.h"
#include "fs/file_system.h"

namespace plumeria::fs {
namespace {

using format::InodeEditor;
using format::InodeView;

constexpr std::uint32_t links_max = 1u << 31;
// For an inode on a full disk: others may take what was found.
constexpr int inode_searches_max = 8;

Status check_name(const std::string& name) {
  if (name.size() > name_max) return fail(Errc::name_too_long);
  if (name.empty() || name == "." || name == ".." || name.find('/') != std::string::npos ||
      name.find('\0') != std::string::npos) {
    return fail(Errc::invalid);
  }
  return {};
}

std::uint8_t entry_type(std::uint32_t mode) {
  return static_cast<std::uint8_t>((mode & S_IFMT) >> 12);
}

// A creation that is lost with its lease leaves no trace, so the version alone may come again. The
// golden ratio keeps leases apart: two are equal only where the distance of the leases times that
// of the versions is above 2^28. Never 0, and of 32 bits, as the kernel's.
std::uint64_t new_generation(std::uint64_t first_version, lock::LeaseNumber lease) {
  constexpr std::uint64_t prime = 4'294'967'291, golden_part = 2'654'435'766;
  return 1 + (first_version - 1 + raw(lease) % prime * golden_part) % prime;
}

Status check_parent(ByteView block) {
  const InodeView view(block);
  if (!view.is_directory()) return fail(Errc::not_directory);
  if (view.links() == 0)
    return fail(Errc::no_entry);  // removed, but still somebody's working directory
  return {};
}

}  // namespace

Task<Result<Operations::LookupReply>> FileSystem::lookup(InodeNumber parent, std::string name) {
  if (name.size() > name_max) co_return fail(Errc::name_too_long);
  if (name == "." || name == "..") co_return co_await lookup_by_number(parent, name == "..");
  for (;;) {
    auto child = co_await pin_child(parent, name, Mode::shared);
    if (!child) co_return fail(std::move(child).error());
    LookupReply reply;
    reply.pins.reserve(3);
    cover_owners(reply.pins);
    reply.pins.push_back(std::move(child->directory_pin));
    if (child->was_asked_for && look_ahead_.missed(parent)) {
      tasks_.spawn(look_ahead_.fetch(parent, child->name.found->cookie));
    }
    if (child->child) {
      const FileState* file = core_.find_file(child->name.found->inode);
      reply.attributes = attributes_of(child->child.bytes(), file);
      // Uncovered if it lost data here: getattr() says so, and is to be asked each time.
      if (file == nullptr || !file->lost) reply.pins.push_back(std::move(child->child_pin));
    }
    co_return reply;
  }
}

void FileSystem::cover_owners(std::vector<Pin>& pins) {
  if (auto pin = core_.clerk.try_local(owners_lock, Mode::shared)) pins.push_back(std::move(*pin));
}

// For file handles (name_to_handle_at(2)): the kernel knows a number, and no name.
Task<Result<Operations::LookupReply>> FileSystem::lookup_by_number(InodeNumber inode, bool parent) {
  constexpr std::uint64_t inodes_max =
      format::alloc_group_limit * format::units_per_alloc_group(Unit::inode);
  if (raw(inode) >= inodes_max) co_return fail(Errc::stale);  // A handle that we did not make.
  if (parent) {
    CO_TRY(const Pin pin, co_await core_.clerk.acquire(inode_lock(inode), Mode::shared));
    CO_TRY(const BlockRef block, co_await load_named(inode));
    const InodeView view(block.bytes());
    if (!view.is_directory()) co_return fail(Errc::not_directory);
    if (inode != root_inode) inode = InodeNumber{view.parent()};
  }
  CO_TRY(Covered<Attributes> found, co_await getattr(inode));
  // It may only be waiting to be freed.
  const FileState* file = core_.find_file(inode);
  if (S_ISREG(found.value.mode) && found.value.links == 0 &&
      (file == nullptr || file->handles == 0)) {
    co_return fail(Errc::stale);
  }
  LookupReply reply;
  reply.attributes = found.value;
  reply.pins = std::move(found.pins);
  co_return reply;
}

// Pins the directory and, if the name exists, its inode, both in `mode`.
Task<Result<FileSystem::PinnedChild>> FileSystem::pin_child(InodeNumber parent,
                                                            const std::string& name, Mode mode) {
  std::optional<InodeNumber>
      expected;  // pinned before the directory because it comes first in the order
  bool was_asked_for = false;
  for (;;) {
    PinnedChild result;
    if (expected) {
      auto pin = co_await core_.clerk.acquire(inode_lock(*expected), mode);
      if (!pin) co_return fail(std::move(pin).error());
      result.child_pin = std::move(*pin);
    }
    auto pin = co_await core_.clerk.acquire(inode_lock(parent), mode);
    if (!pin) co_return fail(std::move(pin).error());
    result.directory_pin = std::move(*pin);
    auto directory = co_await load_parent(parent);
    if (!directory) co_return fail(std::move(directory).error());
    result.directory = std::move(*directory);
    CO_TRY_STATUS(check_parent(result.directory.bytes()));
    auto found = co_await find_name(core_, result.directory, name);
    if (!found) co_return fail(std::move(found).error());
    result.name = std::move(*found);
    if (!result.name.found) {
      result.child_pin.drop();
      co_return result;
    }
    const InodeNumber inode = result.name.found->inode;
    if (expected != inode) {
      if (inode == parent) {
        co_return fail(Errc::corrupt, absl::StrCat("directory ", raw(parent), " (names itself)"));
      }
      result.child_pin.drop();
      if (auto at_once = core_.clerk.try_local(inode_lock(inode), mode)) {
        result.child_pin = std::move(*at_once);
      } else if (was_asked_for = true;
                 raw(inode) > raw(parent) || planted(Fault::locked_out_of_order)) {
        auto child_pin = co_await core_.clerk.acquire(inode_lock(inode), mode);
        if (!child_pin) co_return fail(std::move(child_pin).error());
        result.child_pin = std::move(*child_pin);
      } else {
        rarely<"fs: a child is locked before its directory">();
        expected = inode;
        continue;
      }
    }
    if (!was_asked_for && !core_.find_inode(inode)) co_await look_ahead_.read_around(inode);
    auto child = co_await core_.load_inode(inode);
    if (!child) {
      if (child.error().code != Errc::stale) co_return fail(std::move(child).error());
      co_return fail(Errc::corrupt, absl::StrCat("directory ", raw(parent),
                                                 " (names the free inode ", raw(inode), ")"));
    }
    result.child = std::move(*child);
    result.was_asked_for = was_asked_for;
    co_return result;
  }
}

bool FileSystem::is_meant(InodeNumber inode, const BlockRef& block) const {
  const std::uint64_t meant = generation_told(inode);
  if (meant == 0) return core_.check_handles(block).has_value();
  return meant == InodeView(block.bytes()).generation();
}

Task<Result<BlockRef>> FileSystem::load_named(InodeNumber inode, Errc if_gone) {
  BlockRef here = core_.find_inode(inode);
  if (here && is_meant(inode, here)) return Task<Result<BlockRef>>::ready(std::move(here));
  return fetch_named(inode, if_gone);
}

Task<Result<BlockRef>> FileSystem::fetch_named(InodeNumber inode, Errc if_gone) {
  co_await look_ahead_.read_around(inode);
  auto block = co_await core_.load_inode(inode);
  if (block && !is_meant(inode, *block)) {
    rarely<"fs: an inode number means another file than before">();
    block = fail(Errc::stale, absl::StrCat("inode ", raw(inode)));
  }
  if (block || block.error().code != Errc::stale) co_return block;
  const FileState* file = core_.find_file(inode);
  if (file != nullptr && file->handles > 0 && !file->lost) {
    co_await report_stale(inode, generation_told(inode));
  }
  co_return fail(if_gone, block.error().what);
}

// Nobody frees an inode that is open.
Task<void> FileSystem::report_stale(InodeNumber inode, std::uint64_t meant) {
  auto block = co_await core_.cache.get(format::inode_block(raw(inode)), inode_lock(inode));
  const FileState* file = core_.find_file(inode);
  if (!block || file == nullptr) co_return;
  const InodeView view(block->bytes());
  log_error(absl::StrCat(
      "inode ", raw(inode), " is open here ", file->handles, " times, but gone: generation ",
      file->generation, ", the kernel's ", meant, ", on the disk ", view.generation(), ", version ",
      format::version_of(block->bytes()), ", mode ", view.mode(), ", links ", view.links(),
      ", lock ", static_cast<int>(core_.clerk.held(inode_lock(inode))), ", open lock ",
      static_cast<int>(core_.clerk.held(open_lock(inode))), file->open_pin ? " pinned" : ""));
}

void FileSystem::forget(InodeNumber inode) {
  if (core_.removed_directories.erase(inode) > 0) {
    orphans_.look_at(Orphan{OrphanKind::inode, raw(inode)});
  }
}

Task<Result<Pin>> FileSystem::keep(InodeNumber inode) {
  core_.sole.erase(inode);  // Now the open lock is asked for before it is freed.
  return core_.clerk.acquire(open_lock(inode), Mode::shared);
}

Attributes FileSystem::format_new(Transaction& transaction, const BlockRef& block,
                                  std::uint64_t version, InodeNumber number,
                                  const InodeView& parent, const NewInode& kind) {
  MutableByteView bytes = transaction.edit(block);
  format::format_block(bytes, format::BlockType::inode, raw(number), version);
  const bool directory = S_ISDIR(kind.mode);
  const bool inherits_group = (parent.mode() & S_ISGID) != 0;
  std::uint32_t mode = kind.mode;
  if (inherits_group && directory) mode |= S_ISGID;
  const bool runs_as_group = !directory && (mode & S_ISGID) != 0 && (mode & S_IXGRP) != 0;
  if (inherits_group && runs_as_group && kind.caller.acts_in &&
      !kind.caller.acts_in(parent.gid())) {
    mode &= ~std::uint32_t{S_ISGID};
  }
  const std::int64_t now = core_.now();
  InodeEditor editor(bytes);
  editor.stored_size(parent.stored_size());
  editor.generation(new_generation(version, core_.lease));
  editor.mode(mode);
  editor.links(directory ? 2 : kind.has_name ? 1 : 0);
  editor.uid(kind.caller.uid);
  editor.gid(inherits_group ? parent.gid() : kind.caller.gid);
  editor.rdev(kind.rdev);
  editor.atime(now);
  editor.mtime(now);
  editor.ctime(now);
  editor.btime(now);
  if (directory) editor.parent(parent.number());
  if (S_ISLNK(kind.mode)) {
    const std::size_t length = std::min(kind.target.size(), parent.inline_capacity());
    std::memcpy(editor.inline_area().data(), kind.target.data(), length);
    editor.inline_length(static_cast<std::uint32_t>(length));
    editor.size(kind.target.size());
  }
  return attributes_of(bytes, nullptr);
}

Task<Result<Covered<Attributes>>> FileSystem::make(InodeNumber parent, std::string name,
                                                   NewInode kind) {
  if (kind.has_name) CO_TRY_STATUS(check_name(name));
  // On a full disk an inode will do that was used before.
  const Status has_space = co_await wait_for_space(2 * format::block_size);
  if (!has_space) {
    if (has_space.error().code != Errc::no_space || !kind.has_name)
      co_return fail(has_space.error());
    CO_TRY_STATUS(co_await wait_for_space_in_reserve());
  }
  for (int searches = 0;;) {
    auto reservation = co_await begin_change();
    if (!reservation) co_return fail(std::move(reservation).error());
    auto directory_pin = co_await core_.clerk.acquire(inode_lock(parent), Mode::exclusive);
    if (!directory_pin) co_return fail(std::move(directory_pin).error());
    auto directory = co_await load_parent(parent);
    if (!directory) co_return fail(std::move(directory).error());
    CO_TRY_STATUS(check_parent(directory->bytes()));
    auto place = co_await find_name(core_, *directory, name);
    if (!place) co_return fail(std::move(place).error());
    if (place->found) co_return fail(Errc::exist);
    const InodeView parent_view(directory->bytes());
    if (S_ISDIR(kind.mode) && parent_view.links() >= links_max)
      co_return fail(Errc::too_many_links);
    CO_TRY(Inheritance inherited, co_await inheritance(*directory, kind));
    // A directory inherits a long list twice.
    if (!may_have(core_, inherited.xattrs)) co_return fail(Errc::no_space);
    if (kind.target.size() > parent_view.inline_capacity()) {
      inherited.xattrs.emplace(
          format::target_end_name,
          to_bytes(as_bytes(kind.target).subspan(parent_view.inline_capacity())));
    }
    const XattrBlocks xattrs{{}, std::move(inherited.xattrs)};
    Needs needs;
    needs.inodes = 1;
    needs.stays = !has_space;
    needs.directory_blocks = insert_blocks_max + xattrs.blocks_missing();
    auto alloc_group = co_await allocator_.pin(needs);
    if (!alloc_group) co_return fail(std::move(alloc_group).error());
    auto fresh = allocator_.pick_inode(*alloc_group);
    if (!fresh) {
      alloc_group->pin.drop();
      directory_pin->drop();
      co_await allocator_.refill(needs.stays);
      continue;
    }
    if (!has_space) {
      CO_TRY(const bool has_place, co_await allocator_.has_place(fresh->number));
      if (!has_place) {
        if (++searches > inode_searches_max) co_return fail(Errc::no_space);
        fresh->pin.drop();
        alloc_group->pin.drop();
        directory_pin->drop();
        CO_TRY_STATUS(co_await allocator_.refill_with_placed(needs));
        continue;
      }
    }
    if (!kind.has_name) CO_TRY_STATUS(co_await orphans_.make_room(1));
    const BlockRef block =
        core_.cache.create(format::inode_block(raw(fresh->number)), inode_lock(fresh->number));
    Transaction transaction(core_.cache);
    Covered<Attributes> reply;
    const std::uint64_t version = alloc_group->next_version();
    NewInode as_inherited = kind;
    as_inherited.mode = inherited.mode;
    reply.value = format_new(transaction, block, version, fresh->number, parent_view, as_inherited);
    allocator_.use(transaction, *alloc_group, Unit::inode, raw(fresh->number));
    CO_TRY_STATUS(save_xattrs(core_, transaction, block, xattrs, &*alloc_group));
    if (kind.has_name) {
      CO_TRY_STATUS(insert_name(core_, transaction, place->path, *alloc_group, name, fresh->number,
                                entry_type(kind.mode)));
      const MutableByteView bytes = transaction.edit(*directory);
      core_.touch_directory(bytes, core_.now());
      if (S_ISDIR(kind.mode)) InodeEditor(bytes).links(parent_view.links() + 1);
    } else {
      orphans_.add(transaction, Orphan{OrphanKind::inode, raw(fresh->number)});
    }
    auto position = transaction.commit(*reservation);
    if (!position) co_return fail(std::move(position).error());
    core_.sole.insert(fresh->number);
    core_.clean_tails.insert(fresh->number);
    lost_unsaid_.erase(fresh->number);
    reply.pins.reserve(3);
    reply.pins.push_back(std::move(*directory_pin));
    reply.pins.push_back(std::move(fresh->pin));
    cover_owners(reply.pins);
    co_return reply;
  }
}

Task<Result<Covered<Attributes>>> FileSystem::mknod(InodeNumber parent, std::string name,
                                                    std::uint32_t mode, std::uint32_t rdev,
                                                    Caller caller) {
  if ((mode & S_IFMT) == 0) mode |= S_IFREG;
  const std::uint32_t type = mode & S_IFMT;
  if (type != S_IFREG && type != S_IFIFO && type != S_IFSOCK && type != S_IFCHR &&
      type != S_IFBLK) {
    co_return fail(Errc::invalid);
  }
  NewInode kind;
  kind.mode = mode;
  kind.rdev = rdev;
  kind.caller = caller;
  co_return co_await make(parent, std::move(name), std::move(kind));
}

Task<Result<Covered<Attributes>>> FileSystem::mkdir(InodeNumber parent, std::string name,
                                                    std::uint32_t mode, Caller caller) {
  NewInode kind;
  kind.mode = (mode & 07777) | S_IFDIR;
  kind.caller = caller;
  co_return co_await make(parent, std::move(name), std::move(kind));
}

Task<Result<Covered<Attributes>>> FileSystem::symlink(InodeNumber parent, std::string name,
                                                      std::string target, Caller caller) {
  if (target.empty()) co_return fail(Errc::no_entry);
  if (target.size() > symlink_max) co_return fail(Errc::name_too_long);
  if (target.size() > format::inline_max &&
      (core_.superblock.features & format::feature_long_links) == 0) {
    log_warning(absl::StrCat("this store was made by a version whose symbolic links hold at most ",
                             format::inline_max, " bytes; one of ", target.size(), " was refused"));
    co_return fail(Errc::name_too_long);
  }
  NewInode kind;
  kind.mode = S_IFLNK | 0777;
  kind.target = std::move(target);
  kind.caller = caller;
  co_return co_await make(parent, std::move(name), std::move(kind));
}

Task<Result<Operations::CreateReply>> FileSystem::create(InodeNumber parent, std::string name,
                                                         std::uint32_t mode, std::uint32_t flags,
                                                         Caller caller) {
  for (;;) {
    NewInode kind;
    kind.mode = (mode & 07777) | S_IFREG;
    kind.caller = caller;
    kind.has_name = !name.empty();
    auto made = co_await make(parent, name, std::move(kind));
    if (made) {
      CreateReply reply;
      reply.handle = add_handle(made->value.inode, made->value.generation, flags);
      if (name.empty()) {
        FileState& file = core_.file(made->value.inode);
        file.reclaim_on_close = true;
        file.may_be_linked = (flags & O_EXCL) == 0;
      }
      reply.entry = std::move(*made);
      co_return reply;
    }
    if (made.error().code != Errc::exist || (flags & O_EXCL) != 0) {
      co_return fail(std::move(made).error());
    }
    // Another mount was faster: open what is there.
    Pin barrier;
    if ((flags & O_TRUNC) != 0) {
      CO_TRY(barrier, co_await core_.clerk.acquire(freeze_lock, Mode::shared));
    }
    auto existing = co_await pin_child(parent, name, Mode::exclusive);
    if (!existing) co_return fail(std::move(existing).error());
    if (!existing->child) continue;
    const InodeNumber inode = existing->name.found->inode;
    const InodeView view(existing->child.bytes());
    if (view.is_directory()) co_return fail(Errc::is_directory);
    if (!view.is_regular()) co_return fail(Errc::stale, absl::StrCat("inode ", raw(inode)));
    const bool reads = (flags & O_ACCMODE) != O_WRONLY;
    const bool writes = (flags & O_ACCMODE) != O_RDONLY || (flags & O_TRUNC) != 0;
    CO_TRY(const bool may, co_await may_open(existing->child, caller, reads, writes));
    if (!may) co_return fail(Errc::access);
    CO_TRY_STATUS(check_lost(inode));
    CO_TRY_STATUS(core_.check_handles(existing->child));
    if ((flags & O_TRUNC) != 0) {
      const Caller* unprivileged = caller.uid != 0 ? &caller : nullptr;
      CO_TRY_STATUS(co_await truncate(inode, existing->child, 0, unprivileged));
    }
    CreateReply reply;
    reply.handle = add_handle(inode, view.generation(), flags);
    reply.entry.value = attributes_of(existing->child.bytes(), core_.find_file(inode));
    reply.entry.pins.push_back(std::move(existing->directory_pin));
    reply.entry.pins.push_back(std::move(existing->child_pin));
    cover_owners(reply.entry.pins);
    co_return reply;
  }
}

Task<Result<Covered<Attributes>>> FileSystem::link(InodeNumber inode, InodeNumber parent,
                                                   std::string name) {
  CO_TRY_STATUS(check_name(name));
  CO_TRY_STATUS(co_await wait_for_space(format::block_size));
  auto reservation = co_await begin_change();
  if (!reservation) co_return fail(std::move(reservation).error());
  if (inode == parent) co_return fail(Errc::not_permitted);
  Covered<Attributes> reply;
  for (InodeNumber number : {std::min(inode, parent), std::max(inode, parent)}) {
    auto pin = co_await core_.clerk.acquire(inode_lock(number), Mode::exclusive);
    if (!pin) co_return fail(std::move(pin).error());
    reply.pins.push_back(std::move(*pin));
  }
  auto directory = co_await load_parent(parent);
  if (!directory) co_return fail(std::move(directory).error());
  CO_TRY_STATUS(check_parent(directory->bytes()));
  auto target = co_await load_named(inode);
  if (!target) co_return fail(std::move(target).error());
  const InodeView view(target->bytes());
  if (view.is_directory()) co_return fail(Errc::not_permitted);
  const FileState* const open = core_.find_file(inode);
  const bool gets_first = view.links() == 0 && open != nullptr && open->may_be_linked;
  if (view.links() == 0 && !gets_first) co_return fail(Errc::no_entry);
  if (view.links() >= links_max) co_return fail(Errc::too_many_links);
  auto place = co_await find_name(core_, *directory, name);
  if (!place) co_return fail(std::move(place).error());
  if (place->found) co_return fail(Errc::exist);
  if (core_.check_handles(*target)) CO_TRY_STATUS(tell_of_loss(inode));
  Needs needs;
  needs.directory_blocks = insert_blocks_max;
  auto alloc_group = co_await allocator_.pin(needs);
  if (!alloc_group) co_return fail(std::move(alloc_group).error());
  const std::int64_t now = core_.now();
  Transaction transaction(core_.cache);
  CO_TRY_STATUS(insert_name(core_, transaction, place->path, *alloc_group, name, inode,
                            entry_type(view.mode())));
  core_.touch_directory(transaction.edit(*directory), now);
  const MutableByteView bytes = transaction.edit(*target);
  InodeEditor(bytes).links(view.links() + 1);
  core_.touch_inode(bytes, now);
  if (gets_first) orphans_.remove(transaction, Orphan{OrphanKind::inode, raw(inode)});
  auto position = transaction.commit(*reservation);
  if (!position) co_return fail(std::move(position).error());
  if (FileState* file = core_.find_file(inode)) file->may_be_linked = false;
  cover_owners(reply.pins);
  reply.value = attributes_of(target->bytes(), core_.find_file(inode));
  co_return reply;
}

Task<Status> FileSystem::remove(InodeNumber parent, std::string name, bool directory,
                                ActsAs acts_as) {
  if (name == ".") co_return fail(Errc::invalid);
  if (name == "..") co_return fail(Errc::not_empty);
  auto reservation = co_await begin_change();
  if (!reservation) co_return fail(std::move(reservation).error());
  auto child = co_await pin_child(parent, name, Mode::exclusive);
  if (!child) co_return fail(std::move(child).error());
  if (!child->child) co_return fail(Errc::no_entry);
  CO_TRY_STATUS(check_sticky(child->directory, child->child, acts_as));
  const InodeView view(child->child.bytes());
  if (directory && !view.is_directory()) co_return fail(Errc::not_directory);
  if (!directory && view.is_directory()) co_return fail(Errc::is_directory);
  if (directory && view.directory_entries() > 0) co_return fail(Errc::not_empty);
  CO_TRY_STATUS(co_await orphans_.make_room(3));
  LinkDrop drop = plan_link_drop(child->child, 1);
  const std::int64_t now = core_.now();
  Transaction transaction(core_.cache);
  remove_name(transaction, child->name.path, child->name.found->cookie);
  MutableByteView bytes = transaction.edit(child->directory);
  core_.touch_directory(bytes, now);
  if (directory) InodeEditor(bytes).links(InodeView(bytes).links() - 1);
  drop_link(transaction, drop, 1, now);
  auto position = transaction.commit(*reservation);
  if (!position) co_return fail(std::move(position).error());
  after_link_drop(drop, *position);
  if (child->was_asked_for && !directory) {
    const std::uint64_t cookie = child->name.found->cookie;
    drop = {};
    *child = {};  // Its pins.
    tasks_.spawn(look_ahead_.follow_removal(parent, cookie));
  }
  co_return Status();
}

Task<Status> FileSystem::unlink(InodeNumber parent, std::string name, ActsAs acts_as) {
  return remove(parent, std::move(name), false, std::move(acts_as));
}
Task<Status> FileSystem::rmdir(InodeNumber parent, std::string name, ActsAs acts_as) {
  return remove(parent, std::move(name), true, std::move(acts_as));
}

Task<Result<Covered<std::vector<DirectoryEntry>>>> FileSystem::readdir(InodeNumber inode,
                                                                       std::uint64_t cookie,
                                                                       std::size_t max, bool plus) {
  auto pin = co_await core_.clerk.acquire(inode_lock(inode), Mode::shared);
  if (!pin) co_return fail(std::move(pin).error());
  auto directory = co_await load_named(inode);
  Covered<std::vector<DirectoryEntry>> reply;
  // Somebody's working directory that was removed elsewhere is empty, as one removed here.
  if (!directory && directory.error().code == Errc::stale) co_return reply;
  if (!directory) co_return fail(std::move(directory).error());
  const InodeView view(directory->bytes());
  if (!view.is_directory()) co_return fail(Errc::not_directory);
  reply.pins.push_back(std::move(*pin));
  if (view.links() == 0) co_return reply;
  const auto add = [&reply](std::string name, InodeNumber number, std::uint32_t type,
                            std::uint64_t at) {
    DirectoryEntry entry;
    entry.name = std::move(name);
    entry.inode = number;
    entry.type = type;
    entry.cookie = at;
    reply.value.push_back(std::move(entry));
  };
  if (cookie < format::cookie_dot && reply.value.size() < max) {
    add(".", inode, S_IFDIR, format::cookie_dot);
  }
  if (cookie < format::cookie_dotdot && reply.value.size() < max) {
    add("..", InodeNumber{view.parent()}, S_IFDIR, format::cookie_dotdot);
  }
  auto names = co_await list_names(core_, *directory, std::max(cookie, format::cookie_dotdot),
                                   max - reply.value.size());
  if (!names) co_return fail(std::move(names).error());
  for (ListedName& name : *names) {
    add(std::move(name.name), name.found.inode, std::uint32_t{name.found.type} << 12,
        name.found.cookie);
  }
  if (plus) {
    co_await add_attributes(reply.value, reply.pins);
    cover_owners(reply.pins);
  }
  co_return reply;
}

// Attributes of those whose lock comes without taking it from anybody.
Task<void> FileSystem::add_attributes(std::vector<DirectoryEntry>& entries,
                                      std::vector<Pin>& pins) {
  std::vector<std::size_t> indices;
  std::vector<InodeNumber> inodes;
  for (std::size_t i = 0; i < entries.size(); ++i) {
    if (entries[i].cookie <= format::cookie_dotdot || has_lost_data(entries[i].inode)) continue;
    indices.push_back(i);
    inodes.push_back(entries[i].inode);
  }
  std::vector<std::optional<Pin>> taken =
      co_await look_ahead_.take(std::move(inodes), /*is_try=*/true);
  for (std::size_t i = 0; i < taken.size(); ++i) {
    if (!taken[i]) continue;
    DirectoryEntry& entry = entries[indices[i]];
    const auto block = co_await core_.load_inode(entry.inode);
    if (!block) continue;  // The lookup that follows will tell.
    entry.attributes = attributes_of(block->bytes(), core_.find_file(entry.inode));
    pins.push_back(std::move(*taken[i]));
  }
}

}  // namespace plumeria::fs
