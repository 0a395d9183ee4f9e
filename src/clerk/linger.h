// How long a lock that somebody else wants stays, for those who are using it here
// (docs/protocol.md, "Linger").
//
// Guesses and no more: nothing depends on them but time. Reads no clock.
#pragma once

#include <cstdint>
#include <optional>

#include "base/time.h"
#include "clerk/access_history.h"
#include "lock/name.h"

namespace plumeria::clerk {

struct LingerOptions {
  Duration idle = 200us;  // the pause that ends it, at least
  Duration idle_max = 5ms;
  Duration least = 5ms;  // if the lock stays busy
  Duration max = 25ms;   // zero: no lock lingers
};

// How one lock is used here.
struct LockUse {
  TimePoint last{};
  Duration usual_gap{};   // between uses, while it is held exclusively
  TimePoint turn_ends{};  // of a shared lock that was long in coming: it may linger until then
  TimePoint lingers_until{};
  bool since_grant = false;
  std::uint8_t comes_back = comes_back_maybe;
  std::uint8_t reads_in_a_row = 0;  // shared pins while it lingers
  bool came_back = false;           // it was pinned while it lingered
};

// One for all locks of a clerk, of which it learns what giving up costs.
class Linger {
 public:
  explicit Linger(LingerOptions options) : options_(options) {}

  void granted(TimePoint now, LockUse& use, lock::Mode held, Duration waited) const;
  void pinned(TimePoint now, LockUse& use, lock::Mode held) const;
  // A revoke has come.
  void begin(TimePoint now, LockUse& use, lock::Mode held) const;
  // Beside pinned(), of an exclusive lock after begin().
  static void came_back(TimePoint now, LockUse& use, lock::Mode pin);
  // Whether the end of the last pin is worth a look().
  static bool may_end_with_pin(TimePoint now, const LockUse& use);
  // When to look again, after `now`; nothing: the lock goes. `due`: what the look before has said,
  // TimePoint::max() for the first. `is_idle`: nobody pins the lock or waits for it.
  std::optional<TimePoint> look(TimePoint now, LockUse& use, lock::Mode held, bool is_idle,
                                TimePoint due) const;
  void released(Duration took);  // an exclusive lock

 private:
  Duration pause(const LockUse& use, lock::Mode held) const;

  const LingerOptions options_;
  Duration release_cost_{};  // of late
};

}  // namespace plumeria::clerk
