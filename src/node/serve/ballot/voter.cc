#include "node/serve/ballot/voter.h"

#include <algorithm>
#include <utility>

namespace plumeria::serve {

Voter::Voter(World world, net::Transport& transport, lock::Vote vote, Handlers handlers)
    : world_(world), transport_(transport), vote_(std::move(vote)), handlers_(std::move(handlers)) {
  transport.on_message(net::Channel::election,
                       [this](net::PeerId from, ByteView bytes) { receive(from, bytes); });
  transport.on_connection(net::Channel::election, [this](net::PeerId peer, bool connected) {
    connection(peer, connected);
  });
}

Voter::~Voter() {
  transport_.on_message(net::Channel::election, {});
  transport_.on_connection(net::Channel::election, {});
  for (const auto& [address, link] : challengers_) transport_.forget(link.peer);
}

void Voter::follow(net::PeerId coordinator, Duration lease_duration) {
  unanswered_.erase(std::exchange(coordinator_, coordinator));
  lease_duration_ = lease_duration;
  set_needed(false);
  for (auto& [address, link] : challengers_) link.until = TimePoint::min();
  drop_old_links();
}

void Voter::try_challengers(const std::vector<std::string>& addresses) {
  for (const std::string& address : addresses) {
    Link& link = challengers_[address];
    if (link.peer == net::PeerId::none) link.peer = transport_.connect(address);
    link.until = world_.clock.now() + lease_duration_ / 2;
    alarm_.set(link.until);
    introduce(link.peer);
  }
}

std::size_t Voter::challengers_reached() const {
  const auto is_reached = [this](const auto& one) {
    return transport_.is_connected(one.second.peer);
  };
  return static_cast<std::size_t>(std::ranges::count_if(challengers_, is_reached));
}

void Voter::drop_old_links() {
  for (auto& [address, link] : std::exchange(challengers_, {})) {
    if (world_.clock.now() < link.until) {
      challengers_[address] = link;
      alarm_.set(link.until);
    } else {
      unanswered_.erase(link.peer);
      transport_.forget(link.peer);
    }
  }
}

bool Voter::is_candidate(net::PeerId peer) const {
  const auto is_it = [peer](const auto& one) { return one.second.peer == peer; };
  return peer == coordinator_ || std::ranges::any_of(challengers_, is_it);
}

void Voter::introduce(net::PeerId to) {
  if (!unanswered_.contains(to)) return;
  lock::Vote vote = vote_;
  vote.wants_poll = true;
  send(to, vote);
}

void Voter::send(net::PeerId to, const lock::Vote& vote) {
  if (vote.is_leaving || handlers_.can_read_view()) {
    transport_.send(to, net::Channel::election, encode(vote));
  }
}

void Voter::connection(net::PeerId peer, bool connected) {
  unanswered_.erase(peer);
  if (peer == coordinator_) set_needed(false);
  if (!connected || !is_candidate(peer)) return;
  unanswered_.insert(peer);
  introduce(peer);
}

void Voter::receive(net::PeerId from, ByteView bytes) {
  const std::optional<lock::Poll> poll = lock::decode_poll(bytes);
  if (!poll || !is_candidate(from)) return;
  unanswered_.erase(from);
  send(from, vote_);
  if (from == coordinator_) {
    set_needed(poll->needs_machine);
    try_challengers(poll->challengers);
    handlers_.polled(*poll);
  } else if (poll->is_coordinator) {
    handlers_.challenger_has_won();
  }
}

void Voter::set_needed(bool is_needed) {
  is_needed_ = is_needed;
  changed_.notify_all();
}

Task<void> Voter::leave(Duration timeout) {
  vote_.is_leaving = true;
  if (!is_needed_) co_return;
  unanswered_.insert(coordinator_);
  introduce(coordinator_);
  const TimePoint until = world_.clock.now() + timeout;
  Alarm late(world_.executor, [this] { changed_.notify_all(); });
  late.set(until);
  while (is_needed_ && world_.clock.now() < until) co_await changed_.next();
}

}  // namespace plumeria::serve
