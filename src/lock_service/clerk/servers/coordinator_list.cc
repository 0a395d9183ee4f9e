#include "lock_service/clerk/servers/coordinator_list.h"

#include <algorithm>
#include <utility>

#include "schema/lock/messages.h"

namespace plumeria::clerk {

CoordinatorList::CoordinatorList(net::Transport& transport, std::vector<net::PeerId> servers,
                                 lock::MachineId machine)
    : transport_(transport), servers_(std::move(servers)), present_(servers_.at(0)) {
  const auto vote = [this, machine](net::PeerId to) {
    if (is_listed(to)) transport_.send(to, net::Channel::election, encode(lock::Vote{machine}));
  };
  transport.on_message(net::Channel::election, [vote](net::PeerId from, ByteView) { vote(from); });
  transport.on_connection(net::Channel::election, [vote](net::PeerId peer, bool connected) {
    if (connected) vote(peer);
  });
}

CoordinatorList::~CoordinatorList() {
  transport_.on_message(net::Channel::election, {});
  transport_.on_connection(net::Channel::election, {});
}

bool CoordinatorList::is_listed(net::PeerId peer) const {
  return std::ranges::contains(servers_, peer);
}

void CoordinatorList::send(net::PeerId to, net::Channel channel, Bytes head, SharedBytes payload) {
  if (to == coordinator() && channel == net::Channel::lock && servers_.size() > 1) {
    const auto message = lock::decode_message(head, lock::Direction::from_clerk);
    if (message && lock::asks_about_lease(*message)) {
      for (const net::PeerId server : servers_) transport_.send(server, channel, head, payload);
      return;
    }
  }
  transport_.send(inner(to), channel, std::move(head), std::move(payload));
}

// Returns whether the sender of `message` is the coordinator, as far as can be known.
bool CoordinatorList::follows(net::PeerId server, ByteView message) {
  if (servers_.size() == 1) return true;
  const auto decoded = lock::decode_message(message, lock::Direction::from_server);
  if (decoded && decoded->header.epoch > epoch_) {
    epoch_ = decoded->header.epoch;
    present_ = server;
  }
  return server == present_;
}

void CoordinatorList::on_message(net::Channel channel, MessageHandler handler) {
  if (!handler || channel != net::Channel::lock) {
    return transport_.on_message(channel, std::move(handler));
  }
  transport_.on_message(
      channel, [this, user = std::move(handler)](net::PeerId from, ByteView message) mutable {
        if (!is_listed(from)) return user(from, message);
        if (follows(from, message)) user(coordinator(), message);
      });
}

// A new connection to any of the servers makes the clerk send its join or renewal.
void CoordinatorList::on_connection(net::Channel channel, ConnectionHandler handler) {
  if (!handler || channel != net::Channel::lock) {
    return transport_.on_connection(channel, std::move(handler));
  }
  transport_.on_connection(
      channel, [this, user = std::move(handler)](net::PeerId peer, bool connected) mutable {
        if (!is_listed(peer)) return user(peer, connected);
        if (connected || peer == present_) user(coordinator(), connected);
      });
}

// The clerk asks for this when its renewals are not answered, and any connection may be the dead
// one.
void CoordinatorList::disconnect(net::PeerId peer, std::string_view reason) {
  if (peer != coordinator()) return transport_.disconnect(peer, reason);
  for (const net::PeerId server : servers_) transport_.disconnect(server, reason);
}

}  // namespace plumeria::clerk
