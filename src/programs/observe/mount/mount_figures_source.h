// Makes the figures of one mount from what its kernel layer and its clerk have noted.
//
// Ownership  Borrows the clock, the source of calls and the mount.
// Threads    The executor's. Nothing here waits.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "node/mount/mount.h"
#include "programs/observe/mount/call_source.h"
#include "runtime/base/time.h"
#include "runtime/base/world.h"
#include "schema/lock/name.h"
#include "schema/stats/activity.h"
#include "schema/stats/mount_figures.h"
#include "schema/stats/pending_calls.h"

namespace plumeria::observe {

class MountFiguresSource {
 public:
  // An unanswered call with the lock that it waits for.
  struct Pending {
    stats::PendingCall call;
    std::optional<lock::LockName> lock;
  };

  MountFiguresSource(const Clock& clock, CallSource& calls, const mount::Mount& mount);

  // To be called once every stats::report_interval. It moves the window of the recent activity.
  void tick();
  // The figures without `waiting`, and without `slow_calls`. They have all that is known about the
  // inode `of_interest`.
  stats::MountFigures figures(std::uint64_t of_interest) const;
  // The calls that have been unanswered for `at_least`, the oldest first.
  std::vector<Pending> pending(Duration at_least) const;
  stats::WaitingCall describe(const Pending& pending) const;
  // Empty unless it is the lock of an inode.
  std::string path_of(lock::LockName name) const;
  // As mount::KernelCache::path_below(), with the mount's label for its mount point.
  std::string labelled(const std::string& path) const;

 private:
  struct Mark {
    TimePoint at{};
    stats::Activity activity;
  };

  std::string path_of(std::uint64_t inode) const;
  std::vector<stats::LockWait> lock_waits() const;
  std::vector<stats::FileLockOwner> file_lock_owners(std::uint64_t of_interest) const;

  const Clock& clock_;
  CallSource& calls_;
  const mount::Mount& mount_;
  const stats::Process daemon_;
  const std::string label_;
  Mark older_, newer_;  // of the last two ticks
};

// A call or a request for a lock counts as waiting from this age on.
constexpr Duration waiting_from = 100ms;

}  // namespace plumeria::observe
