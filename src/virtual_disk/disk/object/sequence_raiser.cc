#include "virtual_disk/disk/object/sequence_raiser.h"

#include <absl/strings/str_cat.h>

#include <utility>

#include "runtime/base/log/log.h"
#include "runtime/base/number.h"
#include "runtime/base/testing/fault.h"
#include "virtual_disk/disk/object/writer_pause.h"

namespace plumeria::disk::object {

SequenceRaiser::SequenceRaiser(World world, const ControlObject& control)
    : world_(world),
      control_(control),
      records_(world.clock, control),
      allocation_(world.executor, [this] { return allocate_ids(); }) {}

Task<Status> SequenceRaiser::prepare() {
  (void)co_await allocation_.sync();
  co_return Status();
}

// The ids are never removed from the pool. No object is cloned for them, so there is nothing to
// free.
Task<Status> SequenceRaiser::allocate_ids() {
  if (unused_ids_) co_return Status();
  CO_TRY(unused_ids_, co_await create_snapshot_ids(world_.executor, control_.store()));
  co_return Status();
}

Task<Status> SequenceRaiser::raise() {
  if (planted(Fault::fence_keeps_sequence)) co_return Status();
  const Status raised = co_await raise_or_fail();
  if (raised) co_return raised;
  const Errc code = raised.error().code;
  if (code != Errc::access && code != Errc::corrupt && code != Errc::in_use) co_return raised;
  log_warning(absl::StrCat(control_.store_name(),
                           ": only Ceph's blocklist stops the writer that has just been fenced, so "
                           "do not remove its entry. The snapshot sequence was not raised: ",
                           raised.error().message()));
  co_return Status();
}

Task<Status> SequenceRaiser::raise_or_fail() {
  CO_TRY(SnapshotState state, co_await records_.read_state());
  // A new snapshot, or a fence in another process, may raise the sequence meanwhile. That serves as
  // well, so the loop ends at any change of the sequence.
  const PoolSnapshot initial = state.list.sequence;
  SnapshotIds ids;
  while (state.list.sequence == initial) {
    while (!state.list.can_add(ids)) {
      CO_TRY_STATUS(co_await allocation_.sync());
      ids = std::exchange(unused_ids_, std::nullopt).value_or(SnapshotIds());
    }
    CO_TRY(const bool is_raised, co_await try_raise(state, ids));
    if (is_raised) break;
    CO_TRY(state, co_await records_.read_state());
  }
  co_return Status();
}

// Begins a freeze, pauses the legacy writers, and records `ids` as the sequence while it ends the
// freeze. Returns false if `control` has changed since `state` was read.
//
// The freeze is needed even if no legacy writer is listed, because one could begin to write between
// the listing and the update. If a freeze exists already, this call uses it and ends it. It must
// not wait for that freeze, whose owner may be waiting for this fence.
Task<Result<bool>> SequenceRaiser::try_raise(SnapshotState state, SnapshotIds ids) {
  if (!state.freeze) {
    state.freeze = to_bytes(as_bytes(absl::StrCat("fence ", raw(ids.main), " ", ++freezes_)));
    ControlUpdate begin = SnapshotRecords::freezing(state.list, *state.freeze);
    CO_TRY(const bool is_frozen, co_await control_.update(std::move(begin)));
    if (!is_frozen) co_return false;
  }
  Result<bool> goes_on =
      co_await pause_writers(world_, control_, AwaitedWriters::legacy, freeze_attempt);
  if (goes_on && !*goes_on) {
    goes_on = fail_because(Errc::in_use, "a mount of version 1.1 or older does not answer");
  }
  if (goes_on) {
    SnapshotList after = state.list;
    after.raise_sequence(ids);
    ControlUpdate commit = SnapshotRecords::thawing(state.list, after, *state.freeze);
    goes_on = co_await control_.update(std::move(commit));
  }
  // An error is ignored here, because the writers end a freeze that lasts too long by themselves.
  if (!goes_on || !*goes_on) (void)co_await records_.end_freeze(*state.freeze);
  co_return goes_on;
}

}  // namespace plumeria::disk::object
