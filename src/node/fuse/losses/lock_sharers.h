// Finds out whether a process shares a lost file lock without being its holder, or in the holder's
// process group (docs/design/leases.md, "Lost file locks"). It does if it has a descriptor of that
// file, or descends from the holder within one session.
//
// Threads    The executor's. /proc is read by the connection's pool, because a process can have a
//            million descriptors.
// Ownership  Borrows the arguments of its constructor.
// Errors     A process whose descriptors the daemon may not see shares every lost lock that it
//            may have inherited (LockHolders::may_inherit()).
#pragma once

#include <absl/container/flat_hash_map.h>

#include <cstdint>
#include <memory>
#include <optional>
#include <vector>

#include "node/fuse/connection/connection.h"
#include "node/mount/losses/lock_holders.h"
#include "runtime/base/coro/alarm.h"

namespace plumeria::fuse {

class LockSharers {
 public:
  LockSharers(Connection& connection, const mount::LockHolders& holders)
      : connection_(connection), holders_(holders) {}

  // Nothing if /proc has to be read first. Ask again after next_answer().
  std::optional<bool> shares(const fs::Author& author);
  Task<void> next_answer() { co_await answered_.next(); }

 private:
  struct Answer {
    bool shares = false;
    std::uint64_t losses = 0;                  // LockHolders::losses() at that time
    TimePoint valid_until = TimePoint::max();  // max() while /proc is being read
  };

  Task<void> look_at(fs::Author author);
  void forget_old_answers();

  Connection& connection_;
  const mount::LockHolders& holders_;
  absl::flat_hash_map<std::uint32_t, Answer> answers_;  // by process
  Event answered_{connection_.executor()};
  Alarm expiry_{connection_.executor(), [this] { forget_old_answers(); }};
  TaskScope tasks_;
};

}  // namespace plumeria::fuse
