#include "disk/object/store_lifetime.h"

#include <absl/strings/str_cat.h>

#include <set>
#include <utility>

#include "base/coro/run_all.h"
#include "base/log/log.h"
#include "disk/object/lease_records.h"
#include "disk/object/object_id.h"
#include "disk/object/snapshot_records.h"

namespace plumeria::disk::object {
namespace {

constexpr std::size_t inspected_names_max = 1024;
constexpr std::size_t names_per_scan = 1u << 16;
constexpr std::size_t destroyed_together = 64;

// Errc::exist if the namespace has an object. A pool goes on listing a removed object until it has
// freed the object's clones, so each name is tried.
Task<Status> check_namespace_empty(ObjectStore& store, std::string name) {
  CO_TRY(const std::vector<std::string> names, co_await store.list_objects(inspected_names_max));
  for (const std::string& listed : names) {
    ObjectRead question;
    const Result<ObjectContent> content = co_await store.read(listed, std::move(question));
    if (content) co_return fail(Errc::exist, name);
    if (content.error().code != Errc::no_entry) co_return fail(content.error());
  }
  co_return Status();
}

Task<Status> remove_if_present(ObjectStore& store, std::string object) {
  ObjectChange change{.even_if_full = true};
  change.steps.emplace_back(ObjectChange::Remove{});
  const Status done = co_await store.change(std::move(object), std::move(change));
  if (!done && done.error().code == Errc::no_entry) co_return Status();
  co_return done;
}

Task<Status> remove_snapshot_ids(World world, const ControlObject& control) {
  const SnapshotRecords records(world.clock, control);
  const Result<SnapshotList> list = co_await records.read();
  if (!list && list.error().code == Errc::corrupt) {
    log_warning(absl::StrCat(list.error().message(), "; snapshots, if any, stay in the pool"));
    co_return Status();
  }
  if (!list) co_return fail(list.error());
  std::vector<PoolSnapshot> ids = list->deleted;
  for (const Snapshot& snapshot : list->snapshots) ids.push_back(in_pool(snapshot.id));
  for (const PoolSnapshot id : ids) CO_TRY_STATUS(co_await control.store().remove_snapshot_id(id));
  co_return Status();
}

// Scans the pool rather than the index, which may be damaged. Objects of others stay.
Task<Status> remove_data_and_index(Executor& executor, const ControlObject& control) {
  ObjectStore& store = control.store();
  std::set<std::string> handled;  // by the last scan; they may be listed again
  while (true) {
    const std::size_t limit = handled.size() + names_per_scan;
    CO_TRY(const std::vector<std::string> names, co_await store.list_objects(limit));
    for (auto next = names.begin(); next != names.end();) {
      // Another process may have finished the removal, and the name may have a new store by now.
      CO_TRY_STATUS(co_await control.read(std::vector<std::string>()));
      std::vector<Task<Status>> removals;
      for (; next != names.end() && removals.size() < destroyed_together; ++next) {
        if (handled.contains(*next) || !is_data_or_index_name(*next)) continue;
        removals.push_back(remove_if_present(store, *next));
      }
      CO_TRY_STATUS(co_await run_all(executor, std::move(removals)));
    }
    if (names.size() < limit) co_return Status();
    handled = std::set<std::string>(names.begin(), names.end());
  }
}

}  // namespace

Task<Result<ControlObject>> create_store(World world, ObjectStore& store, std::string name) {
  CO_TRY_STATUS(co_await check_namespace_empty(store, name));
  // A removed store of this name may have had snapshots. An OSD remembers their sequence for a
  // while even for objects that it no longer lists, and refuses writes with an older one.
  SnapshotList list;
  CO_TRY(list.sequence, co_await store.create_snapshot_id());
  CO_TRY_STATUS(co_await store.remove_snapshot_id(list.sequence));
  ObjectKeys values;
  values[SnapshotRecords::list_key] = list.encode();
  co_return co_await ControlObject::create(store, std::move(name), world.random.next(),
                                           std::move(values));
}

Task<Status> mark_store_removed(const ControlObject& control, LeaseNumber claim) {
  const LeaseRecords leases(control);
  Task<Result<bool>> marking = claim == LeaseNumber::none
                                   ? control.update(ControlObject::removal_mark())
                                   : leases.update_as(claim, ControlObject::removal_mark());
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
  CO_TRY_STATUS(co_await remove_snapshot_ids(world, control));
  CO_TRY_STATUS(co_await remove_data_and_index(world.executor, control));
  co_return co_await control.remove();
}

}  // namespace plumeria::disk::object
