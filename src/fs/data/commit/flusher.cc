#include "fs/data/commit/flusher.h"

#include <utility>
#include <vector>

#include "base/coro/run_all.h"
#include "base/testing/fault.h"
#include "base/testing/rare.h"
#include "fs/data/blocks/data_writer.h"

namespace plumeria::fs {
namespace {

// How many files are committed in parallel in the background. They share their flushes.
constexpr std::size_t commits_in_flight = 256;

}  // namespace

Task<void> Flusher::background() {
  while (!core_.stopping) {
    transfers_.commit_overdue();
    // Commit only what is dirty now. Otherwise this round could go on for ever.
    const TimePoint begun = core_.world.clock.now();
    make_emptied_files_due(begun);
    while (!core_.stopping && co_await commit_oldest(begun)) {
    }
    if (core_.stopping) break;
    // Changes without file data become durable within the interval as well.
    if (core_.log.end() > core_.log.durable()) {
      const Status synced = co_await core_.log.sync_all();
      if (!synced) break;
      if (core_.dirty_bytes > write_back_.dirty_data_max()) continue;  // Writers came meanwhile.
    }
    if (core_.stopping) break;
    // The data that kept writers waiting may have been removed instead of written.
    if (core_.dirty_bytes <= write_back_.dirty_data_max()) write_back_.notify_clean();
    tasks_.spawn(discarder_.discard_if_due());
    tasks_.spawn(inode_count_.publish());
    tasks_.spawn(core_.cache.record_versions());
    allocator_.release_idle_locks();
    const TimePoint next = core_.world.clock.now() + write_back_interval_ / 2;
    const TimerId timer = core_.world.executor.at(next, [this] { write_back_.wake_flusher(); });
    do {
      co_await write_back_.next_flusher_wake();
    } while (!core_.stopping && core_.world.clock.now() < next && !write_back_.is_half_dirty());
    core_.world.executor.cancel(timer);
  }
}

Task<void> Flusher::log_syncer() {
  while (!core_.stopping) {
    const LogPosition due = core_.log.end();
    const TimePoint next = core_.world.clock.now() + write_back_interval_ * 3 / 4;
    const TimerId timer = core_.world.executor.at(next, [this] { wake_syncer_.notify_all(); });
    co_await wake_syncer_.next();
    core_.world.executor.cancel(timer);
    if (!core_.stopping && core_.log.durable() < due) (void)co_await core_.log.sync_all();
  }
}

// This round's sync of the log makes the truncations durable. If the new contents of a file that is
// rewritten with O_TRUNC waited for their usual turn, any crash until then would leave it empty.
void Flusher::make_emptied_files_due(TimePoint begun) {
  const TimePoint due = begun - write_back_interval_;
  for (const InodeNumber inode : std::exchange(core_.emptied_files, {})) {
    FileState* file = core_.find_file(inode);
    if (file == nullptr || !file->is_dirty() || file->dirty_since <= due) continue;
    if (planted(Fault::emptied_file_not_due)) continue;
    file->dirty_since = due;
    core_.dirty_order.push_front({due, inode});
  }
}

// Commits some of the files that are due: dirty for the write-back interval, or, when too much is
// dirty, the oldest that became dirty before `begun`. False if none is.
Task<bool> Flusher::commit_oldest(TimePoint begun) {
  co_await write_back_.wait_for_cache();
  const auto is_due = [&](const Core::DirtySince& entry) {
    if (write_back_.is_half_dirty()) return entry.since < begun;
    return entry.since <= begun - write_back_interval_;
  };
  std::vector<Task<Status>> commits;
  auto& order = core_.dirty_order;
  while (!order.empty() && is_due(order.front()) &&
         committing_ + commits.size() < commits_in_flight) {
    const Core::DirtySince entry = order.front();
    order.pop_front();
    const FileState* file = core_.find_file(entry.inode);
    if (file == nullptr || !file->is_dirty() || file->dirty_since != entry.since) continue;
    if (allocator_.is_alloc_group_away() && commit_needs_alloc_group(core_, *file)) {
      without_alloc_group_.push_back(entry.inode);
    } else {
      commits.push_back(write_back_.commit_one(entry.inode));
    }
  }
  if (!without_alloc_group_.empty() && !std::exchange(awaits_alloc_group_, true)) {
    tasks_.spawn(commit_when_alloc_group_is_back());
  }
  if (commits.empty()) co_return false;
  // A commit may still have to wait for an allocation group that a dead mount holds. The next
  // commits may not need that group, so the wait for these ones has a deadline.
  const auto left = std::make_shared<std::size_t>(commits.size());
  for (Task<Status>& commit : commits) tasks_.spawn(count_commit(std::move(commit), left));
  const TimePoint end = core_.world.clock.now() + write_back_interval_ / 2;
  const TimerId timer = core_.world.executor.at(end, [this] { committed_.notify_all(); });
  while (*left > 0 && (core_.world.clock.now() < end || committing_ >= commits_in_flight / 2)) {
    co_await committed_.next();
  }
  core_.world.executor.cancel(timer);
  co_return true;
}

// Waits for the allocation group on behalf of all files that need it. If each commit waited itself,
// it would keep its log reservation and its place among the commits in flight.
Task<void> Flusher::commit_when_alloc_group_is_back() {
  rarely<"fs: write-back waits for its allocation group">();
  while (!without_alloc_group_.empty() && !core_.stopping) {
    (void)co_await allocator_.pin({});  // If this fails, the commits will see the error.
    std::vector<Task<Status>> commits;
    while (!without_alloc_group_.empty() && !core_.stopping && commits.size() < commits_in_flight) {
      commits.push_back(write_back_.commit_one(without_alloc_group_.front()));
      without_alloc_group_.pop_front();
    }
    (void)co_await run_all(core_.world.executor, std::move(commits));
    if (core_.dirty_bytes <= write_back_.dirty_data_max()) write_back_.notify_clean();
  }
  awaits_alloc_group_ = false;
}

Task<void> Flusher::count_commit(Task<Status> commit, std::shared_ptr<std::size_t> left) {
  ++committing_;
  (void)co_await commit;
  --committing_;
  --*left;
  committed_.notify_all();
  // Waking writers while too much is dirty would make them wake the flusher again at once, and both
  // would spin while all files are pinned.
  if (core_.dirty_bytes <= write_back_.dirty_data_max()) write_back_.notify_clean();
}

}  // namespace plumeria::fs
