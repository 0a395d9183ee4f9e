// A process that may become the coordinator of a store which every process reaches directly, as on
// a pool (docs/design/election.md). It watches the view, and claims the store when the
// coordinator's beat has stopped, or when it has won a ballot. Then it serves leases and locks, and
// replays the logs of dead mounts, until it is stopped or deposed.
//
// Seams      Knows no operating system: the same code runs in simulated clusters.
// Ownership  Borrows world, disk and transport, which outlive it. The transport listens at
//            CandidateOptions::address, and has no other user of the channels lock and election. A
//            probe may outlast run(), so it is destroyed only when the executor has stopped.
// Threads    The executor's.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "lock_service/lockd/members/member.h"
#include "lock_service/lockd/server.h"
#include "node/serve/server.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/result.h"
#include "runtime/base/world.h"
#include "runtime/net/transport.h"
#include "schema/format/geometry.h"
#include "schema/lock/ballot.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::serve {

// How long a coordinator looks for a successor when its machine leaves, and at an administrator's
// order.
constexpr Duration hand_over_timeout = 5s, ordered_hand_over_timeout = 15s;

struct CandidateOptions {
  std::string address;  // at which clerks reach this process; published in the view
  std::string label;    // for people
  Duration lease_duration = 10s;
  Duration silence_limit = lock::silence_limit_default;  // as in lockd::LockServerOptions
  Duration program_deadline{};                           // as in lockd::LockServerOptions
  std::uint64_t log_size = 0;                            // bytes, from the store's superblock
  format::Geometry geometry;                             // from the store's superblock
  // A provisional candidate was started by a mount or a command that found no coordinator. It never
  // serves as a member. It ends when another candidate wins, when a permanent one takes over, and
  // when no lease has been live for a moment.
  bool is_provisional = false;
  // Set if the *starter*, the mount or command that has started this candidate, has already seen
  // the view stand still at this version of the register. The candidate may claim that version at
  // once.
  std::optional<std::uint64_t> stalled_version;
  // Set if the starter wants a ballot against the coordinator that has this lease.
  std::optional<std::uint64_t> challenged_term;
  lock::MachineId machine{};
  // Called, perhaps repeatedly, when a provisional candidate has served nobody for a while, and
  // cannot end in good order because the store does not answer. It is to end the process.
  std::function<void()> on_stuck;
};

class Candidate {
 public:
  enum class Role { waiting, member, coordinator };

  Candidate(World world, disk::VirtualDisk& disk, net::Transport& transport,
            CandidateOptions options);
  ~Candidate();
  Candidate(const Candidate&) = delete;
  Candidate& operator=(const Candidate&) = delete;

  // Returns after stop(), when a provisional candidate is not needed any more, or with an error
  // that no retry mends. A permanent candidate that is deposed stands again.
  Task<Status> run();
  // Makes run() return. A coordinator hands over or resigns, so that nobody waits for its beat.
  void stop();
  // Sets whether this candidate may become the coordinator. If not, it still serves as a member.
  void set_eligible(bool is_eligible);
  // Begins to hand the role of coordinator over to a member or a mount. `to` is its host, its
  // address or its label; empty: any. Errc::no_entry, with the choices, if there is none such.
  // Requires: role() == Role::coordinator.
  Status hand_over(const std::string& to);

  Role role() const;
  // Whether its start has come to an outcome: it serves as the coordinator, or it is a member that
  // is connected or cut off.
  bool has_settled() const;
  // Requires for both: role() == Role::coordinator. The reference is valid until the next wait.
  ServerStatus status() const;
  lockd::LockServer& locks();
  // Requires: role() == Role::member. The reference is valid until the next wait.
  const lockd::Member& member() const;

 private:
  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace plumeria::serve
