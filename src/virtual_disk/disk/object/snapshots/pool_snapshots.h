// Makes and deletes the snapshots of a disk on a pool (docs/design/pool.md, "Snapshots on a pool").
//
// An OSD clones an object at the first write that names a new snapshot, so for each writer the
// snapshot would begin at another moment. The maker therefore freezes all writers, in every
// process, and adds the snapshot to the list while none of them has a change in flight.
// bound_writer.h describes what the writers do.
//
// Ownership  Borrows the control object.
// Errors     Those of VirtualDisk. Errc::unavailable: a writer neither answers nor is fenced.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "runtime/base/coro/shared_sync.h"
#include "virtual_disk/disk/object/control/lease_records.h"
#include "virtual_disk/disk/object/control/snapshot_records.h"

namespace plumeria::disk::object {

class PoolSnapshots {
 public:
  // How long a creation or a deletion waits for a silent writer.
  static constexpr Duration writer_timeout = 30s;

  PoolSnapshots(World world, const ControlObject& control);

  // These four implement prepare_snapshot(), create_snapshot(), delete_snapshot() and
  // list_snapshots() of VirtualDisk. The first three also finish deletions that were interrupted.
  Task<Status> prepare();
  Task<Result<SnapshotId>> create(std::string name, WallTime created, LeaseNumber lease);
  Task<Status> remove(SnapshotId id, LeaseNumber lease);
  Task<Result<std::vector<Snapshot>>> list() const;

  // Errc::stale unless the snapshot still exists. A deleted one reads as holes or as later data, so
  // this must follow each read. Concurrent calls share a request.
  Task<Status> check_exists(SnapshotId id);
  // The ids by which to read a snapshot, or the present for SnapshotId::none. It may fail with
  // Errc::stale, but does not replace check_exists().
  Task<Result<SnapshotIds>> ids_of(SnapshotId id);

 private:
  Task<Result<bool>> try_create(Snapshot snapshot, SnapshotIds ids, SnapshotList before,
                                LeaseNumber lease);
  Task<Status> finish_deletions();
  Task<Status> refresh_list();

  World world_;
  const ControlObject& control_;
  const LeaseRecords leases_;
  SnapshotRecords records_;
  SnapshotIds prepared_;  // unused ids, or none
  std::uint64_t freezes_ = 0;
  SharedSync refresh_;
  SnapshotList last_list_;  // as refresh_ has read it
};

}  // namespace plumeria::disk::object
