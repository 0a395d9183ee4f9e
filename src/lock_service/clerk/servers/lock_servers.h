// A clerk's connections to the lock servers (docs/design/lock-servers.md, "Several lock servers").
// This class knows which server has which lock, what must still be reported to each, and whether
// each answers.
//
// An *item* is one request, release or other entry of a message (lock/messages.h). The *layout*
// lists the lock servers, and says which of them has which locks.
//
// A server's *place* is its index in the layout. The first is the coordinator, which manages the
// lease and is always there. The others come and go with the layout. Items are batched until the
// executor runs its next callback, and go to each server in the order in which they were sent.
//
// Ownership   Borrows the transport, in which it adds and removes the other servers as peers.
// Threads     Every call comes from the executor.
// Errors      None. This class retries lost reports. Any other item is retried by the part that
//             waits for its answer.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "runtime/base/world.h"
#include "runtime/net/transport.h"
#include "schema/lock/file_locks.h"
#include "schema/lock/layout.h"
#include "schema/lock/lease.h"
#include "schema/lock/messages.h"
#include "schema/lock/name.h"
#include "schema/lock/program_names.h"

namespace plumeria::clerk {

class LockServers {
 public:
  static constexpr std::size_t coordinator = 0;

  // `seen` is how far this client has seen the store's history. It goes with every message, and
  // outlives this object. Nothing is sent once it shows that the store was rolled back.
  LockServers(World world, net::Transport& transport, net::PeerId coordinator_peer,
              const lock::SeenPosition& seen);
  ~LockServers();
  LockServers(const LockServers&) = delete;
  LockServers& operator=(const LockServers&) = delete;

  // Sends to the coordinator.
  void send(const lock::Item& item) { send_to(coordinator, item); }
  // Sends to the coordinator and to every member.
  void send_to_all(const lock::Item& item);
  // Sends to the coordinator at once if it is connected, and else drops the item. Returns whether
  // it has sent it.
  bool send_now(const lock::Item& item);
  // Sends to the server that has this lock. request() also sends the name of a program's lock.
  void send(lock::LockName about, const lock::Item& item);
  void request(const lock::Request& request);
  // Sends the batched items now.
  void flush();
  void stop();  // Nothing is sent any more.
  // The names of locks of programs.
  lock::ProgramNames& names() { return names_; }

  // From now on messages are of this lease and epoch, and go to the servers of this layout.
  void follow(lock::LeaseNumber lease, lock::Epoch epoch, const lock::Layout& layout);
  lock::Epoch epoch() const { return epoch_; }
  std::size_t count() const { return servers_.size(); }
  // Reports to each server the locks that it does not know of yet. The arguments are everything
  // that this clerk holds or keeps.
  void report(const std::vector<lock::Hold>& holds, std::vector<lock::FileLock> file_locks,
              const std::vector<lock::KeptDelta>& deltas = {});
  // Stops sending the reports that are not complete.
  void drop_reports();

  // find() returns the place of a peer, or count() if it has none. is_at() tells whether the
  // process with this instance number still has the place.
  std::size_t find(net::PeerId peer) const;
  bool is_at(std::size_t place, std::uint64_t instance) const;
  // Whether a message about this lock, from this server and of this epoch, is to be believed. A
  // grant from a server that no longer has the lock never is.
  bool has(std::size_t place, lock::LockName name, lock::Epoch epoch) const;
  // The server has acknowledged this page of the report, so the next one is sent. Returns true if
  // it was the last.
  bool report_received(std::size_t place, std::uint32_t page);
  // The server has answered a ping.
  void answered(std::size_t place) { servers_[place].pings = 0; }
  // Called after a reconnect. Resends a pending report, and pings a member: the member finds this
  // clerk only by what the clerk sends, and may have a revoke for it.
  void connected(std::size_t place);

  // reconnect_coordinator() replaces the connection when the coordinator does not answer.
  // coordinator_error() tells why there is no connection.
  void reconnect_coordinator(const std::string& why);
  std::string coordinator_error() const;
  std::size_t queued_for_coordinator() const {  // bytes
    return transport_.queued(servers_[coordinator].peer);
  }
  bool is_certificate_revoked() const {
    return transport_.is_revoked_at(servers_[coordinator].peer);
  }

  void tick();
  TimePoint next_tick() const;
  std::uint64_t messages_sent() const { return messages_sent_; }

 private:
  struct Server {
    net::PeerId peer{};
    std::uint64_t instance = 0;
    lock::Outbox outbox;
    lock::Epoch known{};               // epoch of the last complete report to it
    std::vector<lock::Report> report;  // pages not yet received, in order
    TimePoint report_again_at = TimePoint::max();
    Duration report_again_after{};
    int pings = 0;  // without an answer
    TimePoint ping_at = TimePoint::max();
  };

  TimePoint now() const { return world_.clock.now(); }
  std::size_t place_of(lock::LockName name) const {
    return servers_.size() == 1 ? coordinator : layout_.of(name).server;
  }
  void send_to(std::size_t place, const lock::Item& item);
  void send_name(lock::LockName name);
  void send_report(std::size_t place, bool is_repetition = false);

  World world_;
  net::Transport& transport_;
  const lock::SeenPosition& seen_;
  std::vector<Server> servers_;
  lock::LeaseNumber lease_{};
  lock::Epoch epoch_{};
  lock::Layout layout_;
  lock::ProgramNames names_;
  bool flush_posted_ = false, stopped_ = false;
  std::size_t program_requests_ = 0;  // since the last flush
  std::uint64_t messages_sent_ = 0;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace plumeria::clerk
