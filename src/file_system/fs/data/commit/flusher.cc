#include "file_system/fs/data/commit/flusher.h"

#include <utility>
#include <vector>

#include "runtime/base/coro/run_all.h"
#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::fs {
namespace {

// How many files are committed in parallel in the background. They share their flushes.
constexpr std::size_t commits_in_flight = 256;

}  // namespace

Task<void> Flusher::background(Callback each_round) {
  while (!lease_.is_stopping()) {
    each_round();
    // Commit only what is dirty now. Otherwise this round could go on for ever.
    const TimePoint begun = world_.clock.now();
    // This round's sync of the log makes truncations durable. If the new contents of a file that is
    // rewritten with O_TRUNC waited for their turn, any crash until then would leave it empty.
    files_.backdate_emptied(begun - write_back_interval_);
    while (!lease_.is_stopping() && co_await write_oldest(begun)) {
    }
    if (lease_.is_stopping()) break;
    // Changes without file data become durable within the interval as well.
    if (log_.end() > log_.durable()) {
      const Status synced = co_await log_.sync_all();
      if (!synced) break;
      if (budget_.is_exceeded()) continue;  // Writers came meanwhile.
    }
    if (lease_.is_stopping()) break;
    // The limit rises by itself if an expected snapshot does not come.
    if (!budget_.is_exceeded()) budget_.wake_throttled();
    write_back_.complete_expected_data();
    tasks_.spawn(discarder_.discard_if_due());
    tasks_.spawn(inode_count_.publish());
    tasks_.spawn(cache_.record_versions());
    allocator_.release_idle_locks();
    const TimePoint next = world_.clock.now() + write_back_interval_ / 2;
    const TimerId timer = world_.executor.at(next, [this] { budget_.wake_flusher(); });
    do {
      co_await budget_.next_flusher_wake();
    } while (!lease_.is_stopping() && world_.clock.now() < next && !budget_.is_half_dirty());
    world_.executor.cancel(timer);
  }
}

Task<void> Flusher::log_syncer() {
  while (!lease_.is_stopping()) {
    const LogPosition due = log_.end();
    const TimePoint begun = world_.clock.now(), next = begun + write_back_interval_ * 3 / 4;
    const TimerId timer = world_.executor.at(next, [this] { wake_syncer_.notify_all(); });
    co_await wake_syncer_.next();
    world_.executor.cancel(timer);
    if (!lease_.is_stopping() && log_.durable() < due) (void)co_await log_.sync_all();
    if (log_.durable() >= due) upcalls_.names_are_durable(begun);
  }
}

// Commits some of the files that are due: dirty for the write-back interval, or, when too much is
// dirty, the oldest that became dirty before `begun`. False if none is.
Task<bool> Flusher::write_oldest(TimePoint begun) {
  co_await change_gate_.wait_for_cache();
  const TimePoint latest = begun - (budget_.is_half_dirty() ? Duration(1) : write_back_interval_);
  std::vector<Task<Status>> commits;
  while (committing_ + commits.size() < commits_in_flight) {
    const std::optional<InodeNumber> inode = files_.take_oldest(latest);
    if (!inode) break;
    if (allocator_.is_alloc_group_away() && writer_.needs_alloc_group(*inode)) {
      without_alloc_group_.push_back(*inode);
    } else {
      commits.push_back(write_back_.write_aged(*inode));
    }
  }
  if (!without_alloc_group_.empty() && !std::exchange(awaits_alloc_group_, true)) {
    tasks_.spawn(write_when_alloc_group_is_back());
  }
  if (commits.empty()) co_return false;
  // A commit may still have to wait for an allocation group that a dead mount holds. The next
  // commits may not need that group, so the wait for these ones has a deadline.
  const auto left = std::make_shared<std::size_t>(commits.size());
  for (Task<Status>& commit : commits) tasks_.spawn(count_commit(std::move(commit), left));
  const TimePoint end = world_.clock.now() + write_back_interval_ / 2;
  const TimerId timer = world_.executor.at(end, [this] { committed_.notify_all(); });
  while (*left > 0 && (world_.clock.now() < end || committing_ >= commits_in_flight / 2)) {
    co_await committed_.next();
  }
  world_.executor.cancel(timer);
  co_return true;
}

// Waits for the allocation group on behalf of all files that need it. If each commit waited itself,
// it would keep its log reservation and its place among the commits in flight.
Task<void> Flusher::write_when_alloc_group_is_back() {
  rarely<"fs: write-back waits for its allocation group">();
  while (!without_alloc_group_.empty() && !lease_.is_stopping()) {
    (void)co_await allocator_.pin({});  // If this fails, the commits will see the error.
    std::vector<Task<Status>> commits;
    while (!without_alloc_group_.empty() && !lease_.is_stopping() &&
           commits.size() < commits_in_flight) {
      commits.push_back(write_back_.write_aged(without_alloc_group_.front()));
      without_alloc_group_.pop_front();
    }
    (void)co_await run_all(world_.executor, std::move(commits));
  }
  awaits_alloc_group_ = false;
}

Task<void> Flusher::count_commit(Task<Status> commit, std::shared_ptr<std::size_t> left) {
  ++committing_;
  (void)co_await commit;
  --committing_;
  --*left;
  committed_.notify_all();
}

}  // namespace plumeria::fs
