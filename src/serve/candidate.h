// A process that may become the coordinator of a store which every process reaches directly, as on
// a pool (docs/protocol.md, "Election"). It watches the view, and claims the store when the
// coordinator's beat has stopped. Then it serves leases and locks, and replays the logs of dead
// mounts, until it is stopped or deposed.
//
// Seams      Knows no operating system: the same code runs in simulated clusters.
// Ownership  Borrows world, disk and transport, which outlive it. The transport listens at
//            CandidateOptions::address, and has no other user of net::Channel::lock.
// Threads    The executor's.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "base/result.h"
#include "base/task.h"
#include "base/world.h"
#include "disk/disk.h"
#include "format/geometry.h"
#include "lockd/member.h"
#include "lockd/server.h"
#include "net/transport.h"
#include "serve/server.h"

namespace plumeria::serve {

struct CandidateOptions {
  std::string address;  // at which clerks reach this process; published in the view
  std::string label;    // for people
  Duration lease_duration = 10s;
  Duration program_deadline{};  // as in lockd::LockServerOptions
  std::uint64_t log_size = 0;   // bytes, from the store's superblock
  format::Geometry geometry;    // from the store's superblock
  // A provisional candidate was started by a mount or a command that found no coordinator. It never
  // serves as a member. It ends when another candidate wins, when a permanent one takes over, and
  // when no lease has been live for a moment.
  bool is_provisional = false;
  // The starter has already seen the view stand still at this version of the register, so the
  // candidate may claim that version at once.
  std::optional<std::uint64_t> stalled_version;
  // The coordinator of this epoch offers its place, and the starter may do better.
  std::optional<std::uint64_t> unfit_epoch;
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
  // Makes run() return. A coordinator resigns, so that a successor need not wait.
  void stop();

  Role role() const;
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
