#include "disk/object/snapshot_records.h"

#include <algorithm>
#include <utility>

namespace plumeria::disk::object {

bool SnapshotList::has(SnapshotId id) const {
  return std::ranges::find(snapshots, id, &Snapshot::id) != snapshots.end();
}

SnapshotContext SnapshotList::context() const {
  SnapshotContext context{.sequence = sequence};
  for (const Snapshot& snapshot : snapshots) context.snapshots.push_back(in_pool(snapshot.id));
  std::ranges::reverse(context.snapshots);
  return context;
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
  if (!reader.finished()) return std::nullopt;
  return list;
}

Task<Result<SnapshotList>> SnapshotRecords::read() const {
  std::vector<std::string> keys(1, list_key);
  CO_TRY(const ObjectKeys values, co_await control_.read(std::move(keys)));
  co_return list_in(values);
}

Task<Result<std::optional<SnapshotList>>> SnapshotRecords::read_unless_frozen() {
  std::vector<std::string> keys(1, list_key);
  keys.emplace_back(freeze_key);
  CO_TRY(const ObjectKeys values, co_await control_.read(std::move(keys)));
  const std::optional<Bytes> freeze = value_in(values, freeze_key);
  if (!freeze) {
    CO_TRY(SnapshotList list, list_in(values));
    co_return std::optional<SnapshotList>(std::move(list));
  }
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

Result<SnapshotList> SnapshotRecords::list_in(const ObjectKeys& values) const {
  std::optional<SnapshotList> list =
      SnapshotList::decode(value_in(values, list_key).value_or(Bytes()));
  if (!list) return control_.damaged(list_key);
  return *std::move(list);
}

}  // namespace plumeria::disk::object
