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

  // To be called once every stats::report_interval. The `recent` activity of the figures is what
  // has happened since the last call but one.
  void tick();
  // Returns the figures, except for `waiting`, `waiting_count` and `state.slow_calls`, which
  // MountObserver adds. `of_interest` is the inode that `who` has last asked about, or 0. Its last
  // use is included, and the owners of its file locks come first in a list that may be cut off.
  stats::MountFigures figures(std::uint64_t of_interest) const;
  // The calls that have been unanswered for `at_least`, the oldest first.
  std::vector<Pending> pending(Duration at_least) const;
  stats::WaitingCall describe(const Pending& pending) const;
  // The path in the store of the inode whose lock this is, for people. Empty for any other lock.
  std::string path_of(lock::LockName name) const;
  // Turns a path in the store into one for messages that begins with the mount's label, HOST:DIR.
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
