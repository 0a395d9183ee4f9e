// Logs each call of a mount that waits for more than five seconds, once, with its path and with who
// holds the lock that it waits for. If many calls become slow at once, 32 are described and the
// rest only counted.
//
// Ownership  Borrows the world and the source of the figures.
// Threads    The executor's.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "programs/observe/mount/mount_figures_source.h"
#include "runtime/base/coro/alarm.h"
#include "runtime/base/coro/task.h"
#include "schema/lock/name.h"
#include "schema/stats/mount_figures.h"
#include "schema/stats/wait_chain.h"

namespace plumeria::observe {

class SlowCalls {
 public:
  static constexpr Duration threshold = 5s;
  // Finds out who holds a lock and who waits for it. `path` names its file in the result.
  using FindChain = std::function<Task<stats::WaitChain>(lock::LockName, std::string path)>;

  SlowCalls(World world, const MountFiguresSource& source, FindChain find_chain);

  // To be called at intervals that are shorter than the threshold.
  void look();
  // What the log has said that a call waits for; empty if it has not been logged, or has ended.
  // `call` is a stats::PendingCall::id.
  std::string holder_for(std::uint64_t call) const;
  // How many calls have been slow so far.
  std::uint64_t count() const { return count_; }

 private:
  struct Slow {
    std::uint64_t id = 0;
    stats::WaitingCall call;
  };
  Task<void> explain(std::vector<Slow> calls);
  void log(const Slow& slow, const std::string& waits_for);

  World world_;
  const MountFiguresSource& source_;
  const FindChain find_chain_;
  std::map<std::uint64_t, std::string> seen_;  // slow calls that still wait, and for what
  std::uint64_t count_ = 0;
  Alarm next_slow_{world_.executor, [this] { look(); }};
  TaskScope tasks_;
};

}  // namespace plumeria::observe
