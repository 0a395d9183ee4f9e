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
  // `has_revalidated`: the caller has just looked up a name of the directory whose dentry had not
  // timed out. The kernel does that under the lock, for the name that a call is about to make.
  void add(TimePoint now, std::uint64_t unique, std::uint32_t thread, bool has_revalidated) {
    waiters_.push_back({unique, thread, has_revalidated, now});
  }
  // Another caller has the directory locked now, so none of the present waiters has.
  void rule_all_out() {
    for (Waiter& waiter : waiters_) waiter.may_hold = false;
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
      holder = only([](const Waiter& waiter) { return waiter.may_hold; });
      if (holder == waiters_.end()) {
        holder =
            only([](const Waiter& waiter) { return waiter.may_hold && waiter.has_revalidated; });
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
    bool has_revalidated = false;
    TimePoint since{};
    bool may_hold = true;
  };

  // The one waiter that fits; the end if there are none or several.
  std::vector<Waiter>::iterator only(bool (*fits)(const Waiter&)) {
    return std::ranges::count_if(waiters_, fits) == 1 ? std::ranges::find_if(waiters_, fits)
                                                      : waiters_.end();
  }

  std::vector<Waiter> waiters_;
  std::uint32_t last_holder_ = 0;
  TimePoint released_{};
};

}  // namespace plumeria::fuse
