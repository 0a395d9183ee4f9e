// Lease arithmetic (docs/design/leases.md, "Leases"). Each function is pure and uses only one
// machine's clock.
//
// A clerk counts from just before it sent a renewal, and a server from when it received it. The
// clock ratio allows for clocks of different speed. The margin gives the clerk time to stop.
//
// Invariant   A clerk's deadline is never later than the expiry of its lease at the server, as long
//             as the clocks stay within the ratio.
#pragma once

#include <cstdint>

#include "runtime/base/time.h"

namespace plumeria::lock {

constexpr Duration lease_duration_min = 100ms;
constexpr Duration lease_duration_max = 24h;
// For so long the coordinator keeps the lease of a silent client whose locks nobody wants.
constexpr Duration silence_limit_default = 24h;

struct LeaseTerms {
  Duration duration = 10s;
  std::uint32_t clock_ratio_milli = 1010;  // greatest ratio of the speeds of two clocks, in 1/1000
  void fields(auto& wire) {
    wire(duration, clock_ratio_milli);
    wire.require(duration >= lease_duration_min && duration <= lease_duration_max);
    wire.require(clock_ratio_milli >= 1000 && clock_ratio_milli <= 4000);
  }
  friend bool operator==(const LeaseTerms&, const LeaseTerms&) = default;
};

// The greatest difference that is expected between the wall clocks of two machines. A time stamp
// that is ahead of the present by less than this is taken to come from another machine's clock, and
// later time stamps do not fall below it. One that is further ahead comes from a clock that was
// wrong.
constexpr Duration clock_difference_max = 2min;

// The time from which the server may give this clerk's locks to others. `sent` is the clerk's clock
// just before it sent the last renewal that was answered.
constexpr TimePoint lease_deadline(TimePoint sent, LeaseTerms terms) {
  return sent + terms.duration * 1000 / terms.clock_ratio_milli;
}
// The time that a suspended clerk has to invalidate the kernel's caches.
constexpr Duration lease_margin(LeaseTerms terms) { return terms.duration / 5; }
// The time from which the clerk gives no more pins.
constexpr TimePoint lease_usable_until(TimePoint sent, LeaseTerms terms) {
  return lease_deadline(sent, terms) - lease_margin(terms);
}
// When the next renewal is due, and how long to wait before an unanswered one is repeated.
constexpr Duration renew_after(LeaseTerms terms) { return terms.duration / 4; }
constexpr Duration renew_again_after(LeaseTerms terms) { return terms.duration / 20; }
// How long renewals may go unanswered before the clerk reconnects. The server's machine may have
// restarted, and the network may take longer than a lease to notice.
constexpr Duration reconnect_after(LeaseTerms terms) { return terms.duration / 5; }

// When the server expires a lease. `received` is the server's clock when the renewal arrived.
constexpr TimePoint lease_expires_at(TimePoint received, Duration duration) {
  return received + duration;
}

// A clerk whose first renewal is lost has several more before it is suspended.
static_assert(renew_after({10s, 1010}) < 10s / 3);
static_assert(TimePoint{} + renew_after({10s, 1010}) + 5 * renew_again_after({10s, 1010}) <
              lease_usable_until(TimePoint{}, {10s, 1010}));

}  // namespace plumeria::lock
