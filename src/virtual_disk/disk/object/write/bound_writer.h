// The Ceph client instance (object_store.h) through which one lease changes data and index objects.
// It serves no other lease, so a fence can blocklist it without harming anything else in its
// process.
//
// It also keeps the writer's side of snapshots (docs/design/pool.md, "Snapshots on a pool"). Each
// notification on `control` pauses it, and it answers once its changes in flight have ended. It
// goes on when a read of `control` that began after the last notification shows no freeze, and
// takes its snapshot context from that read. A new writer begins paused.
//
// The fence of another lease raises the sequence of the snapshot context without pausing this
// writer (sequence_raiser.h). An OSD may then refuse a change because its sequence is too old. The
// writer reads the context again, and repeats the change. That read fails if the writer's own lease
// has been fenced.
//
// Ownership  Borrows the control object. It may be destroyed after unbind(), or when the executor
//            has stopped.
// Errors     Those of the instance. Errc::fenced once the instance is blocklisted, or the writer
//            finds that its lease is no longer admitted.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "runtime/base/coro/alarm.h"
#include "runtime/base/coro/async.h"
#include "runtime/base/coro/shared_sync.h"
#include "virtual_disk/disk/object/control/control_object.h"
#include "virtual_disk/disk/object/control/lease_records.h"
#include "virtual_disk/disk/object/control/snapshot_records.h"
#include "virtual_disk/disk/object/fence/sequence_raiser.h"
#include "virtual_disk/disk/object/object_id.h"

namespace plumeria::disk::object {

class BoundWriter {
 public:
  // Connects an instance, and records it as a writer of `lease`. Errc::fenced unless the lease is
  // admitted.
  static Task<Result<std::unique_ptr<BoundWriter>>> bind(World world, const ControlObject& control,
                                                         LeaseNumber lease);
  // Requires: no call is in flight, and none follows.
  Task<Status> unbind();

  // Waits while the writer is paused, and supplies the snapshot context of the object's pool. The
  // keys that it sets in the index of a group get stamp() as their value. With `stamped`, it fails
  // with Errc::again instead of sending the change while stamp() is another one.
  Task<Status> change(ObjectId object, ObjectChange change,
                      std::optional<PoolSnapshot> stamped = {});
  // The newest snapshot that this writer knows of, or 0. See object_id.h.
  PoolSnapshot stamp() const {
    return contexts_.main.snapshots.empty() ? PoolSnapshot{} : contexts_.main.snapshots.front();
  }
  // Marks the snapshot context as out of date. No further change is sent until it has been read
  // again.
  void invalidate_context();
  // Reads the snapshot context if it is out of date. Waits while `control` shows a freeze.
  Task<Status> load_context();
  // For reads that must fail once the lease is fenced.
  ObjectStore& instance() { return *instance_; }

 private:
  BoundWriter(World world, const ControlObject& control, LeaseNumber lease,
              std::unique_ptr<ObjectStore> instance);
  Task<Bytes> pause();
  Task<Status> resume();
  Task<Status> record(std::string address, bool was_blocklisted);
  Task<Status> check_for_escape();

  World world_;
  const LeaseRecords leases_;
  SnapshotRecords snapshots_;
  SequenceRaiser sequence_;
  const std::string& store_name_;
  const LeaseNumber lease_;
  std::string key_;
  // Becomes Errc::fenced for good once an OSD has served the instance although it was fenced.
  Status standing_;
  bool is_paused_ = true;
  std::uint64_t invalidations_ = 0;
  // How many former addresses of this instance have been blocklisted.
  std::uint64_t blocklisted_addresses_ = 0;
  std::size_t unanswered_ = 0;  // notifications that pause() has not answered yet
  std::size_t in_flight_ = 0;   // changes that have been sent, and not answered
  PerPool<SnapshotContext> contexts_;
  Event woken_;  // by a notification, by the alarm, or when the last change in flight ends
  Alarm poll_;
  SharedSync resumption_, escape_check_;
  std::unique_ptr<ObjectStore> instance_;  // Last, because its watcher uses the other members.
};

}  // namespace plumeria::disk::object
