// The number of a lease, which identifies one client (a mount, a program or a server) everywhere
// (docs/design/leases.md, "Leases"; Gray & Cheriton, SOSP'89). The disk checks it on every write.
//
// Invariant   Within one store, numbers grow and are never reused. 0 is no lease.
#pragma once

#include <cstdint>

namespace plumeria::lock {

enum class LeaseNumber : std::uint64_t { none = 0 };

}  // namespace plumeria::lock
