// Pauses the writers of a store on a pool, in every process (docs/design/pool.md, "Snapshots on a
// pool"). bound_writer.h has their side.
//
// Ownership  The control object outlives each call.
#pragma once

#include <vector>

#include "runtime/base/world.h"
#include "virtual_disk/disk/object/control_object.h"
#include "virtual_disk/disk/object/snapshot_records.h"

namespace plumeria::disk::object {

constexpr Duration notify_timeout = 1s;
// Whoever has frozen the writers ends the freeze after this time, before they would end it.
constexpr Duration freeze_attempt = 3s;
static_assert(freeze_attempt + notify_timeout < SnapshotRecords::freeze_timeout);

enum class AwaitedWriters { all, legacy };  // See LeaseRecords::legacy_writers().

// Returns true once each awaited writer has answered a notification of this call, or is a writer no
// more. Each has then no change in flight, and reads `control` before its next one. Returns false
// at the timeout, which proves nothing.
Task<Result<bool>> pause_writers(World world, const ControlObject& control, AwaitedWriters awaited,
                                 Duration timeout);

// Sends one notification, and returns the keys of the writers that have answered it.
Task<Result<std::vector<Bytes>>> notify_writers(const ControlObject& control);

}  // namespace plumeria::disk::object
