// The clerks that are connected to a candidate, and which of them answer its polls
// (docs/design/election.md, "The ballot").
//
// A clerk answers each *poll* with a *vote*, which expresses no preference: it only shows that the
// clerk's machine reaches this candidate. The votes of read-only clerks are ignored.
//
// Ownership  Borrows the transport, and sets its handlers of net::Channel::election.
// Threads    The executor's.
#pragma once

#include <functional>
#include <map>

#include "runtime/base/world.h"
#include "runtime/net/transport.h"
#include "schema/lock/ballot.h"

namespace plumeria::serve {

class Electorate {
 public:
  struct Elector {
    lock::Vote vote;  // its last
    TimePoint voted_at{};
  };
  // Makes the poll for a clerk, given its last vote.
  using PollFor = std::function<lock::Poll(const lock::Vote&)>;

  Electorate(World world, net::Transport& transport, PollFor poll_for);
  ~Electorate();
  Electorate(const Electorate&) = delete;
  Electorate& operator=(const Electorate&) = delete;

  // Polls all clerks, unless it has done so within `interval`.
  void poll(Duration interval = {});
  // The number of machines that have voted within `window`, and are not leaving.
  std::uint32_t reach(Duration window) const;
  // Whether every clerk that is not leaving has voted since `time`.
  bool have_all_voted(TimePoint time) const;
  const std::map<net::PeerId, Elector>& electors() const { return electors_; }

 private:
  void receive(net::PeerId from, ByteView bytes);

  World world_;
  net::Transport& transport_;
  const PollFor poll_for_;
  std::map<net::PeerId, Elector> electors_;
  TimePoint polled_at_ = TimePoint::min();
};

// How often a candidate polls during a ballot, and for how long a vote counts. `lease` is the lease
// duration.
constexpr Duration poll_interval(Duration lease) { return lease / 40; }
constexpr Duration vote_lifetime(Duration lease) { return lease / 5; }

}  // namespace plumeria::serve
