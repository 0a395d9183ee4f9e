// Raises the snapshot sequence of a store without making a snapshot. An object that is then changed
// with the new sequence refuses every change that was sent with an older one, even if its sender is
// no longer blocklisted (docs/design/pool.md, "If the blocklist is cleared").
//
// Ownership  Borrows the control object.
// Threads    The executor's.
// Errors     Those of the control object and of the monitors.
#pragma once

#include <cstdint>
#include <optional>

#include "runtime/base/coro/shared_sync.h"
#include "virtual_disk/disk/object/snapshot_records.h"

namespace plumeria::disk::object {

class SequenceRaiser {
 public:
  SequenceRaiser(World world, const ControlObject& control);
  SequenceRaiser(const SequenceRaiser&) = delete;
  SequenceRaiser& operator=(const SequenceRaiser&) = delete;

  // Gets the ids for the next raise() ahead of time. It always succeeds: if the monitors refuse,
  // raise() asks them again.
  Task<Status> prepare();

  // Makes the sequence of each pool higher than any that was read before this call.
  //
  // Three obstacles can last for ever, and must not keep a dead mount's files locked: a Ceph key
  // that may not create snapshots, a damaged record, and a legacy writer that does not pause. The
  // call then logs a warning and succeeds, so that the blocklist is the only protection.
  Task<Status> raise();

 private:
  Task<Status> allocate_ids();
  Task<Status> raise_or_fail();
  Task<Result<bool>> try_raise(SnapshotState state, SnapshotIds ids);

  World world_;
  const ControlObject& control_;
  const SnapshotRecords records_;
  std::optional<SnapshotIds> unused_ids_;
  std::uint64_t freezes_ = 0;
  SharedSync allocation_;
};

}  // namespace plumeria::disk::object
