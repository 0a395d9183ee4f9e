// The lock servers as one clerk reaches them (docs/protocol.md, "Several lock servers"): which of
// them has which lock, what each has yet to be told, and whether it answers.
//
// A server has a place, as in the layout. The first is the coordinator, which minds the lease and is there
// from the beginning; the others come and go with the layout. Items are gathered until the executor
// turns to its next callback, and reach one server in the order in which they were sent.
//
// Threads     The executor's.
// Ownership   Borrows the transport; connects it with the other servers, and has it forget them.
// Errors      None. What gets lost is sent again: reports by this class, all else by who wants an
//             answer.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "base/world.h"
#include "lock/file_locks.h"
#include "lock/layout.h"
#include "lock/lease.h"
#include "lock/messages.h"
#include "lock/name.h"
#include "lock/program_names.h"
#include "net/transport.h"

namespace plumeria::clerk {

class LockServers {
 public:
  static constexpr std::size_t coordinator = 0;

  // `seen` goes with every message.
  LockServers(World world, net::Transport& transport, net::PeerId coordinator_peer,
              const lock::SeenPosition& seen);
  ~LockServers();
  LockServers(const LockServers&) = delete;
  LockServers& operator=(const LockServers&) = delete;

  void send(const lock::Item& item) { send_to(coordinator, item); }
  // To the server that has this lock; with a request it is told what the lock is called.
  void send(lock::LockName about, const lock::Item& item);
  void request(const lock::Request& request);
  void flush();
  void stop();  // Nothing is sent any more.
  // The names of locks of programs.
  lock::ProgramNames& names() { return names_; }

  // From now on messages are of this lease and epoch, and go to the servers of this layout.
  void follow(lock::LeaseNumber lease, lock::Epoch epoch, const lock::Layout& layout);
  lock::Epoch epoch() const { return epoch_; }
  std::size_t count() const { return servers_.size(); }
  // Tells each server what it cannot know of these, which are all that is held.
  void report(const std::vector<lock::Hold>& holds, std::vector<lock::FileLock> file_locks);
  void drop_reports();

  // Who speaks: the place of this peer (count(): none), and whether that process still has it.
  std::size_t find(net::PeerId peer) const;
  bool is_at(std::size_t place, std::uint64_t instance) const;
  // Whether what this server says of the lock in `epoch` counts. A grant of one that had the lock
  // before, and does not know better, is never believed.
  bool has(std::size_t place, lock::LockName name, lock::Epoch epoch) const;
  // True if it has now been told everything.
  bool report_received(std::size_t place, std::uint32_t page);
  void answered(std::size_t place) { servers_[place].pings = 0; }  // a ping
  // Its connection was made anew: it finds us by what we say, and may have a revoke for us.
  void connected(std::size_t place);

  // The coordinator does not answer: another connection may lead to it. And why there is none.
  void reconnect_coordinator(const std::string& why);
  std::string coordinator_error() const;

  void tick();
  TimePoint next_tick() const;
  std::uint64_t messages_sent() const { return messages_sent_; }

 private:
  struct Server {
    net::PeerId peer{};
    std::uint64_t instance = 0;
    lock::Outbox outbox;
    lock::Epoch known{};               // it knows what we held of its locks in this epoch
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
