#include "virtual_disk/disk/object/snapshots/pool_snapshots.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>

#include "runtime/base/log/log.h"
#include "runtime/base/number.h"
#include "runtime/base/testing/fault.h"
#include "virtual_disk/disk/object/snapshots/writer_pause.h"

namespace plumeria::disk::object {
namespace {

// After a freeze has failed, the writers may work for this long before the next attempt.
constexpr Duration pause_between_attempts = 500ms;

std::unexpected<Error> no_such_snapshot(SnapshotId id) {
  return fail(Errc::stale, absl::StrCat("snapshot ", raw(id)));
}

}  // namespace

PoolSnapshots::PoolSnapshots(World world, const ControlObject& control)
    : world_(world),
      control_(control),
      leases_(control),
      records_(world.clock, control),
      refresh_(world.executor, [this] { return refresh_list(); }) {}

Task<Status> PoolSnapshots::prepare() {
  CO_TRY(const std::optional<SnapshotList> list, co_await records_.read_unless_frozen());
  if (list && list->can_add(prepared_)) co_return Status();
  CO_TRY_STATUS(co_await finish_deletions());
  CO_TRY(prepared_, co_await create_snapshot_ids(world_.executor, control_.store()));
  co_return Status();
}

Task<Result<SnapshotId>> PoolSnapshots::create(std::string name, WallTime created,
                                               LeaseNumber lease) {
  CO_TRY_STATUS(check_snapshot_name(name));
  CO_TRY_STATUS(co_await leases_.check(lease));
  const TimePoint deadline = world_.clock.now() + writer_timeout;
  const bool was_prepared = prepared_.main != PoolSnapshot{};
  SnapshotIds ids;
  do {
    CO_TRY(const std::optional<SnapshotList> list, co_await records_.read_unless_frozen());
    if (!list) {
      co_await sleep_for(world_, SnapshotRecords::poll_interval);
      continue;
    }
    if (std::ranges::contains(list->snapshots, name, &Snapshot::name)) {
      co_return fail(Errc::exist, absl::StrCat("snapshot ", name));
    }
    while (!list->can_add(ids)) {
      if (!list->can_add(prepared_)) {
        // A fence or another snapshot has overtaken the ids, and new ones need Ceph's monitors.
        if (was_prepared) co_return fail(Errc::again, "the snapshot has to be prepared again");
        CO_TRY_STATUS(co_await prepare());
      }
      ids = std::exchange(prepared_, {});
    }
    const Snapshot snapshot{SnapshotId{raw(ids.main)}, name, created};
    CO_TRY(const bool is_made, co_await try_create(snapshot, ids, *list, lease));
    if (is_made) co_return snapshot.id;
    co_await sleep_for(world_, pause_between_attempts);
  } while (world_.clock.now() < deadline);
  co_return fail(Errc::unavailable,
                 absl::StrCat("a mount of ", control_.store_name(),
                              " does not pause for the snapshot (try again when it answers, or "
                              "when its lease has expired)"));
}

// Returns false if the list has changed, or if a writer or the maker itself was too slow.
Task<Result<bool>> PoolSnapshots::try_create(Snapshot snapshot, SnapshotIds ids,
                                             SnapshotList before, LeaseNumber lease) {
  const Bytes freeze =
      to_bytes(as_bytes(absl::StrCat(control_.store().address(), " ", ++freezes_)));
  ControlUpdate begin = SnapshotRecords::freezing(before, freeze);
  Result<bool> goes_on = co_await leases_.update_as(lease, std::move(begin));
  if (!goes_on || !*goes_on) co_return goes_on;

  if (!planted(Fault::snapshot_without_freeze)) {
    goes_on = co_await pause_writers(world_, control_, freeze_attempt);
  }
  if (goes_on && *goes_on) {
    SnapshotList after = before;
    after.add(std::move(snapshot), ids);
    ControlUpdate commit = SnapshotRecords::thawing(before, after, freeze);
    commit.context = after.contexts().main;  // The clone keeps the registers.
    goes_on = co_await leases_.update_as(lease, std::move(commit));
  }
  // If either of these two fails, the writers go on by themselves.
  if (!goes_on || !*goes_on) (void)co_await records_.end_freeze(freeze);
  (void)co_await notify_writers(control_);
  co_return goes_on;
}

Task<Status> PoolSnapshots::remove(SnapshotId id, LeaseNumber lease) {
  CO_TRY_STATUS(co_await leases_.check(lease));
  bool is_deleted = false;
  while (!is_deleted) {
    CO_TRY(const SnapshotList before, co_await records_.read());
    if (!before.has(id)) break;
    SnapshotList after = before;
    std::erase_if(after.snapshots, [id](const Snapshot& snapshot) { return snapshot.id == id; });
    after.deleted.push_back(in_pool(id));
    ControlUpdate update = SnapshotRecords::replacement(before, after);
    CO_TRY(is_deleted, co_await leases_.update_as(lease, std::move(update)));
  }
  CO_TRY_STATUS(co_await finish_deletions());
  if (!is_deleted) co_return no_such_snapshot(id);
  co_return Status();
}

// Needs no lease: it only completes what an admitted lease has decided.
Task<Status> PoolSnapshots::finish_deletions() {
  CO_TRY(SnapshotList list, co_await records_.read());
  const std::vector<PoolSnapshot> ids = list.deleted;
  if (ids.empty()) co_return Status();
  // A write that names a snapshot after the pool has removed it makes a clone that nobody frees.
  CO_TRY(const bool have_all_paused, co_await pause_writers(world_, control_, writer_timeout));
  if (!have_all_paused) {
    log_warning(absl::StrCat("a mount of ", control_.store_name(),
                             " does not answer, so the space of deleted snapshots is freed only "
                             "when the next snapshot is made or deleted"));
    co_return Status();
  }
  for (const PoolSnapshot id : ids) {
    CO_TRY_STATUS(co_await remove_snapshot_ids(control_.store(), list.ids_of(id)));
  }
  while (true) {
    SnapshotList after = list;
    for (const PoolSnapshot id : ids) std::erase(after.deleted, id);
    ControlUpdate update = SnapshotRecords::replacement(list, after);
    CO_TRY(const bool is_done, co_await control_.update(std::move(update)));
    if (is_done) co_return Status();
    CO_TRY(list, co_await records_.read());
  }
}

Task<Result<std::vector<Snapshot>>> PoolSnapshots::list() const {
  CO_TRY(SnapshotList all, co_await records_.read());
  co_return std::move(all.snapshots);
}

Task<Status> PoolSnapshots::check_exists(SnapshotId id) {
  CO_TRY_STATUS(co_await refresh_.sync());
  if (!last_list_.has(id)) co_return no_such_snapshot(id);
  co_return Status();
}

Task<Result<SnapshotIds>> PoolSnapshots::ids_of(SnapshotId id) {
  if (id == SnapshotId::none || !control_.store().data_pool()) {
    co_return SnapshotIds{in_pool(id), in_pool(id)};
  }
  if (!last_list_.has(id)) CO_TRY_STATUS(co_await check_exists(id));
  co_return last_list_.ids_of(in_pool(id));
}

Task<Status> PoolSnapshots::refresh_list() {
  CO_TRY(last_list_, co_await records_.read());
  co_return Status();
}

}  // namespace plumeria::disk::object
