// Who holds a lock and who waits for it, by machine and process, and the chain from there to
// whoever is in the way. These are plain values and pure functions.
//
// The lock servers say which leases hold and wait. The mounts' figures add processes, users and
// paths. A mount that hangs is therefore still named, with whatever it reported last.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "runtime/base/time.h"
#include "schema/lock/name.h"
#include "schema/lock/parties.h"
#include "schema/stats/cluster_view.h"

namespace plumeria::stats {

// One holder or waiter of a lock, as people are shown it.
struct Party {
  enum class Kind : std::uint8_t {
    lock,  // the lock that keeps the mounts' caches coherent
    flock,
    fcntl,
    delegation,  // The mount decides the file locks by itself, and has not told them when asked.
    call,        // a call on the file that waits for the disk or for its own mount, and for no lock
  };
  bool is_file_lock() const { return kind != Kind::lock && kind != Kind::call; }

  Kind kind = Kind::lock;
  lock::Mode mode = lock::Mode::none;
  std::string range;  // of a fcntl lock: "0-99", "100-end"
  lock::LeaseNumber lease{};
  std::string mount, state;  // as in ClientView
  std::uint32_t daemon = 0;  // the pid of the mount's daemon; 0: unknown
  // For a mount that holds the lock: the process that has used the file last, if that is known.
  std::optional<Process> process;
  std::optional<Operation> operation;  // of the call that waits, or of that last use
  std::optional<Duration> duration;    // for how long it has held or waited
  // The rest is for a holder.
  bool blocks = false;  // Somebody waits for it.
  std::vector<lock::LockName> waits_for;
};

struct LockReport {
  lock::LockName name;
  std::string path;
  std::vector<Party> holders, waiters;
};

struct WaitChain {
  // The lock that was asked about, and then those that holders wait for themselves.
  std::vector<LockReport> locks;
  bool is_incomplete = false;         // A lock server is rebuilding, or a list was cut off.
  std::string trouble;                // why a lock server could not be asked; usually empty
  std::optional<Outage> outage;       // of the mount that has asked
  std::vector<std::string> warnings;  // see outage_warnings()

  const LockReport* find(lock::LockName name) const;
};

// The leases whose figures describe_lock() needs, the most important ones first.
std::vector<lock::LeaseNumber> leases_among(const lock::Parties& parties);
// Combines what the lock server knows (`parties`) with the figures of the mounts in `view`.
LockReport describe_lock(lock::LockName name, std::string path, const lock::Parties& parties,
                         const ClusterView& view);
// The path that some mount gives for a lock that it waits for; empty if none does.
std::string path_of_lock(lock::LockName name, const ClusterView& view);

// The holders at which the chain ends: somebody waits for them, and they wait for nobody. If the
// first lock has a holder that blocks and yet there is no end, the holders wait for each other.
std::vector<const Party*> in_the_way(const WaitChain& chain);

// "process 4711 (flock) of user 1000 on node7:/mnt (lease 3)". The text is not escaped. `user`
// takes the place of "user 1000" unless it is empty.
std::string to_string(const Party& party, const std::string& user = {});
// Completes "it waits for ...", for a call that waits for the first lock or for its file locks.
std::string holders_text(const WaitChain& chain, bool wants_file_lock);

}  // namespace plumeria::stats
