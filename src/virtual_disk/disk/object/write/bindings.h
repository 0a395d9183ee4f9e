// Sends the writes and discards of one ObjectDisk through a separate Ceph client instance for each
// lease, so that a fence can blocklist one lease alone. To *bind* a lease is to connect that
// instance and record it as a writer (bound_writer.h). A lease is bound at its first write or
// discard, and stays bound until unbind().
//
// Ownership  Borrows the control object. It may be destroyed after close(), or when the executor
//            has stopped.
// Errors     Errc::fenced if a lease is not admitted; those of SegmentWriter.
#pragma once

#include <cstdint>
#include <map>
#include <memory>

#include "runtime/base/coro/async.h"
#include "virtual_disk/disk/object/write/bound_writer.h"
#include "virtual_disk/disk/object/write/segment_writer.h"

namespace plumeria::disk::object {

class Bindings {
 public:
  Bindings(World world, const ControlObject& control)
      : world_(world), control_(control), changed_(world.executor) {}

  // These are the calls of VirtualDisk.
  Task<Status> write(Address to, SharedBytes data, LeaseNumber lease, Durability durability);
  void expect_object(Address at, LeaseNumber lease);
  Task<Status> discard(Address from, std::uint64_t length, LeaseNumber lease);
  std::uint64_t discard_progress() const { return discard_progress_; }
  Task<Status> unbind(LeaseNumber lease);
  // Returns when each instance that is writing has answered a probe or a change. Its connections
  // may be stuck although those of other instances work, as when large packets vanish.
  Task<void> probe();

  // Calls SegmentWriter::index() under `lease`.
  Task<Status> index(std::vector<ObjectId> objects, LeaseNumber lease);
  // Makes each writer read its snapshot context again before its next change. The reads begin at
  // once in the background, so that a change seldom has to wait for one.
  void refresh_contexts();
  // Starts unbind() without waiting for it. If it fails, the writer's record stays until the lease
  // is fenced.
  void unbind_in_background(LeaseNumber lease);
  // Unbinds all leases, even after an error, and returns the first error.
  Task<Status> close();

 private:
  struct Binding {
    bool is_usable = false;     // not while it is being bound or unbound
    std::size_t users = 0;      // writes and discards in flight
    std::size_t refreshes = 0;  // calls of refresh_context() in flight
    std::uint64_t answers = 0;
    bool is_probed = false;  // The probe counts as a user.
    Status failure;          // of the attempt to bind it
    std::unique_ptr<BoundWriter> writer;
    std::unique_ptr<SegmentWriter> segments;
  };

  // Returns the binding with one more user, who must call leave().
  Task<Result<Binding*>> enter(LeaseNumber lease);
  void leave(Binding& binding);
  Task<void> probe_instance(Binding* binding);
  Task<void> refresh_context(Binding* binding);
  Task<Status> bind(LeaseNumber lease);
  Task<void> unbind_unawaited(LeaseNumber lease);

  World world_;
  const ControlObject& control_;
  std::uint64_t discard_progress_ = 0;
  std::map<LeaseNumber, std::shared_ptr<Binding>> bindings_;
  Event changed_;
  TaskScope background_;
};

}  // namespace plumeria::disk::object
