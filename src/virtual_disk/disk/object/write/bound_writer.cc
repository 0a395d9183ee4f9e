#include "virtual_disk/disk/object/write/bound_writer.h"

#include <absl/strings/str_cat.h>

#include <utility>

#include "runtime/base/log/log.h"
#include "runtime/base/number.h"
#include "runtime/base/testing/fault.h"

namespace plumeria::disk::object {
namespace {

// In less time no lease expires, is fenced, and has its blocklist entry removed.
constexpr Duration late_answer = 2s;

void set_stamps(ObjectChange& change, PoolSnapshot stamp) {
  for (ObjectChange::Step& step : change.steps) {
    if (auto* const set = std::get_if<ObjectChange::SetKeys>(&step)) {
      for (auto& key : set->keys) key.second = encode_stamp(stamp);
    }
  }
}

}  // namespace

BoundWriter::BoundWriter(World world, const ControlObject& control, LeaseNumber lease,
                         std::unique_ptr<ObjectStore> instance)
    : world_(world),
      leases_(control),
      snapshots_(world.clock, control),
      sequence_(world, control),
      store_name_(control.store_name()),
      lease_(lease),
      key_(LeaseRecords::writer_key(lease, instance->address())),
      woken_(world.executor),
      poll_(world.executor, [this] { woken_.notify_all(); }),
      resumption_(world.executor, [this] { return resume(); }),
      escape_check_(world.executor, [this] { return check_for_escape(); }),
      instance_(std::move(instance)) {
  instance_->on_new_address([this](std::string address, bool was_blocklisted) {
    return record(std::move(address), was_blocklisted);
  });
}

Task<Result<std::unique_ptr<BoundWriter>>> BoundWriter::bind(World world,
                                                             const ControlObject& control,
                                                             LeaseNumber lease) {
  // Connecting is expensive, and a mount that has lost its lease may try many writes.
  const LeaseRecords leases(control);
  CO_TRY_STATUS(co_await leases.check(lease));
  CO_TRY(std::unique_ptr<ObjectStore> instance, co_await control.store().connect_another());
  std::unique_ptr<BoundWriter> writer(new BoundWriter(world, control, lease, std::move(instance)));

  // The watch comes first, because a snapshot waits for an answer from every recorded writer.
  ObjectStore::Watcher watcher = [self = writer.get()](Bytes) { return self->pause(); };
  CO_TRY_STATUS(co_await writer->instance_->watch(std::string(control_name), std::move(watcher)));
  const Status recorded = co_await leases.add_writer(lease, writer->instance_->address());
  if (recorded) co_return std::move(writer);
  co_await writer->instance_->unwatch();
  co_return fail(recorded.error());
}

Task<Status> BoundWriter::unbind() {
  CHECK(in_flight_ == 0);
  const Status removed = co_await leases_.remove_writer(key_);
  co_await instance_->unwatch();
  co_return removed;
}

Task<Status> BoundWriter::change(ObjectId id, ObjectChange change,
                                 std::optional<PoolSnapshot> stamped) {
  const ObjectName object = id.full_name();
  change.checks_context = true;
  for (bool was_refused = false;;) {
    while (is_paused_) CO_TRY_STATUS(co_await resumption_.sync());
    CO_TRY_STATUS(standing_);
    if (was_refused && contexts_[object.pool].sequence == change.context.sequence) {
      co_return fail(Errc::io,
                     "object " + object.name + " has a higher snapshot sequence than its store");
    }
    if (stamped && *stamped != stamp()) co_return fail(Errc::again);
    // A stamp that was chosen before a pause could replace another writer's newer one.
    if (id.level == ObjectId::Level::group) set_stamps(change, stamp());
    change.context = contexts_[object.pool];
    const TimePoint sent = world_.clock.now();
    const std::uint64_t blocklisted_before = blocklisted_addresses_;
    ++in_flight_;
    const Status done = co_await instance_->change(object, change);
    if (--in_flight_ == 0) woken_.notify_all();

    was_refused = !done && done.error().code == Errc::stale;
    if (was_refused) {
      if (contexts_[object.pool].sequence == change.context.sequence) invalidate_context();
      continue;
    }
    if (!done) co_return done;
    // The instance got a new address during this change, so a copy of the change may still be on
    // its way from the old one. Repeat the change with the raised sequence, which makes the object
    // refuse that copy.
    if (blocklisted_addresses_ != blocklisted_before) continue;
    if (world_.clock.now() - sent >= late_answer) co_return co_await escape_check_.sync();
    co_return done;
  }
}

void BoundWriter::invalidate_context() {
  is_paused_ = true;
  ++invalidations_;
  woken_.notify_all();
}

Task<Status> BoundWriter::load_context() { return resumption_.sync(); }

Task<Status> BoundWriter::record(std::string address, bool was_blocklisted) {
  if (was_blocklisted) {
    const Status raised = co_await sequence_.raise();
    if (!raised) co_return as_error_of_change(raised.error());
    ++blocklisted_addresses_;
    invalidate_context();
  }
  CO_TRY_STATUS(co_await leases_.move_writer(lease_, key_, address, was_blocklisted));
  key_ = LeaseRecords::writer_key(lease_, address);
  co_return Status();
}

// A late change also fails if the instance is blocklisted now. It has probably landed before the
// fence, but the entry may have been removed and restored meanwhile.
Task<Status> BoundWriter::check_for_escape() {
  CO_TRY_STATUS(standing_);
  const std::string key = key_;
  CO_TRY(const bool has_escaped, co_await LeaseRecords::has_escaped(*instance_, lease_, key));
  if (!has_escaped || key != key_) co_return Status();
  log_error(absl::StrCat(store_name_, " may be damaged: a write was answered after lease ",
                         raw(lease_), " had been fenced, and somebody has removed ",
                         instance_->address(),
                         " from Ceph's blocklist; unmount everywhere, run `plumeria fsck`, and "
                         "check the files that this machine wrote last"));
  standing_ = fail(Errc::fenced, absl::StrCat("lease ", raw(lease_)));
  co_return standing_;
}

Task<Bytes> BoundWriter::pause() {
  invalidate_context();
  ++unanswered_;
  while (in_flight_ > 0) co_await woken_.next();
  --unanswered_;
  co_return to_bytes(as_bytes(key_));
}

Task<Status> BoundWriter::resume() {
  // The read also checks that the lease is still admitted. If a fenced writer learned the sequence
  // that its fence has set, objects would accept its changes again.
  const LeaseNumber reader =
      planted(Fault::fenced_writer_reads_sequence) ? LeaseNumber::none : lease_;
  while (is_paused_) {
    // Let pause() answer first. It waits until no change is in flight, and new changes could keep
    // it waiting for ever.
    while (unanswered_ > 0 && in_flight_ > 0) co_await woken_.next();
    const std::uint64_t invalidations_before = invalidations_;
    const Result<std::optional<SnapshotList>> state =
        co_await snapshots_.read_unless_frozen(reader);
    if (!state) co_return as_error_of_change(state.error());
    if (invalidations_ != invalidations_before) continue;
    if (const std::optional<SnapshotList>& list = *state) {
      contexts_ = list->contexts();
      is_paused_ = false;
    } else {
      poll_.set(world_.clock.now() + SnapshotRecords::poll_interval);
      co_await woken_.next();
    }
  }
  co_return Status();
}

}  // namespace plumeria::disk::object
