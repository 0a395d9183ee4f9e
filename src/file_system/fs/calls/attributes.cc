#include "file_system/fs/calls/attributes.h"

#include <absl/strings/str_cat.h>
#include <sys/stat.h>

#include <algorithm>

#include "file_system/fs/xattr/owner_checks.h"
#include "file_system/fs/xattr/permissions.h"
#include "lock_service/clerk/changes/notices.h"

namespace plumeria::fs {
namespace {

class UnprivilegedCaller final : public Unprivileged {
 public:
  explicit UnprivilegedCaller(const Caller& caller) : caller_(caller) {}
  bool is_in_group(std::uint32_t gid) const override {
    return caller_.uid == 0 || caller_.gid == gid || std::ranges::count(caller_.groups, gid) > 0;
  }

 private:
  const Caller& caller_;
};

// What a write, a truncation or a change of owner leaves of the mode: no suid, and no sgid where it
// means "run as the group".
std::uint32_t without_suid(std::uint32_t mode) {
  if (S_ISDIR(mode)) return mode;
  mode &= ~std::uint32_t{S_ISUID};
  if ((mode & S_IXGRP) != 0) mode &= ~std::uint32_t{S_ISGID};
  return mode;
}

// Whether the sgid bit that without_suid() leaves must be cleared too, because the caller is not in
// the file's group.
bool has_foreign_sgid(const InodeView& view, const Caller& caller) {
  if (view.is_directory() || (without_suid(view.mode()) & S_ISGID) == 0) return false;
  return !UnprivilegedCaller(caller).is_in_group(view.gid());
}

}  // namespace

// This fails too for a file that has lost data: a size without those data would make a read(2) end
// early instead of failing.
Task<Result<Covered<Attributes>>> InodeAttributes::getattr(InodeNumber inode) {
  CO_TRY_STATUS(lost_data_.check_lost_if_same_file(inode));
  co_await make_sure_of_space(inode);
  CO_TRY(Pin pin, co_await clerk_.acquire(inode_lock(inode), Mode::shared));
  CO_TRY_STATUS(lost_data_.check_lost_if_same_file(inode));
  auto reply = co_await attributes(inode);
  if (reply) reply->pins.push_back(std::move(pin));
  co_return reply;
}

Task<Result<Covered<Attributes>>> InodeAttributes::getattr_under_revoke(InodeNumber inode) {
  CO_TRY_STATUS(co_await clerk_.wait_until_lease_lasts());
  // The revoke may be over by the time this runs. Another may begin, and wait for this.
  if (clerk_.held(inode_lock(inode)) == Mode::none) {
    CO_TRY_STATUS(lost_data_.check_lost_if_same_file(inode));
    CO_TRY(DataHolds::Hold hold,
           co_await holds_.hold_data(inode, Mode::shared, Access::under_revoke));
    auto reply = co_await attributes(inode);
    if (reply && hold.pin) reply->pins.push_back(std::move(hold.pin));
    co_return reply;
  }
  const DataHolds::UnderRevoke under_revoke(holds_, inode, Mode::shared);
  co_return co_await attributes(inode);
}

Task<Result<Covered<Attributes>>> InodeAttributes::getattr_unless_revoked(InodeNumber inode,
                                                                          Mode mode) {
  CO_TRY_STATUS(lost_data_.check_lost_if_same_file(inode));
  co_await make_sure_of_space(inode);
  CO_TRY(DataHolds::Hold hold, co_await holds_.hold_data(inode, mode, Access::normal));
  CO_TRY_STATUS(lost_data_.check_lost_if_same_file(inode));
  auto reply = co_await attributes(inode);
  if (reply) reply->pins.push_back(std::move(hold.pin));
  co_return reply;
}

// Makes st_blocks exact, because the kernel caches it until the next change. After an error it
// remains a guess.
Task<void> InodeAttributes::make_sure_of_space(InodeNumber inode) {
  const auto is_guessed = [this, inode] {
    if (!files_[inode].is_dirty()) return false;
    const BlockRef block = inodes_.cached(inode);
    return block && files_.view(block.bytes()).is_space_guessed();
  };
  if (!is_guessed()) co_return;
  const auto pin = co_await clerk_.acquire_unless_revoked(inode_lock(inode), Mode::exclusive);
  // The measurement writes in place, which a sealed file must not be.
  if (pin && files_.is_sealed(inode)) (void)co_await committer_.commit(inode, Reason::order);
  if (pin && is_guessed()) co_await extents_.measure_space(inode);
}

Task<Result<Covered<Attributes>>> InodeAttributes::attributes(InodeNumber inode) {
  CO_TRY(const BlockRef block, co_await loader_.load_named(inode));
  Covered<Attributes> reply;
  reply.value = files_.view(block.bytes()).attributes();
  co_return reply;
}

Task<Result<Covered<Attributes>>> InodeAttributes::setattr(InodeNumber inode, Changes changes,
                                                           Caller caller, Access access,
                                                           Growth* growth, bool* has_new_owners) {
  auto attempt = [=, this, by = std::move(caller)] {
    return shares_.with_demand(by.request, [=, this](QuotaDemand& demand) {
      return try_setattr(inode, changes, by, access, demand, growth, has_new_owners);
    });
  };
  // A revoke cannot wait for other mounts. It needs a truncation only if the file has had a writer.
  if (!changes.size || access == Access::under_revoke) return attempt();
  return programs_.admit(inode, RunningPrograms::Use::write, std::move(attempt));
}

Task<Result<Covered<Attributes>>> InodeAttributes::try_setattr(InodeNumber inode, Changes changes,
                                                               const Caller& caller, Access access,
                                                               QuotaDemand& demand, Growth* growth,
                                                               bool* has_new_owners) {
  CO_TRY_STATUS(changes.size ? lost_data_.check_lost(inode)
                             : lost_data_.check_lost_if_same_file(inode));
  if (changes.size && *changes.size > file_size_max) co_return fail(Errc::file_too_big);
  Covered<Attributes> reply;
  ChangeGate::Change change;
  DataHolds::Hold hold;
  if (changes.size) {
    if (access == Access::normal) co_await change_gate_.wait_for_cache();
    CO_TRY(change.freeze_pin, co_await change_gate_.hold_freeze_lock(inode, access));
    CO_TRY(DataHolds::Hold held, co_await holds_.hold_data(inode, Mode::exclusive, access));
    CO_TRY_STATUS(lost_data_.check_lost(inode));
    hold.pin = std::move(held.pin);
    if (held.under_revoke) hold.under_revoke.emplace(*std::move(held.under_revoke));
  } else {
    CO_TRY(change, co_await change_gate_.begin_change());
    CO_TRY(hold.pin, co_await clerk_.acquire(inode_lock(inode), Mode::exclusive));
    CO_TRY_STATUS(lost_data_.check_lost_if_same_file(inode));
  }
  CO_TRY(const BlockRef block, co_await loader_.load_named(inode));
  const InodeView view(block.bytes());
  OwnerChecks checks(upcalls_, caller, view);
  CO_TRY_STATUS(co_await checks.check_setattr(xattr_store_, block, changes));
  if (changes.size && files_[inode].handles().writers == 0) {
    CO_TRY_STATUS(programs_.check(block, RunningPrograms::Use::write));
  }
  const bool changes_owners = changes.uid.value_or(view.uid()) != view.uid() ||
                              changes.gid.value_or(view.gid()) != view.gid();
  const bool is_announced = changes_owners && view.is_regular();
  if (has_new_owners != nullptr && view.is_directory()) {
    *has_new_owners =
        changes_owners || ((changes.mode.value_or(view.mode()) ^ view.mode()) & S_ISVTX) != 0;
  }
  if (view.is_directory()) changes.kill_suid = false;  // As chown_common() in Linux's fs/open.c.
  // A bare kill_suid comes either ahead of a write(2), which clears the bits itself, or from a
  // chown(2) that changes nothing. Only the owner may clear them that way.
  const bool only_kills = changes.kill_suid && !changes.size && !changes.uid && !changes.gid;
  const bool kills_sgid = changes.kill_suid && !changes.mode && has_foreign_sgid(view, caller);
  if (only_kills && caller.uid != 0 && caller.uid != view.uid()) {
    changes.kill_suid = false;
  } else if (kills_sgid) {
    changes.mode = view.mode() & 07777 & ~std::uint32_t{S_ISGID};
  }
  const std::uint64_t before = files_.view(block.bytes()).size();
  if (view.is_regular() && !demand.cover_growth(block, before, changes.size.value_or(0))) {
    co_return fail(Errc::needs_share);
  }
  if (growth != nullptr && std::exchange(*growth, Growth::covered) == Growth::refused) {
    co_return fail(Errc::io);
  }
  if (access == Access::normal) {
    const bool shrinks = changes.size.value_or(before) < before;
    const auto purpose = shrinks ? FreeSpace::Purpose::removal : FreeSpace::Purpose::change;
    const Status has_space = co_await free_space_.take_space_for_copy(block, purpose);
    // A truncation that has been answered meanwhile must go on.
    if (!files_[inode].anticipated_size()) CO_TRY_STATUS(has_space);
  }
  // Programs such as make and rsync judge a file by that time, so it must not outlive the data.
  if ((changes.mtime || changes.mtime_now) && !changes.size) {
    CO_TRY_STATUS(co_await committer_.commit(inode, Reason::order));
  }
  if (!journal_.may_take_effect(caller.request)) co_return fail(Errc::interrupted);
  if (changes.size) {
    CO_TRY_STATUS(files_.check_handles(block));
    if (view.is_directory()) co_return fail(Errc::is_directory);
    if (!view.is_regular()) co_return fail(Errc::invalid);
    const Caller* unprivileged = changes.kill_suid ? &caller : nullptr;
    CO_TRY_STATUS(co_await truncate(inode, block, *changes.size, unprivileged, caller.request));
    files_.get(inode)->keep(demand.take());
    if (*changes.size == before && !changes.mtime && !changes.mtime_now) changes.mtime_now = true;
    budget_.wake_flusher();
    wal::Reservation& reservation = change;
    CO_TRY(reservation, co_await log_.reserve(operation_log_bytes, /*for_revoke=*/true));
  }
  CO_TRY_STATUS(co_await set_attributes(inode, changes, change, caller.request));
  if (is_announced) clerk_.notices().announce({raw(inode)});
  // A truncation is left out, or a crash would leave a file that is rewritten empty more often.
  if (!changes.size) related_locks_.changed(inode);
  // While the file is open for writing, the close makes a truncation durable.
  if (change_gate_.syncs_attributes() && (!changes.size || files_[inode].handles().writers == 0)) {
    static_cast<wal::Reservation&>(change) = {};
    if (changes.size) CO_TRY_STATUS(co_await committer_.commit(inode, Reason::order));
    CO_TRY_STATUS(co_await change_gate_.end_change_of_attributes());
  }
  reply.value = files_.view(block.bytes()).attributes();
  if (hold.pin) reply.pins.push_back(std::move(hold.pin));
  co_return reply;
}

std::optional<Attributes> InodeAttributes::anticipate_size(InodeNumber inode, std::uint64_t size,
                                                           std::uint64_t request, Growth& growth) {
  if (!clerk_.lasts() || clerk_.held(inode_lock(inode)) != Mode::exclusive) return {};
  const BlockRef block = inodes_.cached(inode);
  if (!block || files_[inode].handles().writers == 0 || !files_.check_handles(block)) return {};
  const bool grows =
      !format::charge_of_growth(files_.view(block.bytes()).attributes().size, size).empty();
  const bool has_quota = InodeView(block.bytes()).quota_id() != QuotaId::none;
  if (grows && has_quota && growth != Growth::covered) {
    growth = Growth::refused;
    return {};
  }
  if (!journal_.may_take_effect(request)) return {};
  files_.get(inode)->anticipate_size(size);
  return files_.view(block.bytes()).attributes();
}

void InodeAttributes::end_anticipated_size(InodeNumber inode) {
  if (const FileRef file = files_.find(inode)) file->anticipate_size(std::nullopt);
}

Task<Status> InodeAttributes::truncate(InodeNumber inode, BlockRef block, std::uint64_t size,
                                       const Caller* unprivileged, std::uint64_t request) {
  std::optional<UnprivilegedCaller> by;
  if (unprivileged != nullptr) by.emplace(*unprivileged);
  const Unprivileged* const writer = by ? &*by : nullptr;
  CO_TRY_STATUS(co_await kill_privileges(inode, block, writer, request));
  auto entry = journal_.begin(CallKind::resize, request, {block});
  files_.data_change(inode);
  const std::uint64_t before = files_.view(block.bytes()).size();
  bool has_cut_tail = false;
  if (size == 0 && before > 0) {
    CO_TRY(has_cut_tail, co_await extents_.make_empty(block));
  } else {
    CO_TRY(const EditableInode editable, co_await committer_.make_editable(block));
    CO_TRY(has_cut_tail, co_await extents_.truncate(editable, size));
  }
  journal_.end(entry);
  if (has_cut_tail) co_await extents_.free_cut_tail(block);
  announce_size(inode, before, size);
  if (size == 0) lost_data_.forget(inode);  // The lost data would be gone now anyway.
  // This lock comes after those of allocation groups. A suspended mount must answer without it.
  if (!format::charge_of_growth(size, before).empty() && clerk_.usable()) {
    const QuotaId tree = InodeView(block.bytes()).quota_id();
    (void)co_await shares_.pin_to_remove(tree);
  }
  co_return Status();
}

// The kernel writes no page back while a truncation is unanswered, so the lock of a file with dirty
// pages cannot go to a listener meanwhile. A size that was anticipated hides the one before.
void InodeAttributes::announce_size(InodeNumber inode, std::uint64_t before, std::uint64_t size) {
  using enum lock::FileChangeKind;
  clerk::Notices& notices = clerk_.notices();
  if (files_[inode].anticipated_size()) {
    notices.announce({raw(inode)});
  } else if (size > before) {
    notices.announce({raw(inode), grown, size});
  } else if (size < before) {
    notices.announce({raw(inode), upcalls_.may_have_dirty_pages(inode) ? cut : unspecified, size});
  }
}

// Requires: the inode is held exclusively.
Task<Status> InodeAttributes::set_attributes(InodeNumber inode, const Changes& changes_by_reference,
                                             wal::Reservation& reservation, std::uint64_t request) {
  const Changes changes = changes_by_reference;
  CO_TRY(const BlockRef block, co_await loader_.load_named(inode));
  CO_TRY(const EditableInode editable, co_await committer_.make_editable(block));
  std::optional<XattrBlocks> xattrs;
  if (InodeView(block.bytes()).xattr_block() != 0 &&
      (changes.mode || changes.kill_suid || changes.kill_capabilities)) {
    CO_TRY(xattrs, co_await follow_attributes(xattr_store_, block, changes));
    CO_TRY_STATUS(co_await xattr_store_.reserve_log_to_save(&*xattrs, &reservation));
  }
  const std::int64_t now = lease_.store_time();
  auto entry = journal_.begin(CallKind::attributes, request, {block});
  Transaction transaction(cache_);
  if (xattrs) CO_TRY_STATUS(xattr_store_.save_xattrs(transaction, block, *xattrs, nullptr));
  const InodeView view(block.bytes());
  const std::int64_t next_mtime = next_time_stamp(files_.view(block.bytes()).mtime_floor(), now);
  InodeEditor editor = editable.edit(transaction, now);
  std::uint32_t mode = view.mode();
  if (changes.mode) mode = (mode & S_IFMT) | (*changes.mode & 07777);
  if (changes.kill_suid) mode = without_suid(mode);
  editor.mode(mode);
  if (changes.uid) editor.uid(*changes.uid);
  if (changes.gid) editor.gid(*changes.gid);
  const FileRef file = files_.find(inode);
  // This makes the file's entry in the table of access times void. A redo passes the inode's atime
  // with every change of attributes.
  const bool is_same_atime = lease_.is_redoing() && changes.atime == WallTime{view.atime()};
  if (changes.atime_now || (changes.atime && !is_same_atime)) {
    editor.atime_sets(static_cast<std::uint16_t>(view.atime_sets() + 1));
  }
  if (changes.atime_now) editor.atime(now);
  if (changes.atime) editor.atime(raw(*changes.atime));
  if (changes.mtime || changes.mtime_now) {
    editor.mtime(changes.mtime ? raw(*changes.mtime) : next_mtime);
    if (file) file->mtime_set();
  }
  CO_TRY(const LogPosition position, transaction.commit(reservation));
  if (file) file->logged(position);
  entry.flags = changes.kill_suid || changes.kill_capabilities ? 1 : 0;
  journal_.end(entry);
  co_return Status();
}

Task<Result<std::string>> InodeAttributes::readlink(InodeNumber inode) {
  CO_TRY(const Pin pin, co_await clerk_.acquire(inode_lock(inode), Mode::shared));
  CO_TRY(const BlockRef block, co_await loader_.load_named(inode));
  const InodeView view(block.bytes());
  if (!view.is_symlink()) co_return fail(Errc::invalid);
  std::string target(as_text(view.inline_data()));
  if (target.size() == view.size()) co_return target;
  CO_TRY(const auto end, co_await xattr_store_.load_xattr(block, format::target_end_name));
  if (end) target += as_text(*end);
  if (target.size() != view.size()) {
    co_return fail(Errc::corrupt, absl::StrCat("inode ", raw(inode), " (the end of a symlink)"));
  }
  co_return target;
}

// This happens before the data change, and durably: neither an error nor a crash may leave a
// changed program with its privileges.
Task<Status> InodeAttributes::kill_privileges(InodeNumber inode, BlockRef block,
                                              const Unprivileged* by, std::uint64_t request) {
  if (lease_.is_redoing()) co_return Status();  // What was removed has an entry of its own.
  const InodeView view(block.bytes());
  std::uint32_t mode = by != nullptr ? without_suid(view.mode()) : view.mode();
  if (by != nullptr && (mode & S_ISGID) != 0 && !by->is_in_group(view.gid())) {
    mode &= ~std::uint32_t{S_ISGID};
  }
  const bool kills_ids = mode != view.mode();
  if (!kills_ids && view.xattr_block() == 0) co_return Status();
  CO_TRY(const auto capabilities, co_await xattr_store_.load_xattr(block, capability_name));
  if (!kills_ids && !capabilities) co_return Status();
  Changes changes;
  if (kills_ids) changes.mode = mode & 07777;
  changes.kill_capabilities = true;
  CO_TRY(wal::Reservation reservation, co_await log_.reserve(operation_log_bytes, true));
  CO_TRY_STATUS(co_await set_attributes(inode, changes, reservation, request));
  co_return co_await log_.sync_all();
}

}  // namespace plumeria::fs
