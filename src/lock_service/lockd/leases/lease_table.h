// The leases that the coordinator manages, and when each expires (docs/design/leases.md, "Leases").
// A pure state machine in memory; lock/view.h has the durable record.
//
// A lease is *live* until it is ended or its clerk leaves. It is then *dying* while it is fenced
// and, if necessary, its log is replayed. After that it is *gone*, and the table forgets it.
#pragma once

#include <absl/container/btree_map.h>

#include <cstdint>
#include <string>
#include <vector>

#include "runtime/base/time.h"
#include "schema/lock/lease.h"
#include "schema/lock/lease_clock.h"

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

  // A renewal came. Returns false, and renews nothing, if the lease is not live here or is evicted.
  bool renew(TimePoint now, LeaseNumber lease);
  // Any message came from the lease's clerk. If it had been unheard for half a duration, the leases
  // that fell silent at about the same time get a full duration, because the outage may be theirs
  // too. Returns whether there were any.
  bool heard(TimePoint now, LeaseNumber lease);
  // For how long the clerk of a live lease has not been heard; zero for any other lease.
  Duration silence(TimePoint now, LeaseNumber lease) const;
  bool live(LeaseNumber lease) const;
  bool known(LeaseNumber lease) const { return leases_.contains(lease); }  // live or dying
  bool has_live() const { return next_due(TimePoint::min()) != TimePoint::max(); }
  std::size_t size() const { return leases_.size(); }
  // Whether it is dying, evicted, or has not been renewed for half of its time.
  bool is_failing(TimePoint now, LeaseNumber lease) const;
  // The time that is left to a live lease; zero for any other.
  Duration left(TimePoint now, LeaseNumber lease) const;

  // Stops renewing this lease, which then ends when it runs out. Until then its clerk may use its
  // locks, whatever it has done. Returns false if the lease is not live or is already evicted.
  bool evict(LeaseNumber lease, std::string why);
  bool is_evicted(LeaseNumber lease) const;  // and still live

  struct Due {
    LeaseNumber lease{};
    std::string why;
  };
  // The live leases that have run out. The caller may end them.
  std::vector<Due> due(TimePoint now) const;
  // When the next live lease runs out after `now`; TimePoint::max() if there is none.
  TimePoint next_due(TimePoint now) const;
  // Gives every live lease a full duration from now, after this server was itself stopped.
  void extend_all(TimePoint now);

  void dying(LeaseNumber lease);
  void gone(LeaseNumber lease);

  void check_invariants() const;

 private:
  struct State {
    bool live = true;
    bool evicted = false;
    std::string why;  // the reason for the eviction
    TimePoint expires_at{}, heard_at{};
  };
  absl::btree_map<LeaseNumber, State> leases_;
  Duration duration_;
};

}  // namespace plumeria::lockd
