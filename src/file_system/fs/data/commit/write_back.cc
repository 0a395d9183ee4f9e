#include "file_system/fs/data/commit/write_back.h"

#include <utility>
#include <vector>

#include "runtime/base/coro/run_all.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::fs {
namespace {

// How many files write_all() commits in parallel.
constexpr std::size_t commits_per_batch = 512;
// How long a sync of the whole mount waits for removed files to be freed.
constexpr Duration freeing_at_sync_max = 5s;

}  // namespace

Task<Status> WriteBack::write_aged(InodeNumber inode) {
  bool is_due = true;
  if (const FileRef refused = files_.find(inode); refused && refused->refusal()) {
    is_due = co_await refusals_.is_retry_due(*refused);
  }
  Status done;
  if (is_due) done = co_await committer_.commit(inode, Reason::age);
  const FileRef file = files_.find(inode);
  if (!file || !file->is_dirty() || lease_.is_lost()) co_return Status();
  file->requeue();
  const bool is_pinned = !done && done.error().code == Errc::busy;
  const bool may_wait = is_pinned && !lease_.is_stopping() && clerk_.usable();
  if (may_wait && file->begin_overdue()) tasks_.spawn(write_overdue(inode));
  co_return Status();
}

// Queues for the lock of a file that is read or written without a pause, which is never free.
Task<void> WriteBack::write_overdue(InodeNumber inode) {
  rarely<"fs: write-back queues for a lock that is in use">();
  (void)co_await committer_.commit(inode, Reason::overdue);
  if (const FileRef file = files_.find(inode)) file->end_overdue();
}

bool WriteBack::complete_expected_data() {
  expectations_.forget_checks_of_idle_files(world_.clock.now());
  for (const InodeNumber inode : expectations_.take_unfinished()) {
    ++completing_;
    tasks_.spawn(complete_expected_data(inode));
  }
  return completing_ > 0;
}

// Once anybody else wants the lock, the next step waits for the flusher's next round.
Task<void> WriteBack::complete_expected_data(InodeNumber inode) {
  rarely<"fs: expected data are completed in the background">();
  for (bool goes_on = true; goes_on && !lease_.is_stopping();) {
    const Status added = co_await add_expected_data(inode);
    goes_on =
        added && clerk_.is_undisputed(inode_lock(inode)) && expectations_.take_unfinished(inode);
  }
  --completing_;
}

// Any commit that nobody waits for calls Expectations::complete(), so a clean file is made dirty.
Task<Status> WriteBack::add_expected_data(InodeNumber inode) {
  CO_TRY(const ChangeGate::Change change, co_await change_gate_.begin_change());
  CO_TRY(const Pin pin, co_await clerk_.acquire(inode_lock(inode), Mode::exclusive));
  CO_TRY(const BlockRef block, co_await inodes_.load(inode));
  const InodeView view(block.bytes());
  if (!ExpectedData::of(view).is_incomplete() || lease_.is_stopping()) co_return Status();
  if (!files_.needs_commit(inode)) files_.get(inode)->expect_later(view, {});
  co_return co_await committer_.commit(inode, Reason::edit);
}

Task<void> WriteBack::free_cut_tails() {
  const auto has_one = [this](InodeNumber inode) { return files_[inode].changes().cut_tail; };
  if (std::ranges::any_of(files_.dirty_files(), has_one)) (void)co_await write_all(Reason::age);
}

Task<Status> WriteBack::write_all(Reason reason) {
  Status status;
  const std::vector<InodeNumber> dirty = files_.dirty_files();
  for (auto next = dirty.begin(); next != dirty.end();) {
    std::vector<Task<Status>> commits;
    for (; next != dirty.end() && commits.size() < commits_per_batch; ++next) {
      commits.push_back(reason == Reason::age ? write_aged(*next)
                                              : committer_.commit(*next, reason));
    }
    const Status committed = co_await run_all(world_.executor, std::move(commits));
    if (!committed && lease_.is_lost()) co_return committed;
    if (status) status = committed;
  }
  const Status synced = co_await log_.sync_all();
  co_return status ? synced : status;
}

// Files that were just removed may be the ones that fail, or may have the space that is missing.
Task<Status> WriteBack::make_durable() {
  const Status status = co_await write_all(Reason::sync);
  if (status || status.error().code != Errc::no_space) co_return status;
  co_await orphans_.catch_up(world_.clock.now() + freeing_at_sync_max);
  co_return co_await write_all(Reason::sync);
}

Task<Status> WriteBack::sync_everything() {
  expectations_.forget_checks();
  const std::uint64_t reported =
      lost_data_.losses_synced();  // Calls that overlap all report a loss.
  // Even a sync of an unchanged log would queue behind a write to a disk that is away.
  if (log_.durable() < orphans_.log_end_without_reclaiming() || !files_.dirty_files().empty()) {
    CO_TRY_STATUS(co_await make_durable());
  }
  // As on a local disk, the space of removed files is free after a sync.
  co_await orphans_.catch_up(world_.clock.now() + freeing_at_sync_max);
  co_return lost_data_.report_to_sync(reported);
}

}  // namespace plumeria::fs
