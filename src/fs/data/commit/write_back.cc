#include "fs/data/commit/write_back.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "base/coro/run_all.h"
#include "base/log/log.h"
#include "base/testing/fault.h"
#include "base/testing/rare.h"
#include "fs/data/blocks/data_writer.h"
#include "fs/data/blocks/refusals.h"
#include "fs/data/file/data_cache.h"
#include "fs/data/file/deltas.h"
#include "fs/data/ranges/ranged_files.h"
#include "fs/orphans/orphans.h"

namespace plumeria::fs {
namespace {

// How many files commit_all_dirty() commits in parallel.
constexpr std::size_t commits_per_batch = 512;
// For this long after expect_snapshot(), no more may be dirty than can be written during the pause.
constexpr Duration snapshot_expected_for = 2s;
constexpr std::uint64_t dirty_data_careful = 8u << 20;
// How long a sync of the whole mount waits for removed files to be freed.
constexpr Duration freeing_at_sync_max = 5s;
// Refused changes hold up a revoke until this long after their first refusal. Whoever waits may be
// about to make room, or may have locked the directory in which somebody else would.
constexpr Duration refusal_holds_lock_for = 5s;
// How often changes are tried again in the background if they fail although the disk has space.
constexpr std::uint32_t io_retries_max = 30;

}  // namespace

// There is no need to wait for the lock: a revoke commits the data itself, and a file whose lock is
// pinned is left to commit_overdue().
Task<Status> WriteBack::commit_one(InodeNumber inode) {
  const bool is_due = co_await is_attempt_due(inode);
  bool is_pinned = false;
  if (is_due && core_.ranged_files->has_changes(inode)) {
    (void)co_await core_.ranged_files->commit(inode);
  } else if (is_due) {
    const auto pin = core_.clerk.try_local(inode_lock(inode), Mode::exclusive);
    if (pin) (void)co_await commit_or_keep(inode);
    is_pinned = !pin;
  }
  FileState* file = core_.find_file(inode);
  if (file != nullptr && file->is_dirty() && !core_.lease_lost) {
    core_.becomes_dirty(*file);
    if (file->refusal && refused_.insert(inode).second) clean_.notify_all();
    const bool may_wait = is_pinned && !core_.stopping && core_.clerk.usable();
    if (may_wait && !std::exchange(file->is_overdue, true)) tasks_.spawn(commit_overdue(inode));
  }
  core_.forget_if_idle(inode);
  co_return Status();
}

// Data that cannot fit are not sent again, because a part of them would take what space there is.
Task<bool> WriteBack::is_attempt_due(InodeNumber inode) {
  const FileState* file = core_.find_file(inode);
  if (file == nullptr || !file->refusal) {
    refused_.erase(inode);
    co_return true;
  }
  Refusal& refusal = *file->refusal;
  if (core_.world.clock.now() < refusal.next_retry) co_return false;
  refusal.next_retry = core_.world.clock.now() + retry_pause;
  clean_.notify_all();  // The refused data may have grown beyond the limit.
  if (refusal.why.code != Errc::no_space) {
    ++refusal.io_retries;
    co_return true;
  }
  const std::uint64_t bytes = file->dirty.bytes();
  const Result<disk::Usage> usage = co_await core_.disk.usage();
  co_return !usage || usage->available >= bytes;
}

// Queues for the lock of a file that is read or written without a pause, which is never free.
Task<void> WriteBack::commit_overdue(InodeNumber inode) {
  rarely<"fs: write-back queues for a lock that is in use">();
  const auto pin = co_await core_.clerk.acquire_unless_revoked(inode_lock(inode), Mode::exclusive);
  if (pin) (void)co_await commit_or_keep(inode);
  if (FileState* file = core_.find_file(inode)) file->is_overdue = false;
  core_.forget_if_idle(inode);
  clean_.notify_all();
}

bool WriteBack::keeps(const Refusal& refusal, bool is_lock_wanted) const {
  if (refusal.io_retries >= io_retries_max) return false;
  if (planted(Fault::transfer_forgotten_after_failure)) return false;
  return !is_lock_wanted || core_.world.clock.now() - refusal.since < refusal_holds_lock_for;
}

Task<Status> WriteBack::commit_or_keep(InodeNumber inode) {
  const Status status = co_await commit_data(core_, inode, SmallData::flushed);
  if (status || !is_refusal(core_, status.error())) co_return status;
  const FileState* file = core_.find_file(inode);
  if (file == nullptr || !file->refusal || keeps(*file->refusal, /*is_lock_wanted=*/false)) {
    co_return Status();
  }
  co_return co_await give_up(inode);
}

// An inode that is damaged or gone cannot be marked, but fails on every mount without that.
Task<Status> WriteBack::give_up(InodeNumber inode) {
  FileState& file = core_.file(inode);
  const Status marked = co_await mark_refused(core_, file);
  if (!marked && marked.error().code != Errc::corrupt && marked.error().code != Errc::stale) {
    co_return marked;
  }
  co_return co_await lose_changes(file, core_.find_inode(inode));
}

Task<Status> WriteBack::lose_changes(FileState& file, BlockRef block) {
  rarely<"fs: changes that the disk refuses are given up">();
  const Error why = file.refusal->why;
  if (on_loss_) on_loss_(file.inode, why);
  discard_changes(file);
  lost_data_.note_lost(file.inode, cause_of(why));
  if (block) lost_data_.note_reported(block);
  upcalls_.lost_data(file.inode);
  // Writes that did go out must not be retried once another mount may own their blocks.
  co_return co_await core_.disk.flush_retained();
}

void WriteBack::discard_changes(FileState& file) {
  file.forget_changes();
  core_.count_dirty(file);
  core_.clean_tails.erase(file.inode);  // Some may have been written.
  if (file.segment != 0) orphans_.abandon(std::exchange(file.segment, 0));
  core_.data_cache->invalidate(file.inode);
}

void WriteBack::report_unwritten() {
  for (const InodeNumber inode : core_.dirty_files()) {
    const FileState* file = core_.find_file(inode);
    if (file != nullptr && file->refusal && on_loss_) on_loss_(inode, file->refusal->why);
  }
}

// Files that were just removed may be the ones that fail, or may have the space that is missing.
Task<Status> WriteBack::commit_everything() {
  const Commit commit = std::bind_front(&WriteBack::commit_or_fail, this);
  const Status status = co_await commit_all_dirty(commit);
  if (status || status.error().code != Errc::no_space) co_return status;
  co_await orphans_.catch_up(core_.world.clock.now() + freeing_at_sync_max);
  co_return co_await commit_all_dirty(commit);
}

Task<Status> WriteBack::commit_or_fail(InodeNumber inode) {
  CO_TRY_STATUS(co_await core_.ranged_files->commit(inode));
  if (!core_.needs_commit(inode)) co_return Status();
  CO_TRY(const Pin pin, co_await core_.clerk.acquire(inode_lock(inode), Mode::exclusive));
  CO_TRY_STATUS(co_await commit_data(core_, inode, SmallData::flushed));
  core_.forget_if_idle(inode);
  co_return Status();
}

Task<Status> WriteBack::commit_all_dirty(Commit commit) {
  Status status;
  const std::vector<InodeNumber> dirty = core_.dirty_files();
  for (auto next = dirty.begin(); next != dirty.end();) {
    std::vector<Task<Status>> commits;
    for (; next != dirty.end() && commits.size() < commits_per_batch; ++next) {
      commits.push_back(commit(*next));
    }
    const Status committed = co_await run_all(core_.world.executor, std::move(commits));
    clean_.notify_all();
    if (!committed && core_.lease_lost) co_return committed;
    if (status) status = committed;
  }
  const Status synced = co_await core_.log.sync_all();
  co_return status ? synced : status;
}

Task<Status> WriteBack::sync_everything() {
  const std::uint64_t reported =
      lost_data_.losses_synced();  // Calls that overlap all report a loss.
  // Even a sync of an unchanged log would queue behind a write to a disk that is away.
  if (core_.log.durable() < core_.orphans->log_end_without_reclaiming() ||
      !core_.dirty_files().empty()) {
    CO_TRY_STATUS(co_await commit_everything());
  }
  // As on a local disk, the space of removed files is free after a sync.
  co_await orphans_.catch_up(core_.world.clock.now() + freeing_at_sync_max);
  co_return lost_data_.report_to_sync(reported);
}

void WriteBack::expect_snapshot() {
  snapshot_expected_until_ = core_.world.clock.now() + snapshot_expected_for;
}

bool WriteBack::awaits_snapshot() const {
  return snapshot_expected_until_ != TimePoint{} &&
         core_.world.clock.now() < snapshot_expected_until_;
}

std::uint64_t WriteBack::dirty_data_max() const {
  if (!awaits_snapshot()) return dirty_data_max_;
  return std::min(dirty_data_max_, dirty_data_careful);
}

// The request is sent back when a revoke of its inode begins. Waiting on would deadlock: the revoke
// waits for the request, and the file's data are not written before the revoke.
Task<Status> WriteBack::wait_while_too_dirty(InodeNumber inode, Access access) {
  while (access == Access::normal && core_.dirty_bytes > dirty_data_max() && !core_.lease_lost) {
    if (core_.clerk.revoking(inode_lock(inode))) co_return fail(Errc::again);
    CO_TRY_STATUS(check_refused_bytes());
    wake_.notify_all();
    co_await clean_.next();
  }
  co_return Status();
}

Status WriteBack::check_refused_bytes() {
  std::erase_if(refused_, [this](InodeNumber inode) {
    const FileState* file = core_.find_file(inode);
    return file == nullptr || !file->refusal;
  });
  std::uint64_t bytes = 0;
  for (const InodeNumber inode : refused_) {
    const FileState& file = core_.file(inode);
    bytes += file.dirty.bytes();
    if (bytes > dirty_data_max_) return fail(cause_of(file.refusal->why), file.refusal->why.what);
  }
  return {};
}

Task<void> WriteBack::wait_for_cache() {
  while (!core_.lease_lost && !core_.stopping && core_.cache.pressure() >= 1.0) {
    wake_trimmer_.notify_all();
    co_await clean_.next();
  }
}

// A checkpoint writes changed blocks to their places and trims the log.
Task<void> WriteBack::trimmer() {
  while (!core_.stopping) {
    if (core_.log.is_scarce() || core_.cache.pressure() > 0.5) {
      const Status status = co_await core_.cache.checkpoint();
      if (!status) {
        log_error(absl::StrCat("cannot write metadata back: ", status.error().message()));
        co_await sleep_for(core_.world, 1s);
      } else if (co_await core_.log.sync_all(); core_.log.is_scarce()) {
        // What remains belongs to operations that are under way.
        co_await sleep_for(core_.world, 10ms);
      }
      clean_.notify_all();
      continue;
    }
    co_await wake_trimmer_.next();
  }
}

}  // namespace plumeria::fs
