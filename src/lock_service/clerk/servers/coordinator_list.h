// A transport on which one peer is whichever of several lock servers is the coordinator
// (docs/design/election.md, "Finding the coordinator"). It is for clerks that cannot read the view.
//
// Messages about the lease go to all the servers, and those that do not coordinate ignore them. All
// other messages go to the server that has answered in the highest epoch. With one server it only
// passes messages on. It votes for every server that it reaches (docs/design/election.md, "The
// ballot").
//
// Ownership   Borrows the transport and its peers, which outlive it.
// Threads     Every call comes from the executor.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "runtime/net/transport.h"
#include "schema/lock/ballot.h"
#include "schema/lock/view.h"

namespace plumeria::clerk {

class CoordinatorList final : public net::Transport {
 public:
  // `machine` is the identity under which it votes. Requires: `servers` is not empty, and all are
  // peers of `transport` that serve one store.
  CoordinatorList(net::Transport& transport, std::vector<net::PeerId> servers,
                  lock::MachineId machine);
  ~CoordinatorList() override;

  // The peer to give to the clerk. It never changes.
  net::PeerId coordinator() const { return servers_.front(); }
  // The peer of the borrowed transport to which coordinator() currently leads.
  net::PeerId present() const { return present_; }

  net::PeerId connect(std::string_view address) override { return transport_.connect(address); }
  void send(net::PeerId to, net::Channel channel, Bytes head, SharedBytes payload) override;
  void on_message(net::Channel channel, MessageHandler handler) override;
  void on_connection(net::Channel channel, ConnectionHandler handler) override;
  std::size_t queued(net::PeerId peer) const override { return transport_.queued(inner(peer)); }
  std::optional<ReleaseNumber> release(net::PeerId peer) const override {
    return transport_.release(inner(peer));
  }
  bool is_revoked_at(net::PeerId server) const override {
    return transport_.is_revoked_at(inner(server));
  }
  void disconnect(net::PeerId peer, std::string_view reason) override;
  void forget(net::PeerId peer) override { transport_.forget(peer); }
  std::string last_error(net::PeerId peer) const override {
    return transport_.last_error(inner(peer));
  }

 private:
  net::PeerId inner(net::PeerId peer) const { return peer == coordinator() ? present_ : peer; }
  bool is_listed(net::PeerId peer) const;
  bool follows(net::PeerId server, ByteView message);

  net::Transport& transport_;
  const std::vector<net::PeerId> servers_;
  net::PeerId present_;
  lock::Epoch epoch_{};  // the highest that a server has sent
};

}  // namespace plumeria::clerk
