// The coordinator's part in the ballot (docs/design/election.md, "The ballot" and "Handing over").
// It tells its clerks about challengers, publishes how many machines reach it, and invites
// successors. It never resigns by itself: a challenger that has won claims the store.
//
// The *ballot* replaces a coordinator that still updates the view, if a *challenger* can fence
// while it cannot, or is reached by the clerks of more machines. An invited successor is a
// challenger that also wins a tie.
//
// Ownership  Borrows all constructor arguments. It may be destroyed after stop(), or when the
//            executor has stopped.
// Threads    The executor's.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "node/serve/ballot/electorate.h"
#include "node/serve/candidate.h"
#include "runtime/base/coro/async.h"

namespace plumeria::serve {

class Incumbent {
 public:
  Incumbent(World world, disk::VirtualDisk& disk, lockd::LockServer& server, Electorate& electorate,
            const CandidateOptions& options)
      : world_(world), disk_(disk), server_(server), electorate_(electorate), options_(options) {}

  // To be called at every lockd::look_interval().
  void tick();
  // Returns when no update of the ballot's register is in flight any more.
  Task<void> stop();
  // What to ask the clerk that has sent `vote`. A leaving clerk may set off a hand-over.
  lock::Poll poll_for(const lock::Vote& vote);

  // As Candidate::hand_over().
  Status hand_over(const std::string& to);
  // Begins to hand over, because this machine is about to go away. It invites the members, and then
  // the mounts of other machines. It does nothing during a hand-over, or if nobody can be invited.
  // A permanent coordinator with members invites nobody either, because it need only resign.
  void leave_machine();
  bool is_handing_over() const { return !successors_.empty(); }

 private:
  struct Successor {
    std::string label;          // HOST:PORT of a member, or HOST:DIR of a mount
    std::string invitee;        // as in lock::Ballot::invited
    bool is_neighbour = false;  // It runs on the same machine as this coordinator.
  };
  static constexpr TimePoint never = TimePoint::max();

  TimePoint now() const { return world_.clock.now(); }
  std::vector<Successor> members() const;
  std::vector<Successor> mounts() const;
  bool has_neighbour() const;
  void ask_third_machine();
  void leave_machine_if_unused();
  void invite(std::vector<Successor> successors, Duration timeout);
  std::vector<std::string> invited() const;
  Task<void> update_ballot();
  void revise(lock::Ballot& ballot);

  World world_;
  disk::VirtualDisk& disk_;
  lockd::LockServer& server_;
  Electorate& electorate_;
  const CandidateOptions& options_;
  const Duration lease_ = options_.lease_duration;
  std::map<std::string, TimePoint> challengers_;  // and when each was first seen
  TimePoint ticked_at_ = now(), read_at_ = now(), polling_since_ = never;
  TimePoint stays_until_ = now() + lease_;  // on a machine without clerks
  std::vector<Successor> successors_;       // in the order of their invitation
  TimePoint invited_at_{}, invited_until_{};
  // The machines that ask_third_machine() has asked since the present challenges began, in order.
  std::vector<lock::MachineId> asked_;
  TimePoint challenged_at_ = TimePoint::min(), asks_next_at_ = never, asks_until_{};
  Event updated_{world_.executor};
  TaskScope tasks_;
};

}  // namespace plumeria::serve
