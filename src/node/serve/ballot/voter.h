// A clerk's part in the ballot (docs/design/election.md, "The ballot"). It connects to the
// challengers that it hears of, and answers their polls and those of the coordinator.
//
// The *ballot* replaces a coordinator that still updates the view, if a *challenger* can fence
// while it cannot, or is reached by the clerks of more machines. So a vote expresses no preference,
// and goes to every candidate that the clerk reaches. A clerk that cannot read the view does not
// vote, because it could not follow the winner.
//
// Ownership  Borrows the transport, and sets its handlers of net::Channel::election.
// Threads    The executor's.
#pragma once

#include <functional>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "runtime/base/coro/alarm.h"
#include "runtime/base/coro/async.h"
#include "runtime/net/transport.h"
#include "schema/lock/ballot.h"

namespace plumeria::serve {

class Voter {
 public:
  struct Handlers {
    std::function<void(const lock::Poll&)> polled;  // by the coordinator
    std::function<void()> challenger_has_won;
    std::function<bool()> can_read_view;
  };

  // `vote` is what it answers to every poll.
  Voter(World world, net::Transport& transport, lock::Vote vote, Handlers handlers);
  ~Voter();
  Voter(const Voter&) = delete;
  Voter& operator=(const Voter&) = delete;

  // Turns to another coordinator, and disconnects from all challengers. `coordinator` is a new peer
  // of the transport, or none.
  void follow(net::PeerId coordinator, Duration lease_duration);
  // Connects to these challengers, and stays connected for half a lease duration from now.
  void try_challengers(const std::vector<std::string>& addresses);
  // To how many challengers it is connected now.
  std::size_t challengers_reached() const;
  // Repeats the first vote on the coordinator's connection, if that has not been answered.
  void remind() { introduce(coordinator_); }
  // Marks all further votes as those of a leaving clerk. Returns when the coordinator does not need
  // this machine any more (lock::Poll::needs_machine), or after `timeout`.
  Task<void> leave(Duration timeout);

 private:
  struct Link {
    net::PeerId peer{};
    TimePoint until{};
  };

  bool is_candidate(net::PeerId peer) const;
  void introduce(net::PeerId to);
  void send(net::PeerId to, const lock::Vote& vote);
  void receive(net::PeerId from, ByteView bytes);
  void connection(net::PeerId peer, bool connected);
  void set_needed(bool is_needed);
  void drop_old_links();

  World world_;
  net::Transport& transport_;
  lock::Vote vote_;
  const Handlers handlers_;
  Duration lease_duration_{};
  net::PeerId coordinator_{};
  std::map<std::string, Link> challengers_;
  std::set<net::PeerId> unanswered_;  // connected, and has not polled yet
  bool is_needed_ = false;            // lock::Poll::needs_machine
  Event changed_{world_.executor};
  Alarm alarm_{world_.executor, [this] { drop_old_links(); }};
};

}  // namespace plumeria::serve
