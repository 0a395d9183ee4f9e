// For tests: a client of a simulated cluster that speaks the protocols of locks and of the disk by
// hand, and follows none of their rules. It answers nothing by itself, not even a revoke.
#pragma once

#include <algorithm>
#include <functional>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "runtime/base/check.h"
#include "runtime/base/checksum.h"
#include "schema/lock/messages.h"
#include "sim/cluster/cluster.h"
#include "virtual_disk/disk/wire.h"

namespace plumeria::sim {

class HostileClient {
 public:
  HostileClient(Cluster& cluster, const std::string& name, PeerRole role)
      : simulation_(cluster.simulation()),
        node_(started(simulation_.add_node(name))),
        transport_(cluster.network(), node_) {
    cluster.network().set_identity(name, Identity::of(role, name));
    transport_.on_message(net::Channel::lock, [this](net::PeerId, ByteView bytes) { hear(bytes); });
    transport_.on_message(net::Channel::disk,
                          [this](net::PeerId, ByteView bytes) { from_disk_ = to_bytes(bytes); });
    server_ = connect(cluster.server_node().name());
  }
  ~HostileClient() { node_.crash(); }

  // The end of a connection whose server has lost its power is noticed only after a lease is over.
  void reconnect(const std::string& server) {
    transport_.forget(server_);
    server_ = connect(server);
  }

  // Gets a lease without a log, which run_until() renews from then on.
  lock::LeaseNumber join() {
    const lock::Join wish{.instance = checksum(as_bytes(node_.name()), leases_.size()),
                          .has_log = false};
    leases_.push_back(say<lock::Joined>({}, wish).value().lease);
    return leases_.back();
  }

  // Sends an item to the coordinator in the name of `lease`, or to the member at `place` in the
  // layout. Returns the first answer of the given kind that arrives within a second.
  template <class Answer>
  std::optional<Answer> say(lock::LeaseNumber lease, const lock::Item& item,
                            std::size_t place = 0) {
    const lock::ServerPlace to = layout_.servers.at(place);
    const net::PeerId peer = place == 0 ? server_ : connect(to.address);
    heard_.clear();
    send(peer, to.instance, lease, item);
    run_until([this] { return heard<Answer>().has_value(); }, 1s);
    return heard<Answer>();
  }
  bool is_denied(lock::LeaseNumber lease, const lock::Item& item, std::size_t place = 0) {
    return say<lock::Denied>(lease, item, place).has_value();
  }
  const lock::Layout& layout() const { return layout_; }
  lock::Epoch epoch() const { return epoch_; }

  // Returns the disk server's answer, which is empty if none arrives within a second.
  Bytes ask_disk(Bytes message) {
    from_disk_.clear();
    transport_.send(server_, net::Channel::disk, std::move(message), {});
    run_until([this] { return !from_disk_.empty(); }, 1s);
    return from_disk_;
  }

  bool run_until(const std::function<bool()>& done, Duration limit) {
    for (const Duration end = simulation_.now() + limit; simulation_.now() < end;) {
      for (const lock::LeaseNumber lease : leases_) send(server_, 0, lease, lock::Renew{});
      if (simulation_.run_until(done, 200ms)) return true;
    }
    return false;
  }

 private:
  static Node& started(Node& node) {
    if (!node.alive()) node.start();
    return node;
  }
  net::PeerId connect(const std::string& address) {
    const net::PeerId peer = transport_.connect(address);
    CHECK(simulation_.run_until([&] { return transport_.connected(peer); }, 1s));
    return peer;
  }
  void send(net::PeerId to, std::uint64_t server, lock::LeaseNumber lease, const lock::Item& item) {
    lock::Outbox outbox;
    outbox.add(item);
    const lock::Header header{.epoch = epoch_, .lease = lease, .server = server};
    transport_.send(to, net::Channel::lock, outbox.take(header).front(), {});
  }
  void hear(ByteView bytes) {
    const lock::Message message = lock::decode_message(bytes, lock::Direction::from_server).value();
    epoch_ = std::max(epoch_, message.header.epoch);
    for (const lock::Item& item : message.items) {
      if (const auto* joined = std::get_if<lock::Joined>(&item)) layout_ = joined->layout;
      if (const auto* rejoin = std::get_if<lock::Rejoin>(&item)) layout_ = rejoin->layout;
      heard_.push_back(item);
    }
  }
  template <class Answer>
  std::optional<Answer> heard() const {
    for (const lock::Item& item : heard_) {
      if (const auto* answer = std::get_if<Answer>(&item)) return *answer;
    }
    return std::nullopt;
  }

  Simulation& simulation_;
  Node& node_;
  SimTransport transport_;
  net::PeerId server_{};
  lock::Epoch epoch_{};
  lock::Layout layout_;
  std::vector<lock::LeaseNumber> leases_;
  std::vector<lock::Item> heard_;
  Bytes from_disk_;
};

}  // namespace plumeria::sim
