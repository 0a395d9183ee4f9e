#include "fs/data/sharing/hand_over.h"

#include <absl/strings/str_cat.h>

#include <functional>

#include "base/log/log.h"
#include "base/testing/fault.h"
#include "fs/data/blocks/refusals.h"
#include "fs/data/file/data_cache.h"
#include "fs/data/ranges/ranged_files.h"

namespace plumeria::fs {
namespace {

// Before a snapshot, dirty files are committed in rounds until a round is short.
constexpr int preparations_max = 8;
constexpr Duration preparation_is_short = 20ms;
// Whoever opens a snapshot replays its logs, so a log that has more bytes is trimmed first.
constexpr std::uint64_t snapshot_log_max = 256u << 10;

}  // namespace

Task<void> Revokes::prepare_release(LockName name, Mode keep) {
  for (;;) {
    Status status;
    if (name.lock_class == LockClass::inode) {
      status = co_await write_back_inode(InodeNumber{name.number}, keep);
    } else if (name == preparation_lock) {
      status = co_await prepare_for_snapshot();
    } else if (name == freeze_lock) {
      status = co_await commit_files();
    } else {
      status = co_await core_.cache.write_back(name);
      // The next owner of an allocation group may reuse its free small blocks, so the log must not
      // hold data for them.
      const bool has_blocks = name.lock_class == LockClass::alloc_group && logged_data_.holds_any();
      if (status && has_blocks) status = co_await logged_data_.retire();
    }
    if (status) break;
    if (core_.lease_lost) co_return;
    log_error(absl::StrCat("cannot write back ", lock::to_string(name),
                           " to give it up: ", status.error().message()));
    co_await sleep_for(core_.world, 1s);
    if (core_.lease_lost) co_return;
  }
  if (name.lock_class == LockClass::alloc_group) allocator_.released(name.number);
  // Request the lock again for the next snapshot. It is granted when this one is made.
  if (name == preparation_lock && keep == Mode::none && !core_.stopping) {
    tasks_.spawn(change_gate_.fetch(preparation_lock));
  }
  // Every mount holds this lock, so that none can take itself for the only one.
  if (name == presence_lock && keep == Mode::none && !core_.stopping)
    tasks_.spawn(change_gate_.fetch(presence_lock));
  if (name == freeze_lock) write_back_.end_snapshot();
  if (keep != Mode::none) co_return;
  core_.cache.drop(name);
  if (name.lock_class == LockClass::inode && !planted(Fault::clean_data_survive_revoke)) {
    if (core_.clerk.is_revoked(name)) core_.data_cache->revoked({name.number});
    core_.data_cache->invalidate(InodeNumber{name.number});
  }
}

// Repeats until nothing is dirty under the inode's lock but what travels with it, and no operation
// runs under it without a pin.
Task<Status> Revokes::write_back_inode(InodeNumber inode, Mode keep) {
  for (;;) {
    while (holds_.has_unpinned(inode)) co_await holds_.next_change();
    holds_.begin_write_back(inode);
    const bool sends = transfers_.may_skip_commit(inode, keep);
    Task<Status> committing = sends ? transfers_.prepare(inode) : commit_for_release(inode);
    Status committed = co_await committing;
    holds_.end_write_back(inode);
    if (!committed && committed.error().code == Errc::again) {
      co_await sleep_for(core_.world, WriteBack::retry_pause);
      continue;
    }
    if (!committed) co_return committed;
    write_back_.notify_clean();
    core_.never_shared.erase(inode);
    core_.forget_if_idle(inode);
    if (!planted(Fault::release_before_flush)) {
      CO_TRY_STATUS(co_await core_.cache.write_back(inode_lock(inode)));
    }
    if (keep == Mode::none) CO_TRY_STATUS(co_await retire_logged_data(inode));
    if (keep == Mode::none) co_await held_.protect(inode);
    // send() needs the block that may_release() has seen, and a mere look could evict it.
    const BlockRef kept = core_.find_inode(inode);
    // A synchronous write under the revoke may have begun and ended meanwhile.
    const bool dirty =
        !transfers_.may_release(inode, keep, sends) ||
        (core_.cache.is_dirty(inode_lock(inode)) && !planted(Fault::release_before_flush));
    if (holds_.has_unpinned(inode) || dirty) continue;
    if (!core_.needs_commit(inode)) core_.ranged_files->lock_released(inode);
    if (keep == Mode::none) transfers_.send(inode);
    if (keep == Mode::none) core_.clean_tails.erase(inode);
    co_return Status();
  }
}

// Errc::again if the disk refuses changes that are still worth another attempt.
Task<Status> Revokes::commit_for_release(InodeNumber inode) {
  CO_TRY_STATUS(co_await write_back_.commit_or_keep(inode));
  const FileState* file = core_.find_file(inode);
  if (file == nullptr || !file->refusal) co_return Status();
  CO_TRY(const bool travels, co_await transfers_.pass_on_refused(inode));
  if (travels) co_return Status();
  if (write_back_.keeps(*file->refusal, /*is_lock_wanted=*/true)) co_return fail(Errc::again);
  co_return co_await write_back_.give_up(inode);
}

// Retires the file's logged data before another mount may change them.
Task<Status> Revokes::retire_logged_data(InodeNumber inode) {
  const BlockRef block = core_.cache.find(format::inode_block(raw(inode)));
  const bool has_any = block ? logged_data_.holds_any_of(format::InodeView(block.bytes()))
                             : logged_data_.holds_any();
  if (has_any) CO_TRY_STATUS(co_await logged_data_.retire());
  co_return Status();
}

// Operations go on meanwhile, so something is always left dirty. The freeze then has to wait only
// for that remainder.
Task<Status> Revokes::prepare_for_snapshot() {
  write_back_.expect_snapshot();
  for (int round = 0; round < preparations_max; ++round) {
    const TimePoint begun = core_.world.clock.now();
    CO_TRY_STATUS(co_await commit_files());
    if (round == 0 && core_.log.status().used > snapshot_log_max) {
      (void)co_await core_.cache.empty_log();  // The snapshot is right without it.
    }
    if (core_.world.clock.now() - begun < preparation_is_short) break;
  }
  write_back_.expect_snapshot();
  co_return Status();
}

Task<Status> Revokes::commit_files() {
  return write_back_.commit_all_dirty(std::bind_front(&Revokes::commit_dirty, this));
}

Task<Status> Revokes::commit_dirty(InodeNumber inode) {
  const Status ranged = co_await core_.ranged_files->commit(inode);
  if (!ranged) co_return is_refusal(core_, ranged.error()) ? Status() : ranged;
  for (;;) {
    if (!core_.needs_commit(inode)) co_return Status();
    auto pin = co_await core_.clerk.acquire_unless_revoked(inode_lock(inode), Mode::exclusive);
    if (pin) {
      CO_TRY_STATUS(co_await write_back_.commit_or_keep(inode));
      core_.forget_if_idle(inode);
      co_return Status();
    }
    if (pin.error().code != Errc::again) co_return fail(std::move(pin).error());
    // The revoke commits the file, or sends a delta.
    if (core_.clerk.revoking(inode_lock(inode))) co_await change_gate_.next_lock_change();
  }
}

}  // namespace plumeria::fs
