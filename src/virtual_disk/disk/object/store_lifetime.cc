#include "virtual_disk/disk/object/store_lifetime.h"

#include <absl/strings/str_cat.h>

#include <set>
#include <utility>

#include "runtime/base/coro/run_all.h"
#include "runtime/base/log/log.h"
#include "virtual_disk/disk/object/control/lease_records.h"
#include "virtual_disk/disk/object/control/snapshot_records.h"
#include "virtual_disk/disk/object/object_id.h"

namespace plumeria::disk::object {
namespace {

constexpr std::size_t names_inspected_first = 1024;
constexpr std::size_t names_per_scan = 1u << 16;
constexpr std::size_t requests_together = 64;

ObjectName owner_mark() { return {std::string(control_name), Pool::data}; }

std::unexpected<Error> namespace_is_taken(Pool pool, const std::string& name) {
  if (pool == Pool::main) return fail(Errc::exist, name);
  return fail_because(Errc::not_empty, name +
                                           ": the data pool already has objects in a namespace of "
                                           "that name (choose another name for the store)");
}

Task<Status> check_absent(ObjectStore& store, ObjectName object, std::string name) {
  ObjectRead question;
  const Result<ObjectContent> content = co_await store.read(object, std::move(question));
  if (content) co_return namespace_is_taken(object.pool, name);
  if (content.error().code != Errc::no_entry) co_return fail(content.error());
  co_return Status();
}

// It fails if the namespace has an object. A pool goes on listing a removed object until it has
// freed the object's clones, so each name is tried.
Task<Status> check_namespace_empty(Executor& executor, ObjectStore& store, Pool pool,
                                   std::string name) {
  for (std::size_t limit = names_inspected_first;; limit *= 16) {
    CO_TRY(const std::vector<std::string> names, co_await store.list_objects(pool, limit));
    for (auto next = names.begin(); next != names.end();) {
      std::vector<Task<Status>> trials;
      for (; next != names.end() && trials.size() < requests_together; ++next) {
        trials.push_back(check_absent(store, {*next, pool}, name));
      }
      CO_TRY_STATUS(co_await run_all(executor, std::move(trials)));
    }
    if (names.size() < limit) co_return Status();
  }
}

// Removes the new store again if it surely has not got the namespace.
Task<Status> create_owner_mark(const ControlObject& control) {
  const std::string owner = sortable(control.data_pool()->owner);
  ObjectChange change{.existence = ObjectChange::Existence::absent};
  change.steps.emplace_back(ObjectChange::Write{0, SharedBytes::copy_of(as_bytes(owner))});
  const Status made = co_await control.store().change(owner_mark(), std::move(change));
  if (made || made.error().code == Errc::io) co_return made;
  CO_TRY_STATUS(co_await control.remove());
  if (made.error().code != Errc::exist) co_return made;
  co_return namespace_is_taken(Pool::data, control.store_name());
}

// Whether the objects that have been listed in `pool` belong to no other store. Another process may
// have finished the removal, and the name may have a new store by now.
Task<Result<bool>> may_remove_from(const ControlObject& control, Pool pool) {
  CO_TRY_STATUS(co_await control.read(std::vector<std::string>()));
  if (pool == Pool::main) co_return true;
  const std::string owner = sortable(control.data_pool()->owner);
  ObjectRead question{.data = Extent{0, owner.size()}};
  const Result<ObjectContent> mark =
      co_await control.store().read(owner_mark(), std::move(question));
  if (!mark && mark.error().code != Errc::no_entry) co_return fail(mark.error());
  co_return !mark || as_text(mark->data) == owner;
}

Task<Status> remove_if_present(ObjectStore& store, ObjectName object) {
  ObjectChange change{.even_if_full = true};
  change.steps.emplace_back(ObjectChange::Remove{});
  const Status done = co_await store.change(std::move(object), std::move(change));
  if (!done && done.error().code == Errc::no_entry) co_return Status();
  co_return done;
}

Task<Status> remove_all_snapshots(World world, const ControlObject& control) {
  const SnapshotRecords records(world.clock, control);
  const Result<SnapshotList> list = co_await records.read();
  if (!list && list.error().code == Errc::corrupt) {
    log_warning(absl::StrCat(list.error().message(), "; snapshots, if any, stay in the pool"));
    co_return Status();
  }
  if (!list) co_return fail(list.error());
  if (!list->in_data_pool.empty() && !control.data_pool()) {
    log_warning(
        control.store_name() +
        ": the damaged label no longer names the data pool, so the store's objects there stay");
  }
  std::vector<PoolSnapshot> ids = list->deleted;
  for (const Snapshot& snapshot : list->snapshots) ids.push_back(in_pool(snapshot.id));
  for (const PoolSnapshot id : ids) {
    CO_TRY_STATUS(co_await remove_snapshot_ids(control.store(), list->ids_of(id)));
  }
  co_return Status();
}

// Scans the pool rather than the index, which may be damaged. Objects of others stay.
Task<Status> remove_data_and_index(Executor& executor, const ControlObject& control, Pool pool) {
  ObjectStore& store = control.store();
  std::set<std::string> handled;  // by the last scan; they may be listed again
  while (true) {
    const std::size_t limit = handled.size() + names_per_scan;
    CO_TRY(const std::vector<std::string> names, co_await store.list_objects(pool, limit));
    for (auto next = names.begin(); next != names.end();) {
      CO_TRY(const bool is_ours, co_await may_remove_from(control, pool));
      if (!is_ours) co_return Status();
      std::vector<Task<Status>> removals;
      for (; next != names.end() && removals.size() < requests_together; ++next) {
        if (handled.contains(*next) || !is_data_or_index_name(*next)) continue;
        removals.push_back(remove_if_present(store, {*next, pool}));
      }
      CO_TRY_STATUS(co_await run_all(executor, std::move(removals)));
    }
    if (names.size() < limit) co_return Status();
    handled = std::set<std::string>(names.begin(), names.end());
  }
}

}  // namespace

Task<Result<ControlObject>> create_store(World world, ObjectStore& store, std::string name) {
  for (const Pool pool : store.pools()) {
    CO_TRY_STATUS(co_await check_namespace_empty(world.executor, store, pool, name));
  }
  // A removed store of this name may have had snapshots. An OSD remembers their sequence for a
  // while even for objects that it no longer lists, and refuses writes with an older one.
  CO_TRY(const SnapshotIds first, co_await create_snapshot_ids(world.executor, store));
  CO_TRY_STATUS(co_await remove_snapshot_ids(store, first));
  SnapshotList list{.sequence = first.main};
  if (store.data_pool()) list.in_data_pool[first.main] = first.data;
  ObjectKeys values;
  values[SnapshotRecords::list_key] = list.encode();
  CO_TRY(ControlObject control,
         co_await ControlObject::create(store, std::move(name), world.random.next(),
                                        std::move(values)));
  if (store.data_pool()) CO_TRY_STATUS(co_await create_owner_mark(control));
  co_return control;
}

Task<Status> mark_store_removed(const ControlObject& control, LeaseNumber claim) {
  const LeaseRecords leases(control);
  Task<Result<bool>> marking = claim == LeaseNumber::none
                                   ? control.update(control.removal_mark())
                                   : leases.update_as(claim, control.removal_mark());
  CO_TRY(const bool is_marked, co_await marking);
  if (!is_marked)
    co_return fail_because(Errc::not_a_store, control.store_name() + " has been removed");
  co_return Status();
}

Task<Status> remove_store(World world, ObjectStore& store, std::string name) {
  CO_TRY(const ControlObject control,
         co_await ControlObject::open_for_removal(store, std::move(name)));
  // A late write of a mount that was never recovered would create an object again.
  const LeaseRecords leases(control);
  CO_TRY_STATUS(co_await leases.shut_out_all_writers());
  CO_TRY_STATUS(co_await remove_all_snapshots(world, control));
  CO_TRY_STATUS(co_await remove_data_and_index(world.executor, control, Pool::main));
  if (store.data_pool()) {
    CO_TRY_STATUS(co_await remove_data_and_index(world.executor, control, Pool::data));
    CO_TRY(const bool is_ours, co_await may_remove_from(control, Pool::data));
    if (is_ours) CO_TRY_STATUS(co_await remove_if_present(store, owner_mark()));
  }
  co_return co_await control.remove();
}

}  // namespace plumeria::disk::object
