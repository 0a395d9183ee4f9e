// Raises the release of a store that is in use (docs/design/versions.md).
//
// Invariant   No live mount is older than View::release. Both an upgrade and a join check that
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
#include "runtime/base/release.h"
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
  Task<Result<UpgradeReport>> upgrade(ReleaseNumber wanted, Duration timeout);

 private:
  Task<Result<UpgradeReport>> raise_to(ReleaseNumber wanted, TimePoint until);
  UpgradeReport obstacles(const lock::View& view, ReleaseNumber wanted) const;

  World world_;
  const net::Transport& transport_;
  Term& term_;
  Leases& leases_;
  const Groups& groups_;
  const Members& members_;
};

}  // namespace plumeria::lockd
