// Raises the snapshot sequence of a store on a pool, without making a snapshot. A fence does that
// so that it still holds if an operator clears Ceph's blocklist (docs/design/pool.md, "If the
// blocklist is cleared").
//
// Every change carries the snapshot sequence that its writer last read from the object `control`.
// An object remembers the highest sequence with which it was changed, and its OSD refuses a change
// with a lower one. A fenced writer cannot read the raised sequence. So once another writer has
// changed an object with that sequence, the object refuses all late changes of the fenced writer.
//
// To raise the sequence, this class gets a new snapshot id for each pool from Ceph's monitors, and
// records the ids in `control` as the sequence. It lists no snapshot, so no object is cloned.
//
// Ownership  Borrows the control object.
// Threads    The executor's.
// Errors     Those of the control object and of the monitors.
#pragma once

#include <optional>

#include "runtime/base/coro/shared_sync.h"
#include "virtual_disk/disk/object/control/snapshot_records.h"

namespace plumeria::disk::object {

class SequenceRaiser {
 public:
  SequenceRaiser(World world, const ControlObject& control);
  SequenceRaiser(const SequenceRaiser&) = delete;
  SequenceRaiser& operator=(const SequenceRaiser&) = delete;

  // Gets the snapshot ids for the next raise() ahead of time, so that the wait for the monitors can
  // overlap with other work. It never fails: after an error, raise() asks the monitors again.
  Task<Status> prepare();

  // Makes the sequence of each pool higher than any that was read before this call.
  //
  // In two cases the call only logs a warning, and succeeds without raising the sequence: the Ceph
  // key may not create snapshots, or the list of snapshots is damaged. Either can last for ever,
  // and a fence that failed for it would keep a dead mount's files locked. The blocklist is then
  // the only protection.
  Task<Status> raise();

 private:
  Task<Status> allocate_ids();
  Task<Status> raise_or_fail();

  World world_;
  const ControlObject& control_;
  const SnapshotRecords records_;
  std::optional<SnapshotIds> unused_ids_;
  SharedSync allocation_;
};

}  // namespace plumeria::disk::object
