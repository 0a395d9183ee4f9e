// A pure state machine that decides when a clerk renews its lease, and when it must stop using its
// locks (docs/design/leases.md, "Leases").
#pragma once

#include <algorithm>

#include "runtime/base/check.h"
#include "runtime/base/testing/fault.h"
#include "runtime/base/time.h"
#include "schema/lock/lease_clock.h"

namespace plumeria::clerk {

class LeaseKeeper {
 public:
  // The server has answered a join or renewal that was sent at `sent`. The lease counts from the
  // sending, because the answer may have been delayed. Returns true if this ends a suspension.
  bool renewed(TimePoint now, TimePoint sent, lock::LeaseTerms terms) {
    if (sent > now) return false;  // This clerk cannot have sent it.
    if (planted(Fault::renewal_counted_from_reply)) sent = now;
    if (begun_ && sent <= counted_from_) return false;
    begun_ = true;
    counted_from_ = sent;
    terms_ = terms;
    renew_at_ = counted_from_ + lock::renew_after(terms);
    reconnect_at_ = renew_at_ + lock::reconnect_after(terms);
    if (!suspended_ || now >= usable_until()) return false;
    suspended_ = false;
    return true;
  }

  // The server has answered without renewing the lease, so the connection works.
  void withheld(TimePoint now) { reconnect_at_ = now + lock::reconnect_after(terms_); }

  // Checked before every pin, so that a process that was stopped notices that its lease has run out
  // even before a timer fires.
  bool usable(TimePoint now) const { return begun_ && !suspended_ && now < usable_until(); }
  bool suspended() const { return suspended_; }
  // Whether the deadline is still ahead, so that no other client can have the locks.
  bool lasts(TimePoint now) const { return begun_ && now < deadline(); }
  // The time from which other clients may have the locks.
  TimePoint deadline() const { return lock::lease_deadline(counted_from_, terms_); }
  const lock::LeaseTerms& terms() const { return terms_; }

  struct Due {
    bool renew = false;      // send a renewal
    bool suspend = false;    // the suspension begins now
    bool reconnect = false;  // the connection seems dead: make a new one
  };
  Due tick(TimePoint now) {
    Due due;
    if (!begun_) return due;
    if (!suspended_ && now >= usable_until()) suspended_ = due.suspend = true;
    if (now >= renew_at_) {
      due.renew = true;
      renew_at_ = now + lock::renew_again_after(terms_);
      if (now >= reconnect_at_) {
        due.reconnect = true;
        reconnect_at_ = now + lock::reconnect_after(terms_);
      }
    }
    return due;
  }
  TimePoint next_tick() const {
    if (!begun_) return TimePoint::max();
    return suspended_ ? renew_at_ : std::min(renew_at_, usable_until());
  }

  void check_invariants() const {
    CHECK(begun_ || !suspended_);
    if (!begun_) return;
    CHECK(counted_from_ < renew_at_);
    CHECK(counted_from_ < usable_until());
    CHECK(usable_until() < deadline());
  }

 private:
  TimePoint usable_until() const { return lock::lease_usable_until(counted_from_, terms_); }

  bool begun_ = false, suspended_ = false;
  TimePoint counted_from_{}, renew_at_{}, reconnect_at_{};
  lock::LeaseTerms terms_;
};

}  // namespace plumeria::clerk
