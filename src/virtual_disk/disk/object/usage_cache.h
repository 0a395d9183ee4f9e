// The capacity and free space of a pool, for callers that cannot wait for the monitors: a mount
// asks before it accepts a write.
//
// The figures are refreshed in the background, and only while somebody asks. The last ones stay
// while the cluster has none. Before there are any it reports plenty of space, because a wrong
// "full" would refuse writes, whereas a wrong "plenty" only leaves the refusal to the pool.
//
// Ownership  Borrows the instance. It may be destroyed after close(), or when the executor has
//            stopped.
#pragma once

#include "runtime/base/coro/alarm.h"
#include "runtime/base/coro/async.h"
#include "virtual_disk/disk/object/object_store.h"

namespace plumeria::disk::object {

class UsageCache {
 public:
  static constexpr Duration refresh_interval = 5s;
  // get() normally returns the last figures at once. If there are none, or their refresh is overdue
  // by a whole further interval because nobody has asked, it waits up to this long for new ones.
  static constexpr Duration wait_max = 1s;
  static constexpr std::uint64_t plenty = std::uint64_t{1} << 50;  // bytes

  UsageCache(World world, ObjectStore& store);

  // Never fails.
  Task<Result<Usage>> get();
  // Waits for a refresh that is under way.
  Task<void> close();

 private:
  Task<void> refresh();

  World world_;
  ObjectStore& store_;
  Usage usage_{plenty, plenty};
  TimePoint refresh_at_ = TimePoint::min();
  TimePoint waits_until_{};
  Event woken_;
  Alarm alarm_;
  TaskScope refreshing_;
};

}  // namespace plumeria::disk::object
