// Opens each snapshot at its first use, and closes it when it is idle.
//
// A snapshot is in use only while an operation runs in it. Open files and the kernel's inodes do
// not keep it open: their numbers name the snapshot, so their next request opens it again.
//
// Threads    The executor's.
// Ownership  Borrows the store, the clock and the executor. Owns the snapshots that are open.
// Errors     Errc::stale if the snapshot has been deleted. A failed open is tried again by the next
//            use.
#pragma once

#include <map>
#include <memory>
#include <type_traits>

#include "node/snapdir/snapshot_store.h"
#include "runtime/base/coro/alarm.h"
#include "runtime/base/coro/async.h"

namespace plumeria::snapdir {

class OpenSnapshots {
 public:
  static constexpr Duration idle_timeout = 10s;
  // `ls -l` opens every snapshot. So all but this many, the most recently used, close much sooner.
  static constexpr std::size_t kept_max = 8;
  static constexpr Duration surplus_timeout = 200ms;

  OpenSnapshots(SnapshotStore& store, const Clock& clock, Executor& executor)
      : store_(store), clock_(clock), executor_(executor) {}

  // Returns the result of `call(snapshot)`, which returns a Task of a Result. The caller drops
  // any pins in the result before it waits again.
  template <class Call>
  std::invoke_result_t<Call&, OpenSnapshot&> run(disk::SnapshotId id, Call call);

  // How many are open, or being opened.
  std::size_t size() const { return entries_.size(); }

 private:
  struct Entry {
    explicit Entry(Executor& executor) : opening(executor) {}
    Mutex opening;
    std::unique_ptr<OpenSnapshot> snapshot;  // null until it is open
    std::size_t users = 0;
    TimePoint last_used{};
  };

  // release() follows each acquire(), also one that fails.
  Task<Result<OpenSnapshot*>> acquire(disk::SnapshotId id);
  void release(disk::SnapshotId id);
  Task<Error> explain(disk::SnapshotId id, Error error);
  void close_idle();

  SnapshotStore& store_;
  const Clock& clock_;
  Executor& executor_;
  std::map<disk::SnapshotId, Entry> entries_;
  Alarm alarm_{executor_, [this] { close_idle(); }};
  TaskScope closing_;
};

template <class Call>
std::invoke_result_t<Call&, OpenSnapshot&> OpenSnapshots::run(disk::SnapshotId id, Call call) {
  const Result<OpenSnapshot*> snapshot = co_await acquire(id);
  Error error = snapshot ? Error{Errc::again, ""} : snapshot.error();
  // Errc::again: the snapshot's own clerk is giving an unused lock back (fs/operations.h, "Retry").
  while (snapshot && error.code == Errc::again) {
    auto result = co_await call(**snapshot);
    if (result) {
      release(id);
      co_return result;
    }
    error = std::move(result).error();
    co_await yield_to(executor_);
  }
  release(id);
  const Error explained = co_await explain(id, std::move(error));
  co_return fail(explained);
}

}  // namespace plumeria::snapdir
