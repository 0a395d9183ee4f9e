// The allocation groups of ended leases, which are kept for the redo of their journals
// (docs/design/locks.md, "Try"). A pure state machine. No safety depends on it.
#pragma once

#include <absl/container/btree_map.h>

#include <cstdint>
#include <deque>

#include "runtime/base/time.h"
#include "schema/lock/lease.h"
#include "schema/lock/messages.h"

namespace plumeria::lockd {

class ReservedGroups {
 public:
  static constexpr std::size_t groups_max = 256;  // Beyond that, the oldest reservation ends.
  static constexpr Duration duration = 1h;

  void add(TimePoint now, std::uint64_t group);
  // To be asked about every request for the lock of an allocation group. A request that waits ends
  // the reservation. A try of a reserved group is refused, unless the lease's previous try was for
  // that group too.
  bool refuses(TimePoint now, lock::LeaseNumber from, const lock::Request& request);
  void gone(lock::LeaseNumber lease) { refused_.erase(lease); }

 private:
  struct Reservation {
    std::uint64_t group = 0;
    TimePoint until{};
  };
  struct Try {
    std::uint64_t group = 0;
    lock::Sequence sequence{};
  };
  void erase(std::uint64_t group);

  std::deque<Reservation> reservations_;             // the oldest first
  absl::btree_map<lock::LeaseNumber, Try> refused_;  // the last try of a lease, if it was refused
};

}  // namespace plumeria::lockd
