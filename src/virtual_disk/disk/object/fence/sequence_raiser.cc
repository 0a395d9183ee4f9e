#include "virtual_disk/disk/object/fence/sequence_raiser.h"

#include <absl/strings/str_cat.h>

#include <utility>

#include "runtime/base/log/log.h"
#include "runtime/base/testing/fault.h"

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
  if (code != Errc::access && code != Errc::corrupt) co_return raised;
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
    SnapshotList after = state.list;
    after.raise_sequence(ids);
    // A snapshot's freeze is ended, and not awaited: its owner may be the writer that has just been
    // fenced, or may be waiting for this fence. An owner that lives tries again.
    ControlUpdate update = state.freeze ? SnapshotRecords::thawing(state.list, after, *state.freeze)
                                        : SnapshotRecords::replacement(state.list, after);
    CO_TRY(const bool is_raised, co_await control_.update(std::move(update)));
    if (is_raised) break;
    CO_TRY(state, co_await records_.read_state());
  }
  co_return Status();
}

}  // namespace plumeria::disk::object
