// Ends the lease of a mount whose daemon has died on this machine, so that other mounts need not
// wait for it to run out (docs/design/leases.md, "The death of a daemon").
//
// Errors  None. If the store is out of reach, the lease runs out as that of a dead machine does.
#pragma once

#include <cstdint>
#include <string>

#include "programs/access/link.h"
#include "runtime/base/time.h"
#include "runtime/base/world.h"

namespace plumeria::daemon {

// What the view records of the daemon with each of its leases (mount::MountOptions).
struct DaemonName {
  std::string label;
  std::uint32_t id = 0;
};

// Returns the live leases that the view records under this daemon's name. A daemon is identified by
// name and not by the number of its lease, because that number would mean another mount's lease if
// the link led to another store. The link must outlive the task.
Task<Result<std::vector<lock::LeaseNumber>>> live_leases_of(access::Link& link, DaemonName daemon);

constexpr Duration abandon_timeout = 60s;

// Asks the coordinator to end the leases of a dead daemon. It first waits for a little more than a
// second after `dead_since`, because the daemon's kernel may serve cached dentries and attributes
// for that long. Returns when no lease is live any more, when the view cannot be read, or at the
// latest `abandon_timeout` after `dead_since`. If `is_link_stopped` is not null, no further request
// is begun once that flag is true. The link and the flag must outlive the task.
Task<void> abandon_leases(World world, access::Link& link, DaemonName dead, TimePoint dead_since,
                          const bool* is_link_stopped = nullptr);

}  // namespace plumeria::daemon
