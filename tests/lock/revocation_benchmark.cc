// Two ways to take a lock from its readers (ARCHITECTURE.md, "Ways not taken"): the server asks
// them, as the product does, or it names them to the requester, who asks them, as in Calypso.
//
// Both have the product's lock table, messages and transport over TCP on loopback, and the same
// holders, which release at once. All share one thread. Timed: from the request until the requester
// may use the lock. Nothing is lost here, so the second way pays nothing for repetitions.
#include <benchmark/benchmark.h>

#include <algorithm>
#include <deque>
#include <functional>

#include "lock_service/lockd/table/lock_table.h"
#include "runtime/base/check.h"
#include "runtime/base/coro/async.h"
#include "runtime/base/number.h"
#include "runtime/os/net/asio_transport.h"

namespace plumeria::lock_test::revocation_benchmark {
namespace {

using lock::Direction;
using lock::LeaseNumber;
using lock::Mode;
using net::PeerId;

enum class Way { by_server, by_requester, by_requester_who_connects };

constexpr lock::LockName name{lock::LockClass::inode, 1};

// Holders have the leases from 0 on, the requester has the next.
class Revocation {
 public:
  Revocation(Way way, std::size_t holders) : way_(way), writer_{holders}, at_server_(holders + 1) {
    const std::string address = server_.listen("127.0.0.1:0").value();
    table_.start_granting(executor_.now(), decisions_);
    server_.on_message(net::Channel::lock, std::bind_front(&Revocation::server_hears, this));
    for (std::size_t i = 0; i < holders; ++i) {
      Holder& holder = holders_.emplace_back(executor_, random_);
      holder.address = holder.transport.listen("127.0.0.1:0").value();
      holder.transport.on_message(net::Channel::lock,
                                  std::bind_front(&Revocation::holder_hears, this, LeaseNumber{i}));
      holder.server = connect(holder.transport, address);
      if (way == Way::by_requester) holder.at_requester = connect(requester_, holder.address);
    }
    requesters_server_ = connect(requester_, address);
    requester_.on_message(net::Channel::lock, std::bind_front(&Revocation::requester_hears, this));
    requester_.on_connection(net::Channel::lock, [this](PeerId peer, bool connected) {
      if (connected) ask_holder(peer);
    });
  }

  Duration once() {
    sequence_ = lock::Sequence{raw(sequence_) + 1};
    grants_ = releases_ = 0;
    for (std::size_t i = 0; i < holders_.size(); ++i) {
      send(holders_[i].transport, holders_[i].server, LeaseNumber{i},
           lock::Request{name, sequence_, Mode::shared});
    }
    run_until([this] { return grants_ == holders_.size(); });
    const TimePoint began = executor_.now();
    send(requester_, requesters_server_, writer_, lock::Request{name, sequence_, Mode::exclusive});
    run_until([this] { return grants_ > holders_.size(); });
    send(requester_, requesters_server_, writer_, lock::Release{name, sequence_});
    if (way_ == Way::by_requester_who_connects) {
      for (const Holder& holder : holders_) requester_.forget(holder.at_requester);
    }
    run_until([this] { return table_.locks() == 0; });
    return usable_at_ - began;
  }

 private:
  struct Holder {
    Holder(os::RealExecutor& executor, Random& random)
        : transport(executor, random, {.silence_max = 1h}) {}
    os::AsioTransport transport;
    std::string address;
    PeerId server{}, at_requester{};
  };

  Task<void> wait(std::function<bool()> done) {
    while (!done()) co_await changed_.next();
  }
  void run_until(std::function<bool()> done) { executor_.run_until_done(wait(std::move(done))); }
  PeerId connect(os::AsioTransport& from, const std::string& address) {
    from.on_connection(net::Channel::lock, [this](PeerId, bool) { changed_.notify_all(); });
    const PeerId peer = from.connect(address);
    run_until([&] { return from.contact(peer) == os::AsioTransport::Contact::standing; });
    return peer;
  }
  static void flush(net::Transport& from, PeerId to, lock::Outbox& items, lock::Header header) {
    for (Bytes& bytes : items.take(header)) from.send(to, net::Channel::lock, std::move(bytes));
  }
  static void send(net::Transport& from, PeerId to, LeaseNumber lease, const lock::Item& item,
                   Direction direction = Direction::from_clerk) {
    lock::Outbox items;
    items.add(item);
    flush(from, to, items, {.direction = direction, .lease = lease});
  }

  void server_hears(PeerId from, ByteView bytes) {
    const lock::Message message = lock::decode_message(bytes, Direction::from_clerk).value();
    const LeaseNumber lease = message.header.lease;
    const TimePoint now = executor_.now();
    at_server_[raw(lease)] = from;
    if (const auto* request = std::get_if<lock::Request>(&message.items[0])) {
      table_.request(now, lease, *request, decisions_);
    } else if (const auto* release = std::get_if<lock::Release>(&message.items[0])) {
      table_.release(now, lease, *release, decisions_);
    } else {  // The requester says that all have released.
      for (std::size_t i = 0; i < holders_.size(); ++i) {
        table_.release(now, LeaseNumber{i}, {name, sequence_}, decisions_);
      }
    }
    lock::Outbox list;  // of holders: revokes, each with the lease in the place of the round
    for (const lockd::Decision& one : std::exchange(decisions_, {})) {
      const PeerId to = at_server_[raw(one.lease)];
      if (one.kind == lockd::Decision::Kind::grant) {
        send(server_, to, one.lease, lock::Grant{name, one.sequence, one.mode},
             Direction::from_server);
      } else if (way_ == Way::by_server) {
        send(server_, to, one.lease, lock::Revoke{name, one.sequence}, Direction::from_server);
      } else {
        list.add(lock::Revoke{name, one.sequence, Mode::none, false, raw(one.lease)});
      }
    }
    flush(server_, from, list, {.direction = Direction::from_server});
    if (table_.locks() == 0) changed_.notify_all();
  }

  void holder_hears(LeaseNumber lease, PeerId from, ByteView bytes) {
    const lock::Message message = lock::decode_message(bytes, Direction::from_server).value();
    if (const auto* revoke = std::get_if<lock::Revoke>(&message.items[0])) {
      send(holders_[raw(lease)].transport, from, lease, lock::Release{name, revoke->sequence});
    } else if (++grants_ == holders_.size()) {
      changed_.notify_all();
    }
  }

  void requester_hears(PeerId from, ByteView bytes) {
    const Direction direction =
        from == requesters_server_ ? Direction::from_server : Direction::from_clerk;
    const lock::Message message = lock::decode_message(bytes, direction).value();
    for (const lock::Item& item : message.items) {
      if (const auto* named = std::get_if<lock::Revoke>(&item)) {
        Holder& holder = holders_[named->round];
        if (way_ == Way::by_requester) {
          ask_holder(holder.at_requester);
        } else {
          holder.at_requester = requester_.connect(holder.address);
        }
      } else if (std::holds_alternative<lock::Grant>(item)) {
        if (way_ == Way::by_server) usable_at_ = executor_.now();
        ++grants_;
        changed_.notify_all();
      } else if (++releases_ == holders_.size()) {
        usable_at_ = executor_.now();
        send(requester_, requesters_server_, writer_, lock::Ping{});
      }
    }
  }
  void ask_holder(PeerId holder) {
    send(requester_, holder, writer_, lock::Revoke{name, sequence_}, Direction::from_server);
  }

  const Way way_;
  const LeaseNumber writer_;
  os::RealExecutor executor_;
  os::RealRandom random_;
  Event changed_{executor_};
  os::AsioTransport server_{executor_, random_, {}}, requester_{executor_, random_, {}};
  std::deque<Holder> holders_;
  std::vector<PeerId> at_server_;  // by lease
  PeerId requesters_server_{};
  lockd::LockTable table_{{}};
  lockd::Decisions decisions_;
  lock::Sequence sequence_{};
  std::size_t grants_ = 0, releases_ = 0;
  TimePoint usable_at_{};
};

// Its time is the median of the rounds.
void revocation(benchmark::State& state, Way way) {
  Revocation parties(way, static_cast<std::size_t>(state.range(0)));
  for (auto _ : state) {
    std::vector<Duration> rounds(state.range(0) > 100 ? 11 : 301);
    for (Duration& took : rounds) took = parties.once();
    std::sort(rounds.begin(), rounds.end());
    state.SetIterationTime(std::chrono::duration<double>(rounds[rounds.size() / 2]).count());
  }
}

void holders(benchmark::internal::Benchmark* run) {
  run->Arg(1)->Arg(10)->Arg(1000)->Iterations(1)->UseManualTime()->Unit(benchmark::kMicrosecond);
}
BENCHMARK_CAPTURE(revocation, by_server, Way::by_server)->Apply(holders);
BENCHMARK_CAPTURE(revocation, by_requester, Way::by_requester)->Apply(holders);
BENCHMARK_CAPTURE(revocation, by_requester_who_connects, Way::by_requester_who_connects)
    ->Apply(holders);

}  // namespace
}  // namespace plumeria::lock_test::revocation_benchmark
