#include "file_system/fs/data/sharing/hand_over.h"

#include <absl/strings/str_cat.h>

#include <optional>
#include <utility>

#include "runtime/base/log/log.h"
#include "runtime/base/testing/fault.h"

namespace plumeria::fs {
namespace {

// Before a snapshot, dirty files are committed in rounds until a round is short.
constexpr int preparations_max = 8;
constexpr Duration preparation_is_short = 20ms;
// Whoever opens a snapshot replays its logs, so a log that has more bytes is trimmed first.
constexpr std::uint64_t snapshot_log_max = 256u << 10;

}  // namespace

template <class Leaving>
Task<void> HandOver::hand_over(Leaving leaving) {
  do {
    auto settled = co_await settle(leaving);
    if (settled) {
      release(leaving, *std::move(settled));
      co_return;
    }
    if (!lease_.is_lost()) co_await sleep_for(world_, back_off(leaving, settled.error()));
  } while (!lease_.is_lost());
}

HandOver::HandOver(HandOverUses uses) : HandOverUses(uses) {
  clerk_.ranges().on_leaving([this](clerk::LeavingRanges bytes) {
    tasks_.spawn(hand_over(ranged_files_.begin_release(std::move(bytes))));
  });
}

Task<void> HandOver::prepare_release(LockName name, Mode keep) {
  const Lock lock{name, keep};
  return name.lock_class == LockClass::inode ? hand_over(InodeLock{lock}) : hand_over(lock);
}

Duration HandOver::back_off(const Lock& lock, const Error& why) {
  log_error(absl::StrCat("cannot write back ", lock::to_string(lock.name),
                         " to give it up: ", why.message()));
  return 1s;
}

// ---- The lock of an inode ----

// Repeats until nothing is dirty under the lock but what travels with it, and no operation runs
// under it without a pin.
Task<Result<Transfers::Settled>> HandOver::settle(InodeLock lock) {
  const InodeNumber inode{lock.name.number};
  const bool writes_blocks = !planted(Fault::release_before_flush);
  related_locks_.release_begins(inode, lock.keep);
  // The next write through this file's handle upgrades the lock, and releases it for that.
  if (lock.keep != Mode::none && files_[inode].handles().writers > 0) {
    held_.prepare_to_protect(inode);
  }
  for (;;) {
    auto preparing = holds_.run_alone(inode, transfers_.prepare(inode, lock.keep));
    const Result<Transfers::Prepared> prepared = co_await preparing;
    if (!prepared && prepared.error().code == Errc::again) {
      co_await sleep_for(world_, Refusals::retry_pause);
      continue;
    }
    CO_TRY_STATUS(prepared);
    files_.shared(inode);
    const FileRef file = files_.get(inode);
    const LogPosition prepared_at = log_.end();
    if (has_logged_data(inode)) logged_data_.write_behind();  // beside the inode
    if (writes_blocks) CO_TRY_STATUS(co_await cache_.write_back(lock.name));
    // Ordered data are in place by now, or have become deferred data.
    if (has_logged_data(inode) && !planted(Fault::deferred_data_withheld)) {
      CO_TRY_STATUS(co_await logged_data_.write_deferred(inode));
    }
    if (lock.keep == Mode::none) {
      if (has_logged_data(inode)) CO_TRY_STATUS(co_await logged_data_.retire(inode));
      co_await held_.protect(inode);
    } else if (is_written_program(inode)) {
      co_await held_.protect(inode);
    }
    // A commit under the revoke may have begun and ended meanwhile.
    if (file->last_record() > prepared_at) continue;
    std::optional<Transfers::Settled> settled = transfers_.settle(*prepared);
    if (holds_.has_unpinned(inode) || (writes_blocks && cache_.is_dirty(lock.name))) continue;
    if (settled) co_return *std::move(settled);
  }
}

void HandOver::release(InodeLock lock, Transfers::Settled settled) {
  const InodeNumber inode{lock.name.number};
  if (!files_.needs_commit(inode)) ranged_files_.lock_released(inode, lock.keep);
  if (!files_[inode].is_dirty()) images_.send(inode, lock.keep);  // A delta has its own image.
  if (lock.keep != Mode::none) return release_data(inode, lock.keep);
  transfers_.send(std::move(settled));
  files_.forget_tail(inode);
  release(lock, WrittenBack{});
  release_data(inode, lock.keep);
}

// See "Data that outlast a revoke" in docs/design/file-data.md.
void HandOver::release_data(InodeNumber inode, Mode keep) {
  const LockName name = inode_lock(inode);
  const bool is_same = files_.has_same_data(inode);
  files_.lock_lowered(inode);
  bool retains = false;
  if (keep == Mode::none && !planted(Fault::clean_data_survive_revoke)) {
    if (clerk_.is_revoked(name)) data_cache_.revoked({raw(inode)});
    if (!is_same) data_cache_.invalidate(inode);
    retains = is_same && (data_cache_.retain(inode) || upcalls_.may_have_pages(inode));
  }
  if (is_same) clerk_.declare_unchanged(name, retains);
}

// Any other file needs its writer lock only at the release that a chmod(2) would cause.
bool HandOver::is_written_program(InodeNumber inode) const {
  if (files_[inode].handles().writers == 0) return false;
  const BlockRef block = inodes_.cached(inode);
  return !block || is_executable(block);
}

bool HandOver::has_logged_data(InodeNumber inode) const {
  if (!logged_data_.holds_any()) return false;
  const BlockRef block = inodes_.cached(inode);
  return !block || logged_data_.holds_any_of(InodeView(block.bytes()));
}

// ---- Other locks ----

Task<Result<HandOver::WrittenBack>> HandOver::settle(Lock lock) {
  if (lock.name == preparation_lock) {
    CO_TRY_STATUS(co_await prepare_for_snapshot());
  } else if (lock.name == freeze_lock) {
    CO_TRY_STATUS(co_await write_back_.write_all(Reason::snapshot));
  } else {
    CO_TRY_STATUS(co_await cache_.write_back(lock.name));
  }
  // The next owner of an allocation group may reuse its free small blocks, so the log must not hold
  // data for them.
  if (lock.name.lock_class == LockClass::alloc_group && logged_data_.holds_any()) {
    const std::uint64_t bytes =
        format::units_per_alloc_group(Unit::small_block) * format::block_size;
    const disk::SegmentRange blocks{LoggedData::small_blocks.segment, lock.name.number * bytes,
                                    (lock.name.number + 1) * bytes};
    CO_TRY_STATUS(co_await logged_data_.retire(blocks));
  }
  co_return WrittenBack();
}

void HandOver::release(Lock lock, WrittenBack) {
  if (lock.name.lock_class == LockClass::alloc_group) allocator_.released(lock.name.number);
  if (lock.name == freeze_lock) budget_.end_snapshot();
  if (lock.keep != Mode::none) return;
  // Every mount holds these two: to hear of the next snapshot, and so that none can take itself for
  // the only one.
  const bool is_always_held = lock.name == preparation_lock || lock.name == presence_lock;
  if (is_always_held && !lease_.is_stopping()) tasks_.spawn(change_gate_.fetch(lock.name));
  cache_.drop(lock.name);
}

// Operations go on meanwhile, so something is always left dirty. The freeze then has to wait only
// for that remainder.
Task<Status> HandOver::prepare_for_snapshot() {
  budget_.expect_snapshot();
  for (int round = 0; round < preparations_max; ++round) {
    const TimePoint begun = world_.clock.now();
    CO_TRY_STATUS(co_await write_back_.write_all(Reason::snapshot));
    if (round == 0 && log_.status().used > snapshot_log_max) {
      (void)co_await cache_.empty_log();  // The snapshot is right without it.
    }
    if (world_.clock.now() - begun < preparation_is_short) break;
  }
  budget_.expect_snapshot();
  co_return Status();
}

}  // namespace plumeria::fs
