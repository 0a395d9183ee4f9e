// The GETATTRs that wait until the stale dentries of one directory are invalidated, and which of
// them must be answered because the invalidation waits for it (docs/kernel.md, "Dentries"). Does no
// I/O and reads no clock.
//
// To invalidate a dentry the kernel locks its directory. A caller that is about to change the
// directory holds that lock while it asks for the directory's attributes. No request says so, and
// any other caller that is answered too early may use a stale dentry.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <vector>

#include "base/time.h"
#include "fuse/timeouts.h"

namespace plumeria::fuse {

class CheckWaiters {
 public:
  // `follows_lookup`: the caller has just looked up a name in the directory, as most calls do that
  // change it.
  void add(TimePoint now, std::uint64_t unique, std::uint32_t thread, bool follows_lookup) {
    waiters_.push_back({unique, thread, follows_lookup, now});
  }
  bool contains(std::uint64_t unique) const {
    return std::ranges::count(waiters_, unique, &Waiter::unique) > 0;
  }
  bool empty() const { return waiters_.empty(); }

  // The invalidation has been `asleep` for so long, and no other request of the directory is
  // unanswered. Removes the waiter that holds the directory, and returns whether one was found.
  bool release_holder(TimePoint now, Duration asleep) {
    if (asleep < stuck_timeout) return false;
    // A rename asks twice, and the invalidation has not run since the first time.
    auto holder = std::ranges::find_if(waiters_, [&](const Waiter& waiter) {
      return waiter.thread != 0 && waiter.thread == last_holder_ && now - asleep <= released_;
    });
    if (holder == waiters_.end()) {
      if (waiters_.size() == 1) {
        holder = waiters_.begin();
      } else if (std::ranges::count(waiters_, true, &Waiter::follows_lookup) == 1) {
        holder = std::ranges::find(waiters_, true, &Waiter::follows_lookup);
      }
      if (holder == waiters_.end() || now - std::max(holder->since, released_) < stuck_timeout) {
        return false;
      }
    }
    last_holder_ = holder->thread;
    released_ = now;
    waiters_.erase(holder);
    return true;
  }

 private:
  struct Waiter {
    std::uint64_t unique = 0;
    std::uint32_t thread = 0;
    bool follows_lookup = false;
    TimePoint since{};
  };
  std::vector<Waiter> waiters_;
  std::uint32_t last_holder_ = 0;
  TimePoint released_{};
};

}  // namespace plumeria::fuse
