// Pauses the writers of a store on a pool, in whichever processes they are, so that the snapshot
// context in the object `control` can be changed (docs/design/pool.md, "Snapshots on a pool").
//
// Each writer watches `control`. On a notification it holds back new changes, waits for those in
// flight, and answers (bound_writer.h). It goes on as soon as it has read `control` and found no
// freeze there. So a caller that needs the writers to stay paused records a freeze first.
//
// Ownership  Each call borrows the control object.
// Threads    The executor's.
// Errors     Those of the control object.
#pragma once

#include <vector>

#include "runtime/base/world.h"
#include "virtual_disk/disk/object/control/control_object.h"
#include "virtual_disk/disk/object/control/snapshot_records.h"

namespace plumeria::disk::object {

constexpr Duration notify_timeout = 1s;
// How long the owner of a freeze tries to pause the writers before it gives up. That is shorter
// than the time after which the writers would end the freeze themselves.
constexpr Duration freeze_attempt = 3s;
static_assert(freeze_attempt + notify_timeout < SnapshotRecords::freeze_timeout);

// Notifies the writers until each has answered, or is no longer recorded as a writer, and then
// returns true. Each writer that has answered had no change in flight then, and reads `control`
// before its next change. Returns false after `timeout`; some writers may then still be writing.
Task<Result<bool>> pause_writers(World world, const ControlObject& control, Duration timeout);

// Sends one notification, and returns the keys of the writers that have answered it.
Task<Result<std::vector<Bytes>>> notify_writers(const ControlObject& control);

}  // namespace plumeria::disk::object
