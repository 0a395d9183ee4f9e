// The part of `plumeria upgrade` that needs the store to itself (fsck/upgrade/offline_upgrade.h).
//
// Threads    The call blocks, and must not come from a task.
// Errors     Each message names the store. Errc::in_use if somebody uses a store that is older than
//            the previous release.
#pragma once

#include "programs/access/store.h"

namespace plumeria::access {

struct OfflineOutcome {
  bool has_changed = false;        // The store has this program's release now.
  bool has_new_authority = false;  // The store's certificates must be issued again.
};

// Upgrades a directory or a pool that is older than the previous release. A newer one may have got
// old files from a rollback or a stream, and is upgraded likewise if nobody uses it. In any other
// case this changes nothing, and Store::upgrade() is the next step.
Result<OfflineOutcome> upgrade_offline(Store& store);

}  // namespace plumeria::access
