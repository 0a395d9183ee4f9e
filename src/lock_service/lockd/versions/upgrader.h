// Turns store features on, for `plumeria upgrade`. A *store feature* is a bit of base/features.h
// that the store then requires of all its mounts and lock servers (docs/design/versions.md, "Store
// features").
//
// Invariant   Every live mount has all of View::features. Both an upgrade and a join check that
//             within their change of the view, so no old mount slips between them.
// Ownership   Borrows all constructor arguments, which outlive the term's tasks.
// Threads     Every call comes from the executor.
#pragma once

#include "lock_service/lockd/election/term.h"
#include "lock_service/lockd/leases/leases.h"
#include "lock_service/lockd/members/groups.h"
#include "lock_service/lockd/members/members.h"
#include "lock_service/lockd/versions/upgrade_report.h"
#include "runtime/base/coro/async.h"
#include "runtime/base/features.h"
#include "runtime/net/transport.h"

namespace plumeria::lockd {

class Upgrader {
 public:
  Upgrader(World world, const net::Transport& transport, Term& term, Leases& leases,
           const Groups& groups, const Members& members)
      : world_(world),
        transport_(transport),
        term_(term),
        leases_(leases),
        groups_(groups),
        members_(members) {}

  // As LockServer::upgrade(). It waits up to `timeout` for silent parties to connect or to go.
  Task<Result<UpgradeReport>> upgrade(FeatureBits wanted, Duration timeout);

 private:
  Task<Result<UpgradeReport>> turn_on(FeatureBits wanted, TimePoint until);
  UpgradeReport obstacles(const lock::View& view, FeatureBits wanted) const;

  World world_;
  const net::Transport& transport_;
  Term& term_;
  Leases& leases_;
  const Groups& groups_;
  const Members& members_;
};

}  // namespace plumeria::lockd
