// Decides how long a revoked lock stays with the local operations that are using it
// (docs/design/locks.md, "Linger").
//
// These are heuristics: they affect speed, never correctness. The class reads no clock.
//
// The defaults were tuned with two mounts that create files in one directory (`bench`, workload
// `samedir`), where a release costs 2 to 3 ms. A fixed pause of 200 µs and a limit of 5 ms gave 580
// files/s. Adapting the pause to the usual gap gave 1,600, and the longer limit 2,700.
#pragma once

#include <cstdint>
#include <map>
#include <optional>

#include "lock_service/clerk/locks/access_history.h"
#include "runtime/base/time.h"
#include "schema/lock/name.h"

namespace plumeria::clerk {

struct LingerOptions {
  Duration idle = 200us;    // shortest idle time that ends the linger
  Duration idle_max = 5ms;  // longest idle time that an exclusive lock waits for
  Duration least = 5ms;     // lower bound of the time for which a busy lock may stay
  Duration max = 25ms;      // longest time for which it may stay; zero: no lock lingers
};

// How one lock is used here.
struct LockUse {
  TimePoint last{};            // of the last pin, or of the grant
  Duration usual_gap{};        // between uses, while it is held exclusively
  TimePoint turn_ends{};       // a shared lock whose grant was slow may linger until then
  TimePoint long_turn_ends{};  // replaces `turn_ends` after used_unseen()
  TimePoint revoked{}, lingers_until{};
  bool is_used_unseen = false;
  bool since_grant = false;  // It has been pinned since the grant.
  std::uint8_t comes_back = comes_back_maybe;
  std::uint8_t reads_in_a_row = 0;  // shared pins while it lingers
  bool came_back = false;           // it was pinned while it lingered
  bool came_with_delta = false;     // The grant has brought a delta.
};

// One Linger serves all locks of a clerk, and learns from them what a release costs.
class Linger {
 public:
  explicit Linger(LingerOptions options) : options_(options) {}

  // The server has granted the lock in mode `held`, `waited` after the request.
  void granted(TimePoint now, LockUse& use, lock::Mode held, Duration waited) const;
  void pinned(TimePoint now, LockUse& use, lock::Mode held) const;
  // See Clerk::used_unseen().
  static void used_unseen(LockUse& use, lock::Mode held);
  // A revoke has come.
  void begin(TimePoint now, LockUse& use, lock::Mode held) const;
  // Called in addition to pinned() when an exclusive lock is pinned after begin().
  static void came_back(TimePoint now, LockUse& use, lock::Mode pin);
  // Whether look() should be called when the last pin is dropped.
  static bool may_end_with_pin(TimePoint now, const LockUse& use);
  // Returns when to look again, or nothing if the lock is to be released now. `due` is the result
  // of the previous look, or TimePoint::max() for the first. `is_idle` says that the lock has
  // neither pins nor waiters.
  std::optional<TimePoint> look(TimePoint now, LockUse& use, lock::Mode held, bool is_idle,
                                TimePoint due) const;
  // See Clerk::postpone_revoke().
  void postpone(TimePoint now, lock::LockName name, Duration time);
  // Returns when to ask again if the lock's revoke is still postponed, and else nothing.
  std::optional<TimePoint> postponed(TimePoint now, lock::LockName name, const LockUse& use) const;
  void released(Duration took);  // Records the cost of releasing an exclusive lock.

 private:
  Duration pause(const LockUse& use, lock::Mode held) const;

  const LingerOptions options_;
  Duration release_cost_{};  // of recent releases
  std::map<lock::LockName, TimePoint> postponed_until_;
};

}  // namespace plumeria::clerk
