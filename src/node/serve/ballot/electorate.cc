#include "node/serve/ballot/electorate.h"

#include <algorithm>
#include <set>
#include <utility>

namespace plumeria::serve {

Electorate::Electorate(World world, net::Transport& transport, PollFor poll_for)
    : world_(world), transport_(transport), poll_for_(std::move(poll_for)) {
  transport.on_message(net::Channel::election,
                       [this](net::PeerId from, ByteView bytes) { receive(from, bytes); });
  transport.on_connection(net::Channel::election, [this](net::PeerId peer, bool connected) {
    if (!connected) electors_.erase(peer);
  });
}

Electorate::~Electorate() {
  transport_.on_message(net::Channel::election, {});
  transport_.on_connection(net::Channel::election, {});
}

// Whoever may only read has no say, because it could keep elections going.
void Electorate::receive(net::PeerId from, ByteView bytes) {
  const std::optional<lock::Vote> vote = lock::decode_vote(bytes);
  if (!vote) return transport_.disconnect(from, "a vote that makes no sense");
  if (!transport_.identity(from).may(Right::write)) return;
  electors_[from] = {*vote, world_.clock.now()};
  if (vote->wants_poll) transport_.send(from, net::Channel::election, encode(poll_for_(*vote)));
}

void Electorate::poll(Duration interval) {
  if (world_.clock.now() < polled_at_ + interval) return;
  polled_at_ = world_.clock.now();
  // A copy, because a send may end its connection.
  for (const auto& [peer, elector] : std::map(electors_)) {
    transport_.send(peer, net::Channel::election, encode(poll_for_(elector.vote)));
  }
}

std::uint32_t Electorate::reach(Duration window) const {
  const TimePoint since = world_.clock.now() - window;
  std::set<lock::MachineId> machines;
  for (const auto& [peer, one] : electors_) {
    if (one.voted_at >= since && !one.vote.is_leaving) machines.insert(one.vote.machine);
  }
  return static_cast<std::uint32_t>(machines.size());
}

bool Electorate::have_all_voted(TimePoint time) const {
  return std::ranges::all_of(electors_, [time](const auto& one) {
    return one.second.voted_at >= time || one.second.vote.is_leaving;
  });
}

}  // namespace plumeria::serve
