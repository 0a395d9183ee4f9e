#include "file_system/fs/namespace/creation.h"

#include <absl/strings/str_cat.h>
#include <fcntl.h>
#include <sys/stat.h>

#include <algorithm>
#include <cstring>

#include "file_system/fs/namespace/names.h"
#include "file_system/fs/xattr/owner_checks.h"
#include "file_system/fs/xattr/permissions.h"
#include "runtime/base/log/log.h"

namespace plumeria::fs {
namespace {

// How often a creation on a full disk searches for a usable inode. Others may take what it finds.
constexpr int inode_searches_max = 8;

// The generation of a new inode: never 0, and of 32 bits like the kernel's. It is random, as on
// ext4, so that a file handle cannot be guessed. It is not `last`, that of the number's last file.
std::uint64_t new_generation(Random& random, std::uint64_t last) {
  while (true) {
    const std::uint64_t generation = random.next() >> 32;
    if (generation != 0 && generation != last) return generation;
  }
}

}  // namespace

// Takes the inode into use. Its times are the last Lease::store_time(), as are those of its name.
Attributes Creation::format_new(Transaction& transaction, const BlockRef& block,
                                const PinnedAllocGroup& alloc_group, const InodeView& parent,
                                const NewInode& kind) {
  const std::uint64_t number = block->id().number, version = alloc_group.next_version();
  MutableByteView bytes = transaction.edit(block);
  const std::uint64_t last_generation = InodeView(bytes).generation();
  format::format_block(bytes, format::BlockType::inode, number, version);
  const bool directory = S_ISDIR(kind.mode);
  const bool inherits_group = (parent.mode() & S_ISGID) != 0;
  std::uint32_t mode = kind.mode;
  if (inherits_group && directory) mode |= S_ISGID;
  const bool runs_as_group = !directory && (mode & S_ISGID) != 0 && (mode & S_IXGRP) != 0;
  // If the caller's groups cannot be found out, the bit stays. The kernel has made the same check,
  // and has refreshed the directory's attributes for it.
  if (inherits_group && runs_as_group &&
      !OwnerChecks(upcalls_, kind.caller, parent).may_set_gid(parent.gid()).value_or(true)) {
    mode &= ~std::uint32_t{S_ISGID};
  }
  const std::int64_t now = lease_.last_store_time();
  const InodeState* const redone = lease_.redone(InodeNumber{number});
  InodeEditor editor(bytes);
  editor.stored_size(parent.stored_size());
  editor.generation(redone ? redone->generation : new_generation(random_, last_generation));
  editor.mode(mode);
  editor.links(directory ? 2 : kind.has_name ? 1 : 0);
  editor.uid(kind.caller.uid);
  editor.gid(inherits_group ? parent.gid() : kind.caller.gid);
  editor.rdev(kind.rdev);
  editor.quota_tag(parent.quota_tag());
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
  allocator_.use(transaction, alloc_group, Unit::inode, number);
  return logged_attributes(InodeView(bytes));
}

// The inherited access lists, or the end of a long symlink.
Result<XattrBlocks> Creation::first_xattrs(format::Xattrs inherited, const InodeView& parent,
                                           const NewInode& kind) {
  // A directory inherits a long list twice.
  if (!XattrStore::may_have(inherited)) return fail(Errc::no_space);
  if (kind.target.size() > parent.inline_capacity()) {
    inherited.emplace(format::target_end_name,
                      to_bytes(as_bytes(kind.target).subspan(parent.inline_capacity())));
  }
  return XattrBlocks{{}, std::move(inherited)};
}

Status Creation::add_name(Transaction& transaction, DirectoryPath& path,
                          const PinnedAllocGroup& alloc_group, const std::string& name,
                          const Attributes& inode) {
  TRY_STATUS(directories_.insert_name(transaction, path, alloc_group, name, inode.inode,
                                      entry_type(inode.mode)));
  touch_directory(transaction.edit(path.inode), raw(inode.ctime), S_ISDIR(inode.mode) ? 1 : 0);
  related_locks_.named(number_of(path.inode.bytes()), inode.inode);
  return {};
}

void Creation::created(InodeNumber inode) {
  files_.created(inode);
  lost_data_.forget(inode);
}

Task<Result<Covered<Attributes>>> Creation::make(InodeNumber parent, std::string name,
                                                 NewInode kind) {
  if (kind.has_name) CO_TRY_STATUS(check_name(name));
  // The search for an allocation group takes many round trips. Other mounts would wait for them if
  // it were made under the directory's lock.
  if (!allocator_.has_alloc_group()) co_await allocator_.refill(/*stays=*/false);
  related_locks_.request_ahead(parent);  // The disk may have to be asked for its free space.
  // On a full disk, a free inode will do if it still has its space from an earlier use.
  const Status has_space = co_await free_space_.wait_for_space(2 * format::block_size);
  if (!has_space) {
    if (has_space.error().code != Errc::no_space || !kind.has_name)
      co_return fail(has_space.error());
    CO_TRY_STATUS(co_await free_space_.try_for_space_in_reserve());
  }
  QuotaDemand demand = shares_.demand();
  for (int searches = 0;;) {
    CO_TRY_STATUS(co_await shares_.obtain(demand));
    CO_TRY(ChangeGate::Change reservation, co_await change_gate_.begin_change());
    CO_TRY(Pin directory_pin, co_await clerk_.acquire(inode_lock(parent), Mode::exclusive));
    CO_TRY(const BlockRef directory, co_await loader_.load_parent(parent));
    CO_TRY_STATUS(check_parent(directory.bytes()));
    CO_TRY(NamePath place, co_await directories_.find_name(directory, name));
    if (place.found) co_return fail(Errc::exist);
    const InodeView parent_view(directory.bytes());
    if (S_ISDIR(kind.mode) && parent_view.links() >= links_max)
      co_return fail(Errc::too_many_links);
    CO_TRY(Inheritance inherited,
           co_await inheritance(xattr_store_, directory, kind.mode, kind.caller.umask));
    CO_TRY(const XattrBlocks xattrs, first_xattrs(std::move(inherited.xattrs), parent_view, kind));
    const Amount charge = format::charge_of_new(parent_view.quota_tag(), S_ISREG(kind.mode),
                                                xattrs.blocks_missing()) +
                          (kind.has_name ? charge_of_name(place.path, name) : Amount());
    if (!demand.cover(parent_view.quota_id(), charge)) continue;
    Needs needs;
    needs.inodes = 1;
    needs.stays = !has_space;
    needs.directory_blocks = insert_blocks_max + xattrs.blocks_missing();
    CO_TRY(PinnedAllocGroup alloc_group, co_await allocator_.pin(needs));
    auto fresh = allocator_.pick_inode(alloc_group);
    if (!fresh) {
      alloc_group.pin.drop();
      directory_pin.drop();
      co_await allocator_.refill(needs.stays);
      continue;
    }
    if (!has_space) {
      CO_TRY(const bool has_place, co_await allocator_.has_place(fresh->number));
      if (!has_place) {
        if (++searches > inode_searches_max) co_return fail(Errc::no_space);
        fresh->pin.drop();
        alloc_group.pin.drop();
        directory_pin.drop();
        CO_TRY_STATUS(co_await allocator_.refill_with_placed(needs));
        continue;
      }
    }
    if (!kind.has_name) CO_TRY_STATUS(co_await orphans_.reserve_entries(1));
    if (!journal_.may_take_effect(kind.caller.request)) co_return fail(Errc::interrupted);
    const BlockRef block =
        cache_.create(format::inode_block(raw(fresh->number)), inode_lock(fresh->number));
    auto entry = journal_.begin(CallKind::make, kind.caller.request, {block, directory});
    (void)lease_.store_time();
    Transaction transaction(cache_);
    Covered<Attributes> reply;
    kind.mode = inherited.mode;
    reply.value = format_new(transaction, block, alloc_group, parent_view, kind);
    CO_TRY_STATUS(xattr_store_.save_xattrs(transaction, block, xattrs, &alloc_group));
    if (kind.has_name) {
      CO_TRY_STATUS(add_name(transaction, place.path, alloc_group, name, reply.value));
    } else {
      orphans_.add(transaction, Orphan{OrphanKind::inode, raw(fresh->number)});
    }
    CO_TRY_STATUS(transaction.commit(reservation));
    demand.charged();
    created(fresh->number);
    entry.name = name;
    entry.flags = kind.rdev;
    if (!kind.target.empty()) entry.data = SharedBytes::copy_of(as_bytes(kind.target));
    journal_.end(entry);
    if (kind.has_name) CO_TRY_STATUS(co_await change_gate_.end_change_of_names());
    reply.pins.reserve(3);
    reply.pins.push_back(std::move(directory_pin));
    reply.pins.push_back(std::move(fresh->pin));
    co_return reply;
  }
}

Task<Result<Covered<Attributes>>> Creation::mknod(InodeNumber parent, std::string name,
                                                  std::uint32_t mode, std::uint32_t rdev,
                                                  Caller caller) {
  if ((mode & S_IFMT) == 0) mode |= S_IFREG;
  const std::uint32_t type = mode & S_IFMT;
  if (type != S_IFREG && type != S_IFIFO && type != S_IFSOCK && type != S_IFCHR &&
      type != S_IFBLK) {
    co_return fail(Errc::invalid);
  }
  NewInode kind{.mode = mode, .rdev = rdev, .caller = std::move(caller)};
  co_return co_await make(parent, std::move(name), std::move(kind));
}

Task<Result<Covered<Attributes>>> Creation::mkdir(InodeNumber parent, std::string name,
                                                  std::uint32_t mode, Caller caller) {
  return make(parent, std::move(name), {.mode = (mode & 07777) | S_IFDIR, .caller = caller});
}

Task<Result<Covered<Attributes>>> Creation::symlink(InodeNumber parent, std::string name,
                                                    std::string target, Caller caller) {
  if (target.empty()) co_return fail(Errc::no_entry);
  if (target.size() > symlink_max) co_return fail(Errc::name_too_long);
  NewInode kind{.mode = S_IFLNK | 0777, .target = std::move(target), .caller = std::move(caller)};
  co_return co_await make(parent, std::move(name), std::move(kind));
}

Task<Result<Operations::CreateReply>> Creation::create(InodeNumber parent, std::string name,
                                                       std::uint32_t mode, std::uint32_t flags,
                                                       Caller caller) {
  for (std::optional<InodeNumber> may_run;;) {
    if (may_run) CO_TRY_STATUS(co_await programs_.ask(*may_run, RunningPrograms::Use::write));
    may_run.reset();
    NewInode kind{.mode = (mode & 07777) | S_IFREG, .caller = caller, .has_name = !name.empty()};
    auto made = co_await make(parent, name, std::move(kind));
    if (made) {
      Operations::CreateReply reply;
      const bool may_be_linked = name.empty() && (flags & O_EXCL) == 0;
      reply.handle =
          open_files_.add_handle(made->value.inode, made->value.generation, flags, may_be_linked);
      if (name.empty()) orphans_.reclaim_when_unused(made->value.inode);
      reply.entry = std::move(*made);
      co_return reply;
    }
    if (made.error().code != Errc::exist || (flags & O_EXCL) != 0) {
      co_return fail(std::move(made).error());
    }
    // Another mount was faster: open what is there.
    Pin freeze_pin;
    if ((flags & O_TRUNC) != 0) {
      CO_TRY(freeze_pin, co_await clerk_.acquire(freeze_lock, Mode::shared));
    }
    CO_TRY(auto existing, co_await lookup_.pin_child(parent, name, Mode::exclusive));
    if (!existing.child) continue;
    const InodeNumber inode = existing.name.found->inode;
    const InodeView view(existing.child.bytes());
    if (view.is_directory()) co_return fail(Errc::is_directory);
    if (!view.is_regular()) co_return fail(Errc::stale, absl::StrCat("inode ", raw(inode)));
    const bool reads = (flags & O_ACCMODE) != O_WRONLY;
    const bool writes = (flags & O_ACCMODE) != O_RDONLY || (flags & O_TRUNC) != 0;
    CO_TRY(const bool may,
           co_await is_granted(xattr_store_, existing.child, caller, reads, writes));
    if (!may && caller.uid != 0) co_return fail(Errc::access);
    CO_TRY_STATUS(lost_data_.check_lost(inode));
    CO_TRY_STATUS(files_.check_handles(existing.child));
    if (writes && !programs_.check(existing.child, RunningPrograms::Use::write)) {
      may_run = inode;
      continue;
    }
    if ((flags & O_TRUNC) != 0) {
      if (!journal_.may_take_effect(caller.request)) co_return fail(Errc::interrupted);
      const Caller* unprivileged = caller.uid != 0 ? &caller : nullptr;
      CO_TRY_STATUS(
          co_await attributes_.truncate(inode, existing.child, 0, unprivileged, caller.request));
    }
    Operations::CreateReply reply;
    reply.handle = open_files_.add_handle(inode, view.generation(), flags);
    reply.entry.value = files_.view(existing.child.bytes()).attributes();
    access_times_.show(reply.entry.value);
    reply.entry.pins.push_back(std::move(existing.directory_pin));
    reply.entry.pins.push_back(std::move(existing.child_pin));
    co_return reply;
  }
}

void Creation::make_whiteout(Transaction& transaction, const PinnedAllocGroup& alloc_group,
                             const BlockRef& block, ByteView parent) {
  const NewInode kind{.mode = S_IFCHR};
  format_new(transaction, block, alloc_group, InodeView(parent), kind);
  created(InodeNumber{block->id().number});
}

}  // namespace plumeria::fs
