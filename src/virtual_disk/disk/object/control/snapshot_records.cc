#include "virtual_disk/disk/object/control/snapshot_records.h"

#include <algorithm>
#include <utility>

#include "runtime/base/coro/async.h"
#include "virtual_disk/disk/object/control/lease_records.h"

namespace plumeria::disk::object {
namespace {

// In the order in which they are encoded.
std::vector<PoolSnapshot> all_ids_in(const SnapshotList& list) {
  std::vector<PoolSnapshot> ids(1, list.sequence);
  for (const Snapshot& snapshot : list.snapshots) ids.push_back(in_pool(snapshot.id));
  ids.insert(ids.end(), list.deleted.begin(), list.deleted.end());
  return ids;
}

}  // namespace

bool SnapshotList::has(SnapshotId id) const {
  return std::ranges::contains(snapshots, id, &Snapshot::id);
}

SnapshotIds SnapshotList::ids_of(PoolSnapshot id) const {
  return {id, in_data_pool.empty() ? id : in_data_pool.at(id)};
}

bool SnapshotList::can_add(SnapshotIds ids) const {
  return ids.main > sequence && ids.data > ids_of(sequence).data;
}

void SnapshotList::add(Snapshot snapshot, SnapshotIds ids) {
  raise_sequence(ids);
  snapshots.push_back(std::move(snapshot));
}

void SnapshotList::raise_sequence(SnapshotIds ids) {
  CHECK(can_add(ids));
  sequence = ids.main;
  if (!in_data_pool.empty()) in_data_pool[ids.main] = ids.data;
}

PerPool<SnapshotContext> SnapshotList::contexts() const {
  PerPool<SnapshotContext> both;
  for (const Pool pool : {Pool::main, Pool::data}) {
    both[pool].sequence = ids_of(sequence)[pool];
    for (auto one = snapshots.rbegin(); one != snapshots.rend(); ++one) {
      both[pool].snapshots.push_back(ids_of(in_pool(one->id))[pool]);
    }
  }
  return both;
}

Bytes SnapshotList::encode() const {
  Writer writer;
  writer.put(sequence);
  writer.put(static_cast<std::uint32_t>(snapshots.size()));
  for (const Snapshot& snapshot : snapshots) {
    writer.put(snapshot.id);
    writer.put(snapshot.created);
    writer.put_text(snapshot.name);
  }
  writer.put(static_cast<std::uint32_t>(deleted.size()));
  for (const PoolSnapshot id : deleted) writer.put(id);
  if (!in_data_pool.empty()) {
    for (const PoolSnapshot id : all_ids_in(*this)) writer.put(in_data_pool.at(id));
  }
  return writer.take();
}

std::optional<SnapshotList> SnapshotList::decode(ByteView bytes) {
  Reader reader(bytes);
  SnapshotList list{.sequence = reader.get<PoolSnapshot>()};
  for (auto left = reader.get<std::uint32_t>(); left > 0 && reader.ok(); --left) {
    Snapshot& snapshot = list.snapshots.emplace_back();
    snapshot.id = reader.get<SnapshotId>();
    snapshot.created = reader.get<WallTime>();
    snapshot.name = reader.get_text();
  }
  for (auto left = reader.get<std::uint32_t>(); left > 0 && reader.ok(); --left) {
    list.deleted.push_back(reader.get<PoolSnapshot>());
  }
  if (reader.left() > 0) {
    for (const PoolSnapshot id : all_ids_in(list))
      list.in_data_pool[id] = reader.get<PoolSnapshot>();
  }
  if (!reader.finished()) return std::nullopt;
  return list;
}

// The monitors commit about once a second. The requests for both pools are sent together, so that
// they can share one commit.
Task<Result<SnapshotIds>> create_snapshot_ids(Executor& executor, ObjectStore& store) {
  std::vector<Task<Result<PoolSnapshot>>> requests;
  for (const Pool pool : store.pools()) requests.push_back(store.create_snapshot_id(pool));
  const auto ids = co_await gather(executor, std::move(requests));
  for (const Result<PoolSnapshot>& id : ids) {
    if (!id) co_return fail(id.error());
  }
  co_return SnapshotIds{*ids.front(), *ids.back()};
}

Task<Status> remove_snapshot_ids(ObjectStore& store, SnapshotIds ids) {
  for (const Pool pool : store.pools()) {
    CO_TRY_STATUS(co_await store.remove_snapshot_id(pool, ids[pool]));
  }
  co_return Status();
}

Task<Result<SnapshotList>> SnapshotRecords::read() const {
  std::vector<std::string> keys(1, list_key);
  CO_TRY(const ObjectKeys values, co_await control_.read(std::move(keys)));
  co_return list_in(values);
}

Task<Result<SnapshotState>> SnapshotRecords::read_state(LeaseNumber reader) const {
  std::vector<std::string> keys(1, list_key);
  keys.emplace_back(freeze_key);
  const LeaseRecords leases(control_);
  auto reading = reader == LeaseNumber::none ? control_.read(keys) : leases.read_as(reader, keys);
  CO_TRY(const ObjectKeys values, co_await reading);
  SnapshotState state;
  CO_TRY(state.list, list_in(values));
  state.freeze = value_in(values, freeze_key);
  co_return state;
}

Task<Result<std::optional<SnapshotList>>> SnapshotRecords::read_unless_frozen(LeaseNumber reader) {
  CO_TRY(SnapshotState state, co_await read_state(reader));
  const std::optional<Bytes>& freeze = state.freeze;
  if (!freeze) co_return std::optional<SnapshotList>(std::move(state.list));
  if (std::exchange(seen_freeze_, *freeze) != *freeze) seen_since_ = clock_.now();
  if (clock_.now() - seen_since_ >= freeze_timeout) CO_TRY_STATUS(co_await end_freeze(*freeze));
  co_return std::nullopt;
}

Task<Status> SnapshotRecords::end_freeze(Bytes freeze) const {
  ControlUpdate update;
  update.expected[freeze_key] = std::move(freeze);
  update.desired[freeze_key] = std::nullopt;
  const Result<bool> done = co_await control_.update(std::move(update));
  if (!done) co_return fail(done.error());
  co_return Status();
}

ControlUpdate SnapshotRecords::replacement(const SnapshotList& before, const SnapshotList& after) {
  ControlUpdate update;
  update.expected[list_key] = before.encode();
  update.desired[list_key] = after.encode();
  return update;
}

ControlUpdate SnapshotRecords::freezing(const SnapshotList& list, const Bytes& freeze) {
  ControlUpdate update;
  update.expected[list_key] = list.encode();
  update.expected[freeze_key] = std::nullopt;
  update.desired[freeze_key] = freeze;
  return update;
}

ControlUpdate SnapshotRecords::thawing(const SnapshotList& before, const SnapshotList& after,
                                       const Bytes& freeze) {
  ControlUpdate update = replacement(before, after);
  update.expected[freeze_key] = freeze;
  update.desired[freeze_key] = std::nullopt;
  return update;
}

Result<SnapshotList> SnapshotRecords::list_in(const ObjectKeys& values) const {
  std::optional<SnapshotList> list =
      SnapshotList::decode(value_in(values, list_key).value_or(Bytes()));
  if (!list) return control_.damaged(list_key);
  return *std::move(list);
}

}  // namespace plumeria::disk::object
