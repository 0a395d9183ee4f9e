// What the object `control` says about snapshots: their list, and whether the writers are frozen
// (docs/design/pool.md, "Snapshots on a pool").
//
// A *freeze* is a value of `control` that keeps all writers paused while a snapshot is added to the
// list (writer_pause.h). Its bytes differ for each attempt, and identify it.
//
// Ownership  Borrows the control object and the clock.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "runtime/base/world.h"
#include "virtual_disk/disk/object/control/control_object.h"

namespace plumeria::disk::object {

// The id of a snapshot is that of the main pool's snapshot behind it.
inline PoolSnapshot in_pool(SnapshotId id) { return static_cast<PoolSnapshot>(id); }

struct SnapshotList {
  // The snapshot sequence: the highest id that any snapshot or fence has taken so far.
  PoolSnapshot sequence{};
  std::vector<Snapshot> snapshots;    // oldest first
  std::vector<PoolSnapshot> deleted;  // Their removal from the pool may be unfinished.
  // The data pool's id for each of the ids above; empty if the store has no data pool.
  std::map<PoolSnapshot, PoolSnapshot> in_data_pool;

  bool has(SnapshotId id) const;
  // Requires: `id` is one of the list.
  SnapshotIds ids_of(PoolSnapshot id) const;
  // Whether a snapshot can get these ids. An OSD clones only for an id above all earlier ones.
  bool can_add(SnapshotIds ids) const;
  // add() appends a snapshot with these ids. raise_sequence() only makes the ids the new sequence.
  // Both require can_add(ids).
  void add(Snapshot snapshot, SnapshotIds ids);
  void raise_sequence(SnapshotIds ids);
  // The snapshot context that changes must carry, for each pool.
  PerPool<SnapshotContext> contexts() const;
  Bytes encode() const;
  static std::optional<SnapshotList> decode(ByteView bytes);
};

struct SnapshotState {
  SnapshotList list;
  std::optional<Bytes> freeze;
};

// ObjectStore::create_snapshot_id() and remove_snapshot_id() for each pool.
Task<Result<SnapshotIds>> create_snapshot_ids(Executor& executor, ObjectStore& store);
Task<Status> remove_snapshot_ids(ObjectStore& store, SnapshotIds ids);

class SnapshotRecords {
 public:
  static constexpr char list_key[] = "snapshots";
  static constexpr char freeze_key[] = "freeze";  // Its value differs for each freeze.
  // A freeze that has lasted so long is taken to be abandoned.
  static constexpr Duration freeze_timeout = 5s;
  // How often those who wait for the end of a freeze look, in case they miss the notification.
  static constexpr Duration poll_interval = 100ms;

  SnapshotRecords(const Clock& clock, const ControlObject& control)
      : clock_(clock), control_(control) {}

  Task<Result<SnapshotList>> read() const;
  // Reads the list and the freeze. If `reader` is not none, the same request verifies that this
  // lease is admitted, and fails with Errc::fenced otherwise.
  Task<Result<SnapshotState>> read_state(LeaseNumber reader = LeaseNumber::none) const;
  // Returns the list, or nothing if there is a freeze. `reader` is as for read_state(). Ends a
  // freeze that these calls have seen for freeze_timeout, which is always safe: its snapshot then
  // cannot be made.
  Task<Result<std::optional<SnapshotList>>> read_unless_frozen(
      LeaseNumber reader = LeaseNumber::none);
  // Does nothing unless `freeze` is the present one.
  Task<Status> end_freeze(Bytes freeze) const;

  // Returns the update that replaces the list by `after`. It applies only if the list is still
  // `before`.
  static ControlUpdate replacement(const SnapshotList& before, const SnapshotList& after);
  // Returns the update that begins `freeze`. It applies only if there is no other freeze, and the
  // list is still `list`.
  static ControlUpdate freezing(const SnapshotList& list, const Bytes& freeze);
  // Returns the update that replaces the list `before` by `after`, and ends `freeze`. It applies
  // only if the list is still `before`, and nobody has ended that freeze meanwhile.
  static ControlUpdate thawing(const SnapshotList& before, const SnapshotList& after,
                               const Bytes& freeze);

 private:
  Result<SnapshotList> list_in(const ObjectKeys& values) const;

  const Clock& clock_;
  const ControlObject& control_;
  Bytes seen_freeze_;
  TimePoint seen_since_{};
};

}  // namespace plumeria::disk::object
