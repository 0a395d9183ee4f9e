// The disk server and its client together, over a network that loses, doubles and reorders.
#include "virtual_disk/diskd/server.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <list>

#include "runtime/base/testing/test_marks.h"
#include "runtime/net/loopback.h"
#include "schema/format/layout.h"
#include "sim/world/disk.h"
#include "sim/world/network.h"
#include "virtual_disk/disk/remote_disk.h"
#include "virtual_disk/disk/test_contract.h"
#include "virtual_disk/disk/wire.h"

namespace plumeria::diskd {
namespace {

using disk::Address;
using disk::Durability;
using disk::LeaseNumber;
using disk::RemoteDisk;
using disk::Segment;
using sim::Unflushed;

constexpr std::uint32_t percent = 10'000;  // in a million
// A message that is reordered takes up to eleven times delay_max.
constexpr sim::NetworkOptions reordering{
    .delay_min = {}, .delay_max = 5us, .reordered = 100 * percent};
constexpr sim::NetworkOptions lossy{.delay_max = 400us,
                                    .lost = 10 * percent,
                                    .doubled = 10 * percent,
                                    .reordered = 100 * percent,
                                    .doubled_late = 10 * percent,
                                    .long_delay_max = 40s};

// The machine of a server, with its disk.
class ServerHarness : public disk::ContractHarness {
 public:
  Executor& executor() override { return node_.world().executor; }
  void run(Task<void> task) override { simulation_.run(node_, std::move(task)); }

 protected:
  sim::Simulation simulation_{1};
  sim::Node& node_ = simulation_.add_node("server");
  sim::SimDisk medium_{simulation_, {}};
  const std::unique_ptr<disk::VirtualDisk> local_ = medium_.open(node_);
};

class LossyHarness final : public ServerHarness {
 public:
  disk::VirtualDisk& disk() override { return remote_; }
  disk::VirtualDisk& owner() override { return *local_; }

 private:
  sim::Node& client_ = simulation_.add_node("client");
  sim::SimNetwork network_{simulation_, lossy};
  sim::SimTransport server_end_{network_, node_}, client_end_{network_, client_};
  DiskServer server_{node_.world(), server_end_, *local_, 5, {}};
  RemoteDisk remote_{client_.world(), client_end_, "server", {}};
};

class LoopbackHarness final : public ServerHarness {
 public:
  disk::VirtualDisk& disk() override { return remote_; }

 private:
  net::Loopback loopback_{node_.world().executor};
  DiskServer server_{node_.world(), loopback_.server(), *local_, 5, {.allow_lease_control = true}};
  RemoteDisk remote_{node_.world(), loopback_.client(), "server", {}};
};

}  // namespace
}  // namespace plumeria::diskd

namespace plumeria::disk {
INSTANTIATE_TEST_SUITE_P(
    Remote, DiskContract,
    testing::Values(ContractCase{"loopback",
                                 [] { return std::make_unique<diskd::LoopbackHarness>(); }},
                    ContractCase{"lossy", [] { return std::make_unique<diskd::LossyHarness>(); }}),
    contract_case_name);
}  // namespace plumeria::disk

namespace plumeria::diskd {
namespace {

// One store; its server can be restarted, with or without loss of what was not flushed.
class DiskServerTest : public testing::TestWithParam<std::uint64_t> {
 protected:
  DiskServerTest() { start_server(); }

  void start_server(DiskServerOptions options = {.allow_lease_control = true}) {
    if (!server_node.alive()) server_node.start();
    server_end.emplace(network, server_node);
    served = medium.open(server_node);
    server.emplace(server_node.world(), *server_end, *served, ++incarnation, options);
  }
  // Nothing that was under way goes on. With Unflushed::kept it is kill -9, else a power cut.
  void crash_server(Unflushed unflushed) {
    medium.power_cut(unflushed);
    server.reset();
    server_end.reset();
    medium.power_on();
  }
  void restart_server(Unflushed unflushed) {
    crash_server(unflushed);
    start_server();
  }
  template <class T>
  T wait(Task<T> task) {
    return simulation.run(observer, std::move(task));
  }
  // Each client is on a machine of its own.
  std::unique_ptr<RemoteDisk> add_client(RemoteDisk::Options options,
                                         std::string address = "server") {
    sim::Node& node = simulation.add_node("client" + std::to_string(client_ends.size()));
    return std::make_unique<RemoteDisk>(node.world(), client_ends.emplace_back(network, node),
                                        address, options);
  }
  std::unique_ptr<RemoteDisk> connect(RemoteDisk::Options options = {}) {
    auto remote = add_client(options);
    CHECK(wait(remote->wait_until_connected(60s)));
    return remote;
  }
  Status write(RemoteDisk& remote, Address to, Bytes data,
               Durability durability = Durability::retain) {
    return wait(remote.write(to, SharedBytes(std::move(data)), me, durability));
  }
  static Bytes bytes(std::uint8_t value, std::size_t length = 512) {
    return Bytes(length, std::byte{value});
  }

  static constexpr LeaseNumber me{1};
  static constexpr Segment segment{2};
  sim::Simulation simulation{GetParam()};
  sim::RandomStream random = simulation.stream("test");
  sim::SimNetwork network{simulation, reordering};
  sim::SimDisk medium{simulation, {}};
  // The test runs here, and reaches the disk past the server.
  sim::Node& observer = simulation.add_node("observer");
  const std::unique_ptr<disk::VirtualDisk> direct = medium.open(observer, sim::Attachment::outside);
  sim::Node& server_node = simulation.add_node("server");
  std::optional<sim::SimTransport> server_end;
  std::unique_ptr<disk::VirtualDisk> served;
  std::optional<DiskServer> server;
  std::uint64_t incarnation = 0;
  std::list<sim::SimTransport> client_ends;
};

class FactTest : public DiskServerTest {};

TEST_P(FactTest, RetainedWritesComeBackInTheirOrderAfterAPowerCut) {
  auto remote = connect();
  ASSERT_TRUE(wait(direct->admit(me)));
  ASSERT_TRUE(write(*remote, {segment, 0}, bytes(1)));
  ASSERT_TRUE(wait(remote->flush()));
  ASSERT_TRUE(write(*remote, {segment, 0}, bytes(2)));
  ASSERT_TRUE(write(*remote, {segment, 256}, bytes(3)));
  ASSERT_TRUE(write(*remote, {segment, 0}, bytes(4, 100)));
  const Bytes before = medium.peek({segment, 0}, 1024);
  restart_server(Unflushed::dropped);
  EXPECT_EQ(medium.peek({segment, 0}, 512), bytes(1));
  ASSERT_TRUE(wait(remote->flush()));
  EXPECT_EQ(medium.peek_durable({segment, 0}, 1024), before);
  EXPECT_EQ(remote->counters().restarts, 1u);
  EXPECT_EQ(remote->counters().replayed, 3u);
  EXPECT_EQ(remote->counters().retained_bytes, 0u);
}

TEST_P(FactTest, LoggedWritesThatWereAcknowledgedAreNotSentAgain) {
  auto remote = connect();
  ASSERT_TRUE(wait(direct->admit(me)));
  ASSERT_TRUE(write(*remote, {segment, 0}, bytes(1), Durability::logged));
  EXPECT_EQ(remote->counters().retained_bytes, 0u);
  restart_server(Unflushed::dropped);
  ASSERT_TRUE(wait(remote->flush()));
  EXPECT_TRUE(all_zero(medium.peek({segment, 0}, 512)));
}

TEST_P(FactTest, WhatAFlushCoveredIsNotSentAgain) {
  auto remote = connect();
  ASSERT_TRUE(wait(direct->admit(me)));
  ASSERT_TRUE(write(*remote, {segment, 0}, bytes(1)));
  ASSERT_TRUE(wait(remote->flush()));
  // Somebody else has the lock now.
  ASSERT_TRUE(wait(direct->write({segment, 0}, SharedBytes(bytes(2)), me, Durability::retain)));
  ASSERT_TRUE(wait(direct->flush()));
  restart_server(Unflushed::dropped);
  ASSERT_TRUE(wait(remote->flush()));
  EXPECT_EQ(medium.peek({segment, 0}, 512), bytes(2));
}

TEST_P(FactTest, AFlushOfSegmentsCoversThoseAlone) {
  const Segment other{static_cast<std::uint64_t>(segment) + 1};
  auto remote = connect();
  ASSERT_TRUE(wait(direct->admit(me)));
  ASSERT_TRUE(write(*remote, {segment, 0}, bytes(1)));
  ASSERT_TRUE(write(*remote, {other, 0}, bytes(2)));
  ASSERT_TRUE(wait(remote->flush_segments({segment})));
  EXPECT_EQ(medium.peek_durable({segment, 0}, 512), bytes(1));
  EXPECT_TRUE(all_zero(medium.peek_durable({other, 0}, 512)));
  restart_server(Unflushed::dropped);
  ASSERT_TRUE(wait(remote->flush_segments({other})));
  EXPECT_EQ(medium.peek_durable({other, 0}, 512), bytes(2));
  EXPECT_EQ(remote->counters().replayed, 1u);
  EXPECT_EQ(remote->counters().retained_bytes, 0u);
}

TEST_P(FactTest, AWriteThatIsFlushedInTheSameCallIsDurableWithWhatIsNamed) {
  const Segment other{static_cast<std::uint64_t>(segment) + 1};
  auto remote = connect();
  ASSERT_TRUE(wait(direct->admit(me)));
  ASSERT_TRUE(write(*remote, {segment, 0}, bytes(1)));
  ASSERT_TRUE(write(*remote, {other, 0}, bytes(2)));
  ASSERT_TRUE(
      wait(disk::write_and_flush(*remote, {segment, 512}, SharedBytes(bytes(3)), me, {segment})));
  EXPECT_EQ(medium.peek_durable({segment, 0}, 512), bytes(1));
  EXPECT_EQ(medium.peek_durable({segment, 512}, 512), bytes(3));
  EXPECT_TRUE(all_zero(medium.peek_durable({other, 0}, 512)));
  ASSERT_TRUE(wait(disk::write_and_flush(*remote, {segment, 1024}, SharedBytes(bytes(4)), me, {})));
  EXPECT_EQ(medium.peek_durable({other, 0}, 512), bytes(2));
  EXPECT_EQ(remote->counters().retained_bytes, 0u);
  restart_server(Unflushed::dropped);
  ASSERT_TRUE(wait(remote->flush()));
  EXPECT_EQ(remote->counters().replayed, 0u);
}

TEST_P(FactTest, AWriteAndFlushIsOneRequestThatTellsOfEitherError) {
  auto remote = connect();
  ASSERT_TRUE(wait(direct->admit(me)));
  ASSERT_TRUE(write(*remote, {segment, 0}, bytes(1)));
  const RemoteDisk::Counters before = remote->counters();
  const auto error_under = [&](LeaseNumber lease) {
    const Status done =
        wait(disk::write_and_flush(*remote, {segment, 512}, SharedBytes(bytes(2)), lease, {}));
    return done ? std::nullopt : std::optional(done.error().code);
  };
  EXPECT_EQ(error_under(LeaseNumber{999}), Errc::fenced);
  medium.fail_next(sim::DiskOperation::flush, Errc::io);
  EXPECT_EQ(error_under(me), Errc::io);
  EXPECT_EQ(remote->counters().retained_bytes, before.retained_bytes);
  EXPECT_EQ(remote->counters().requests, before.requests + 2);
}

TEST_P(FactTest, TheLargestBatchOfManyWritesFitsIntoAMessage) {
  auto remote = connect();
  ASSERT_TRUE(wait(direct->admit(me)));
  disk::Batch batch;
  batch.flushed.assign(disk::flushed_singly_max, segment);
  std::uint64_t length = disk::transfer_max / UINT8_MAX + 1;
  do {
    const SharedBytes data(bytes(1, --length));
    batch.writes.clear();
    for (std::uint64_t i = 0; i < UINT8_MAX; ++i) {
      batch.writes.push_back({{segment, i * length}, data});
    }
  } while (!disk::fits_in_batch(batch.writes));
  ASSERT_TRUE(wait(remote->write_batch(batch, me)));
  EXPECT_EQ(medium.peek_durable(batch.writes.back().to, length), bytes(1, length));
}

// What was acknowledged before comes first.
TEST_P(FactTest, AWriteAndFlushThatWasUnderWayIsMadeAgainAfterAPowerCut) {
  auto remote = connect();
  ASSERT_TRUE(wait(direct->admit(me)));
  ASSERT_TRUE(write(*remote, {segment, 0}, bytes(1, 1024)));
  crash_server(Unflushed::dropped);
  simulation.after(1s, [this] { start_server(); });
  ASSERT_TRUE(
      wait(disk::write_and_flush(*remote, {segment, 512}, SharedBytes(bytes(2)), me, {segment})));
  EXPECT_EQ(medium.peek_durable({segment, 0}, 512), bytes(1));
  EXPECT_EQ(medium.peek_durable({segment, 512}, 512), bytes(2));
}

// One sector each of file data, of a log and of metadata, all of ones.
class OrderedBatchTest : public DiskServerTest {
 protected:
  static constexpr Address data{Segment{format::small_segment}, 0};
  static constexpr Address chunk{Segment{format::log_segment_base}, 0};
  static constexpr Address block{Segment{format::inode_segment}, 0};

  OrderedBatchTest() { CHECK(wait(direct->admit(me))); }

  std::optional<Errc> error_of_batch(disk::DataOrder order = disk::DataOrder::flushed_first,
                                     LeaseNumber lease = me) {
    const SharedBytes ones(bytes(1));
    disk::OrderedBatch batch{.order = order, .log = chunk.segment};
    batch.data.push_back({data, ones});
    batch.chunks.push_back({chunk, ones});
    batch.blocks.push_back({block, ones});
    if (order != disk::DataOrder::accepted) batch.flushed.push_back(data.segment);
    if (order != disk::DataOrder::flushed_first) batch.flushed.push_back(chunk.segment);
    const Status done = wait(client->write_in_order(std::move(batch), lease));
    return done ? std::nullopt : std::optional(done.error().code);
  }
  // One letter each for the data, the chunk and the block: d if it is durable, w if it is only
  // written, and - if not.
  std::string progress() const {
    std::string letters;
    for (const Address at : {data, chunk, block}) {
      const bool is_written = medium.peek(at, 512) == bytes(1);
      letters += medium.peek_durable(at, 512) == bytes(1) ? 'd' : is_written ? 'w' : '-';
    }
    return letters;
  }
  void restart_server_soon() {
    crash_server(Unflushed::dropped);
    simulation.after(1s, [this] { start_server(); });
  }

  const std::unique_ptr<RemoteDisk> client = connect();
};

TEST_P(OrderedBatchTest, EachStepWaitsForTheOneBefore) {
  std::vector<std::string> seen;
  medium.on_change([&](sim::Place) { seen.push_back(progress()); });
  ASSERT_TRUE(client->orders_writes());
  EXPECT_EQ(error_of_batch(), std::nullopt);
  medium.on_change({});
  EXPECT_THAT(seen, testing::ElementsAre("w--", "dw-", "ddw"));
  EXPECT_EQ(client->counters().requests, 1u);
}

TEST_P(OrderedBatchTest, DataThatNeedNoFlushBeforeTheChunksCostNoSecondOne) {
  EXPECT_EQ(error_of_batch(disk::DataOrder::accepted), std::nullopt);
  EXPECT_EQ(progress(), "wdw");
  EXPECT_EQ(error_of_batch(disk::DataOrder::flushed_with), std::nullopt);
  EXPECT_EQ(progress(), "ddw");
  EXPECT_EQ(medium.flushes(), 2u);
}

TEST_P(OrderedBatchTest, TheFirstErrorEndsIt) {
  EXPECT_EQ(error_of_batch(disk::DataOrder::accepted, LeaseNumber{999}), Errc::fenced);
  medium.refuse_file_data(Errc::no_space);
  EXPECT_EQ(error_of_batch(disk::DataOrder::accepted), Errc::no_space);
  EXPECT_EQ(progress(), "---");
  medium.refuse_file_data(std::nullopt);
  medium.fail_next(sim::DiskOperation::flush, Errc::io);
  EXPECT_EQ(error_of_batch(disk::DataOrder::flushed_first), Errc::io);
  EXPECT_EQ(progress(), "w--");
  medium.fail_next(sim::DiskOperation::flush, Errc::io);
  EXPECT_EQ(error_of_batch(disk::DataOrder::flushed_with), Errc::io);
  EXPECT_EQ(progress(), "ww-");
}

TEST_P(OrderedBatchTest, ItIsRepeatedAfterAPowerCutAndCoversWhatWasResent) {
  const Address earlier{data.segment, 512};
  ASSERT_TRUE(write(*client, earlier, bytes(2)));
  restart_server_soon();
  EXPECT_EQ(error_of_batch(), std::nullopt);
  EXPECT_EQ(progress(), "ddw");
  EXPECT_EQ(medium.peek_durable(earlier, 512), bytes(2));
  EXPECT_EQ(client->counters().retained_bytes, 0u);
}

TEST_P(OrderedBatchTest, NoChunkFollowsAChangeThatARestartedServerHasRefused) {
  ASSERT_TRUE(write(*client, {data.segment, 512}, bytes(2)));
  restart_server_soon();
  medium.fail_next(sim::DiskOperation::write, Errc::io);
  EXPECT_EQ(error_of_batch(), Errc::not_supported);
  EXPECT_EQ(progress(), "---");
}

INSTANTIATE_TEST_SUITE_P(Seeds, OrderedBatchTest, testing::Range<std::uint64_t>(1, 4));

TEST(DiskWireTest, AnOrderedBatchCannotCountMorePlacesThanItHas) {
  disk::wire::Request request{.number = 1, .operation = disk::wire::Operation::write_in_order};
  request.places.push_back({Segment{2}, 0, 512});
  request.data_count = 1;
  EXPECT_TRUE(disk::wire::decode_request(encode(request), nullptr));
  request.block_count = 1;
  EXPECT_FALSE(disk::wire::decode_request(encode(request), nullptr));
}

TEST_P(FactTest, DiscardsComeBackBetweenTheWrites) {
  auto remote = connect();
  ASSERT_TRUE(wait(direct->admit(me)));
  ASSERT_TRUE(write(*remote, {segment, 0}, bytes(1)));
  ASSERT_TRUE(wait(remote->discard({segment, 0}, 512, me)));
  ASSERT_TRUE(write(*remote, {segment, 100}, bytes(2, 10)));
  const Bytes before = medium.peek({segment, 0}, 512);
  restart_server(Unflushed::dropped);
  ASSERT_TRUE(wait(remote->flush()));
  EXPECT_EQ(medium.peek({segment, 0}, 512), before);
}

TEST_P(FactTest, ARestartWithoutLossChangesNothingButTime) {
  auto remote = connect();
  ASSERT_TRUE(wait(direct->admit(me)));
  ASSERT_TRUE(write(*remote, {segment, 0}, bytes(1)));
  crash_server(Unflushed::kept);
  simulation.run_for(60s);
  start_server();
  ASSERT_TRUE(write(*remote, {segment, 512}, bytes(2)));
  EXPECT_EQ(medium.peek({segment, 0}, 512), bytes(1));
  EXPECT_EQ(medium.peek({segment, 512}, 512), bytes(2));
}

// The seed decides whether the client notices the crash soon, or only after the keep-alive time.
TEST_P(FactTest, AConnectionEndsWhenTheClerkHasSeenALaterIncarnation) {
  sim::NetworkOptions options = network.options();
  options.keep_alive = 60s;
  network.set_options(options);
  const auto remote = connect();
  ASSERT_TRUE(wait(direct->admit(me)));
  for (int restart = 0; restart < 8; ++restart) {
    ASSERT_TRUE(write(*remote, {segment, 0}, bytes(1)));
    restart_server(Unflushed::kept);
    remote->seen_position().update({.incarnation = incarnation, .id = incarnation});
    const TimePoint began = observer.world().clock.now();
    ASSERT_TRUE(write(*remote, {segment, 0}, bytes(2)));
    EXPECT_LT(observer.world().clock.now() - began, 10s);
  }
}

TEST_P(FactTest, ALossThatTheServerDoesNotTakeBackFailsEveryFlush) {
  auto remote = connect();
  ASSERT_TRUE(wait(direct->admit(me)));
  ASSERT_TRUE(write(*remote, {segment, 0}, bytes(1)));
  crash_server(Unflushed::dropped);
  ASSERT_TRUE(wait(direct->fence(me)));
  start_server();
  EXPECT_EQ(wait(remote->flush()).error().code, Errc::fenced);
  EXPECT_EQ(wait(remote->flush()).error().code, Errc::fenced);
  EXPECT_TRUE(all_zero(medium.peek({segment, 0}, 512)));
  remote->forget(me);
  EXPECT_TRUE(wait(remote->flush()));
}

TEST_P(FactTest, AFailedFlushCoversNothing) {
  auto remote = connect();
  ASSERT_TRUE(wait(direct->admit(me)));
  ASSERT_TRUE(write(*remote, {segment, 0}, bytes(1)));
  medium.fail_next(sim::DiskOperation::flush, Errc::io);
  EXPECT_EQ(wait(remote->flush()).error().code, Errc::io);
  EXPECT_GT(remote->counters().retained_bytes, 0u);
  restart_server(Unflushed::dropped);
  EXPECT_TRUE(wait(remote->flush()));
  EXPECT_EQ(medium.peek_durable({segment, 0}, 512), bytes(1));
}

TEST_P(FactTest, MuchIsFlushedByItselfSoThatLittleIsKept) {
  auto remote = connect({.retained_soft = 64u << 10, .retained_max = 256u << 10});
  ASSERT_TRUE(wait(direct->admit(me)));
  std::vector<Task<Status>> writes;
  for (std::uint64_t i = 0; i < 100; ++i) {
    writes.push_back(
        remote->write({segment, i * 16384}, SharedBytes(bytes(1, 16384)), me, Durability::retain));
  }
  for (const Status& status : wait(gather(observer.world().executor, std::move(writes))))
    EXPECT_TRUE(status);
  EXPECT_LE(remote->counters().retained_bytes, 2u << 20);
  for (std::uint64_t i = 0; i < 50; ++i) {
    ASSERT_TRUE(write(*remote, {segment, i * 16384}, bytes(2, 16384)));
    EXPECT_LE(remote->counters().retained_bytes, (256u << 10) + 20000);
  }
  wait(remote->stop());
}

TEST_P(FactTest, TheErrorOfAnOldFlushInTheBackgroundFailsNoLaterWrite) {
  auto remote = connect({.retained_soft = 64u << 10, .retained_max = 256u << 10});
  ASSERT_TRUE(wait(direct->admit(me)));
  medium.fail_next(sim::DiskOperation::flush, Errc::io);
  ASSERT_TRUE(write(*remote, {segment, 0}, bytes(1, 100u << 10)));
  ASSERT_TRUE(wait(remote->flush()) || wait(remote->flush()));
  for (int i = 0; i < 2; ++i) EXPECT_TRUE(write(*remote, {segment, 0}, bytes(2, 300u << 10)));
  wait(remote->stop());
}

TEST_P(FactTest, WritesGoOnPastASlowFlush) {
  auto remote = connect({.retained_soft = 4096});
  ASSERT_TRUE(wait(direct->admit(me)));
  medium.delay_next_flush(60s);
  for (std::size_t i = 0; i < DiskServerOptions().requests_max + 100; ++i) {
    ASSERT_TRUE(write(*remote, {segment, 0}, bytes(1, 1)));
  }
  EXPECT_LT(simulation.now(), 60s);
  EXPECT_EQ(network.count().breaks, 0u);
  wait(remote->stop());
}

TEST_P(FactTest, ReadsAreNotRepeatedWhileTheirAnswersQueueOnASlowLink) {
  constexpr std::uint64_t count = 32, size = 10'000;
  auto remote = connect();
  network.set_options({.byte_time = 25us});
  std::vector<Task<Result<Bytes>>> reads;
  for (std::uint64_t i = 0; i < count; ++i) reads.push_back(remote->read({segment, 0}, size));
  for (const auto& read : wait(gather(observer.world().executor, std::move(reads))))
    EXPECT_TRUE(read);
  EXPECT_EQ(server->status().bytes_read, count * size);
}

TEST_P(FactTest, AConnectionThatHasGoneSilentIsReplacedEachTimeAsQuickly) {
  auto remote = connect();
  ASSERT_TRUE(wait(direct->admit(me)));
  for (std::uint8_t round = 1; round <= 4; ++round) {
    network.silence_connections("client0");
    const Duration begun = simulation.now();
    ASSERT_TRUE(write(*remote, {segment, 0}, bytes(round)));
    EXPECT_LT(simulation.now() - begun, RemoteDisk::Options().silence_max + 1s);
    EXPECT_EQ(network.count().breaks, round);
    EXPECT_EQ(wait(direct->read({segment, 0}, 512)).value(), bytes(round));
    simulation.run_for(1s);
  }
  wait(remote->stop());
}

TEST_P(FactTest, AMessageThatTakesLongerThanTheSilenceArrivesAllTheSame) {
  for (const bool is_measured : {true, false}) {
    auto remote = connect({.is_transferring = [is_measured](TimePoint) { return is_measured; }});
    network.set_options({.byte_time = 20us});
    EXPECT_TRUE(wait(remote->read({segment, 0}, 1u << 20)));
    EXPECT_EQ(network.count().breaks == 0, is_measured);
    network.set_options(reordering);
    wait(remote->stop());
  }
}

TEST_P(FactTest, ALostRequestIsRepeatedAlsoWhileOthersAreAnswered) {
  auto remote = connect();
  const auto read = [](RemoteDisk* from, bool* done) -> Task<void> {
    *done = (co_await from->read({segment, 0}, 1)).has_value();
  };
  bool done = false;
  TaskScope scope;
  network.set_options({.lost = 100 * percent});
  scope.spawn(read(remote.get(), &done));
  simulation.run_for(1ms);
  network.set_options(reordering);
  for (int i = 0; i < 30; ++i) {
    ASSERT_TRUE(wait(remote->usage()));
    simulation.run_for(100ms);
  }
  EXPECT_TRUE(done);
}

TEST_P(FactTest, ClientsMayNotChangeLeasesUnlessAllowed) {
  auto remote = connect();
  EXPECT_TRUE(wait(remote->admit(me)));
  crash_server(Unflushed::kept);
  start_server({});
  EXPECT_EQ(wait(remote->fence(me)).error().code, Errc::not_permitted);
}

TEST_P(FactTest, ACompareAndSwapThatAnswersLateIsNotTakenForALostRace) {
  auto remote = connect();
  ASSERT_TRUE(wait(direct->admit(me)));
  struct Run {
    static Task<void> update(RemoteDisk* disk, std::optional<Result<std::uint64_t>>* result) {
      Bytes value(3, std::byte{9});
      result->emplace(co_await disk->write_register("view", 0, std::move(value), me));
    }
  };
  std::optional<Result<std::uint64_t>> result;
  TaskScope scope;
  scope.spawn(Run::update(remote.get(), &result));
  network.set_options({.lost = 100 * percent});  // The request is out; its answer is lost.
  while (!medium.peek_register("view")) simulation.step();
  ASSERT_FALSE(result);
  crash_server(Unflushed::kept);
  network.set_options(reordering);
  start_server();
  while (!result) simulation.step();
  ASSERT_TRUE(*result) << result->error().message();
  EXPECT_EQ(**result, 1u);
}

TEST_P(FactTest, AServerThatIsAwayIsWaitedForUnlessToldOtherwise) {
  crash_server(Unflushed::kept);
  auto remote = add_client({.timeout = 5s}, "server:1");
  const Status connected = wait(remote->wait_until_connected(3s));
  EXPECT_EQ(connected.error().code, Errc::unavailable);
  EXPECT_THAT(connected.error().message(), testing::HasSubstr("server:1"));
  EXPECT_EQ(wait(remote->read({segment, 0}, 10)).error().code, Errc::unavailable);
}

TEST_P(FactTest, GarbageEndsTheConnectionAndNothingElse) {
  auto remote = connect();
  sim::SimTransport attacker(network, observer);
  const net::PeerId target = attacker.connect("server");
  const auto send = [&](Bytes message) {
    simulation.run_for(10ms);
    ASSERT_TRUE(attacker.connected(target));
    attacker.send(target, net::Channel::disk, std::move(message), {});
  };
  for (std::size_t length = 0; length < 120; ++length) {
    Bytes garbage(length);
    for (std::byte& b : garbage) b = static_cast<std::byte>(random.next());
    if (length > 0) garbage[0] = static_cast<std::byte>(length % 7);
    send(garbage);
  }
  disk::wire::Request request;
  request.session = {1, 1};
  request.number = 1;
  request.operation = disk::wire::Operation::read;
  for (const std::uint64_t length : {std::uint64_t{0}, disk::transfer_max + 1, ~std::uint64_t{0}}) {
    request.length = length;
    send(encode(request));
  }
  simulation.run_for(1s);
  EXPECT_GT(network.count().breaks, 50u);
  EXPECT_TRUE(wait(remote->usage()));
}

TEST_P(FactTest, AClientWhoseSessionWasEvictedOpensAnotherAndLosesNothing) {
  crash_server(Unflushed::kept);
  start_server({.sessions_max = 1});
  auto remote = connect();
  ASSERT_TRUE(wait(direct->admit(me)));
  ASSERT_TRUE(write(*remote, {segment, 0}, bytes(1)));
  const auto rival = connect();
  const char* const mark = "remote disk: the server does not know the session";
  const std::uint64_t before = times_reached(mark);
  ASSERT_TRUE(write(*remote, {segment, 512}, bytes(1)));
  EXPECT_GT(times_reached(mark), before);
  restart_server(Unflushed::dropped);
  ASSERT_TRUE(wait(remote->flush()));
  EXPECT_EQ(medium.peek_durable({segment, 0}, 1024), bytes(1, 1024));
}

TEST_P(FactTest, IdleSessionsOfGoneClientsAreDropped) {
  auto remote = connect();
  EXPECT_EQ(server->status().sessions, 1u);
  wait(remote->stop());
  remote.reset();
  client_ends.clear();
  simulation.run_for(2000s);
  EXPECT_EQ(server->status().sessions, 0u);
}

INSTANTIATE_TEST_SUITE_P(Seeds, FactTest, testing::Range<std::uint64_t>(1, 4));

// Four writers of blocks of their own, over a bad network, while the server loses power again and
// again. A block holds the number of its write; each write may only be followed by later ones, and
// what a flush has covered is never lost.
class ChaosTest : public DiskServerTest {
 protected:
  struct Block {
    std::uint64_t acknowledged = 0;  // the last one
    std::uint64_t flushed = 0;
    std::uint64_t last = 0;
  };
  static Bytes numbered(std::uint64_t number, std::size_t length) {
    Bytes data(length);
    for (std::size_t i = 0; i + 8 <= length; i += 8) store(data.data() + i, number);
    return data;
  }
  Task<void> write_and_flush(RemoteDisk* remote, std::uint64_t first, std::vector<Block>* blocks,
                             int rounds, int* left) {
    for (int round = 0; round < rounds; ++round) {
      for (int i = 0; i < 5; ++i) {
        const std::uint64_t index = first + random.below(4);
        Block& block = blocks->at(index);
        const std::uint64_t number = ++block.last;
        const SharedBytes data(numbered(number, 1024));
        const Address place{segment, index * 1024};
        const Status written = co_await remote->write(place, data, me, Durability::retain);
        EXPECT_TRUE(written);
        block.acknowledged = number;
        Result<Bytes> seen = co_await remote->read(place, 1024);
        EXPECT_TRUE(seen);
        EXPECT_EQ(*seen, numbered(number, 1024));
      }
      const bool in_one_call = random.below(2) == 0;
      const std::uint64_t index = first + random.below(4);
      if (in_one_call) ++blocks->at(index).last;
      std::vector<std::uint64_t> acknowledged;
      for (std::uint64_t i = 0; i < 4; ++i) acknowledged.push_back(blocks->at(first + i).last);
      Status flushed;
      if (in_one_call) {
        const SharedBytes data(numbered(acknowledged[index - first], 1024));
        const Address place{segment, index * 1024};
        std::vector<Segment> own(1, segment);
        flushed = co_await disk::write_and_flush(*remote, place, data, me, std::move(own));
      } else {
        flushed = co_await remote->flush();
      }
      EXPECT_TRUE(flushed);
      for (std::uint64_t i = 0; i < 4; ++i) blocks->at(first + i).flushed = acknowledged[i];
    }
    --*left;
  }
};

TEST_P(ChaosTest, NothingIsLostAppliedTwiceOrLate) {
  ASSERT_TRUE(wait(direct->admit(me)));
  network.set_options(lossy);
  std::vector<Block> blocks(16);
  int left = 4;
  std::vector<std::unique_ptr<RemoteDisk>> remotes;
  TaskScope scope;
  for (std::uint64_t i = 0; i < 4; ++i) {
    remotes.push_back(add_client({.window = 1u << 20, .resend_min = 200ms}));
    scope.spawn(write_and_flush(remotes.back().get(), 4 * i, &blocks, 8, &left));
  }
  while (left > 0) {
    simulation.run_for(Duration(random.below(3'000'000'000)));
    if (left == 0) break;
    if (random.with_probability(1, 2)) simulation.run(server_node, server->stop());
    restart_server(random.with_probability(1, 2) ? Unflushed::dropped : Unflushed::at_random);
    for (std::size_t i = 0; i < blocks.size(); ++i) {
      const Bytes data = medium.peek({segment, i * 1024}, 1024);
      EXPECT_GE(load<std::uint64_t>(data.data()), blocks[i].flushed);
      EXPECT_LE(load<std::uint64_t>(data.data()), blocks[i].last);
    }
    ASSERT_LT(simulation.now(), 1h);
  }
  simulation.run_for(60s);  // The last late copies come.
  for (std::size_t i = 0; i < blocks.size(); ++i) {
    EXPECT_EQ(medium.peek({segment, i * 1024}, 1024), numbered(blocks[i].last, 1024)) << i;
  }
  for (auto& remote : remotes) wait(remote->stop());
}

INSTANTIATE_TEST_SUITE_P(Seeds, ChaosTest, testing::Range<std::uint64_t>(1, 41));

}  // namespace
}  // namespace plumeria::diskd
