#include "node/snapdir/open_snapshots.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "runtime/base/number.h"

namespace plumeria::snapdir {
namespace {

Task<void> close_and_destroy(std::unique_ptr<OpenSnapshot> snapshot) { co_await snapshot->close(); }

}  // namespace

Task<Result<OpenSnapshot*>> OpenSnapshots::acquire(disk::SnapshotId id) {
  Entry& entry = entries_.try_emplace(id, executor_).first->second;
  ++entry.users;
  const Mutex::Guard guard = co_await entry.opening.lock();
  if (entry.snapshot == nullptr) {
    CO_TRY(entry.snapshot, co_await store_.open(id));
  }
  co_return entry.snapshot.get();
}

void OpenSnapshots::release(disk::SnapshotId id) {
  Entry& entry = entries_.at(id);
  entry.last_used = clock_.now();
  if (--entry.users > 0) return;
  if (entry.snapshot == nullptr) {
    entries_.erase(id);
  } else {
    alarm_.set(entry.last_used + (entries_.size() > kept_max ? surplus_timeout : idle_timeout));
  }
}

Task<Error> OpenSnapshots::explain(disk::SnapshotId id, Error error) {
  if (error.code != Errc::io) co_return error;
  const Result<bool> exists = co_await store_.exists(id);
  if (exists && !*exists) error.code = Errc::stale;
  error.what = absl::StrCat("snapshot ", raw(id), ": ", error.what);
  co_return error;
}

void OpenSnapshots::close_idle() {
  std::vector<std::pair<TimePoint, disk::SnapshotId>> idle;
  for (const auto& [id, entry] : entries_) {
    if (entry.users == 0) idle.emplace_back(entry.last_used, id);
  }
  std::ranges::sort(idle);
  for (const auto& [last_used, id] : idle) {
    const TimePoint due = last_used + (entries_.size() > kept_max ? surplus_timeout : idle_timeout);
    if (due > clock_.now()) return alarm_.set(due);
    closing_.spawn(close_and_destroy(std::move(entries_.extract(id).mapped().snapshot)));
  }
}

}  // namespace plumeria::snapdir
