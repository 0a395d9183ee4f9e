// Which leases this server minds, and until when (docs/protocol.md, "Leases"). A pure state
// machine; the view, which outlives the server, is elsewhere.
#pragma once

#include <absl/container/btree_map.h>

#include <cstdint>
#include <string>
#include <vector>

#include "base/time.h"
#include "lock/lease.h"
#include "lock/lease_clock.h"

namespace plumeria::lockd {

using lock::LeaseNumber;

class LeaseTable {
 public:
  explicit LeaseTable(Duration duration) : duration_(duration) {}

  void joined(TimePoint now, LeaseNumber lease);
  // A lease of the view that was live before this server started; `wait` is the longest lease that
  // may be running.
  void inherited(TimePoint now, LeaseNumber lease, Duration wait);
  // A lease of the view that was over before this server started.
  void inherited_dying(LeaseNumber lease);

  // A renewal came. False if the lease is not live here.
  bool renew(TimePoint now, LeaseNumber lease);
  bool live(LeaseNumber lease) const;
  bool known(LeaseNumber lease) const { return leases_.contains(lease); }  // live or dying
  // Whether it is dying, evicted, or has not been renewed for half of its time.
  bool is_failing(TimePoint now, LeaseNumber lease) const;
  // The time that is left to a live lease.
  Duration left(TimePoint now, LeaseNumber lease) const;

  // This lease is not renewed any more and ends when it runs out: until then its clerk may use its
  // locks, whatever it has done. False if it is not live, or evicted already.
  bool evict(LeaseNumber lease, std::string why);

  struct Due {
    LeaseNumber lease{};
    std::string why;
  };
  // Live leases whose time is over; the caller lets them die.
  std::vector<Due> due(TimePoint now) const;
  TimePoint next_due() const;
  // This server was stopped itself: every live lease has a full duration from now.
  void extend_all(TimePoint now);

  void dying(LeaseNumber lease);
  void gone(LeaseNumber lease);

  void check_invariants() const;

 private:
  struct State {
    bool live = true;
    bool evicted = false;
    std::string why;  // it is evicted
    TimePoint expires_at{};
  };
  absl::btree_map<LeaseNumber, State> leases_;
  Duration duration_;
};

}  // namespace plumeria::lockd
