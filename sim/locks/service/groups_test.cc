// One server's groups, with no clerks at the other end.
#include "lock_service/lockd/members/groups.h"

#include <gtest/gtest.h>

#include "lock_service/lockd/table/listing.h"
#include "sim/world/world.h"

namespace plumeria::lockd::groups_test {
namespace {

class LoneGroupsTest : public ::testing::Test {
 protected:
  LoneGroupsTest() { groups_.install(epoch, lock::layout_of_one(epoch), 0); }

  void request(std::uint64_t from, std::uint64_t number, Mode mode,
               lock::LockClass lock_class = lock::LockClass::program) {
    const LockName name{lock_class, number};
    groups_.receive(LeaseNumber{from}, epoch, lock::Request{name, Sequence{1}, mode});
  }

  // Sends nothing, and has as much queued as a test says.
  struct Clogged final : net::Transport {
    net::PeerId connect(std::string_view) override { return {}; }
    void send(net::PeerId, net::Channel, Bytes, SharedBytes) override {}
    void on_message(net::Channel, MessageHandler) override {}
    void on_connection(net::Channel, ConnectionHandler) override {}
    std::size_t queued(net::PeerId peer) const override { return peer == slow ? bytes : 0; }
    void disconnect(net::PeerId, std::string_view) override {}
    void forget(net::PeerId) override {}
    std::string last_error(net::PeerId) const override { return {}; }
    std::size_t bytes = 0;
  };

  static constexpr Epoch epoch{1};
  static constexpr net::PeerId slow{9};
  sim::Simulation simulation_{1};
  Clogged transport_;
  int evicted_ = 0;
  Groups groups_{simulation_.add_node("lockd").world(), transport_, 60s,
                 [this](LeaseNumber, const auto&) { ++evicted_; }};
};

TEST_F(LoneGroupsTest, RevokesAreNotRepeatedToWhoHasMuchToRead) {
  groups_.reached_at(LeaseNumber{1}, slow);
  transport_.bytes = 1u << 20;
  request(1, 7, Mode::shared);
  request(2, 7, Mode::shared);
  request(3, 7, Mode::exclusive);
  EXPECT_EQ(groups_.revokes(), 2u);
  simulation_.run_for(3s);
  groups_.tick();
  EXPECT_EQ(groups_.revokes(), 3u);
  transport_.bytes = 0;
  simulation_.run_for(3s);
  groups_.tick();
  EXPECT_EQ(groups_.revokes(), 5u);
}

TEST_F(LoneGroupsTest, NorBeyondTheDeadlineWhichHoldsAllTheSame) {
  groups_.reached_at(LeaseNumber{1}, slow);
  transport_.bytes = 1u << 20;
  request(1, 7, Mode::shared, lock::LockClass::inode);
  request(2, 7, Mode::exclusive, lock::LockClass::inode);
  simulation_.run_for(61s);
  groups_.tick();
  EXPECT_EQ(evicted_, 1);
  EXPECT_EQ(groups_.revokes(), 1u);
  transport_.bytes = 0;
  simulation_.run_for(3s);
  groups_.tick();
  EXPECT_EQ(groups_.revokes(), 2u);
}

TEST_F(LoneGroupsTest, OnlyAWritersReportOfTheWholeLockProvesIt) {
  constexpr Epoch next{2};
  constexpr LockName name{lock::LockClass::inode, 7};
  for (std::uint64_t lease = 1; lease <= 4; ++lease) groups_.joined(LeaseNumber{lease});
  groups_.set_owner(LeaseNumber{1}, Principal::none, /*is_read_only=*/true);
  groups_.install(next, lock::layout_of_one(next), 0);
  groups_.receive(LeaseNumber{4}, next, lock::Request{name, Sequence{1}, Mode::shared});
  const auto report = [&](std::uint64_t from, std::optional<Range> range) {
    const lock::Hold hold{name, Sequence{1}, Mode::shared, range};
    groups_.receive(LeaseNumber{from}, next, lock::Report{.last = true, .holds = {hold}});
    return groups_.grants();
  };
  EXPECT_EQ(report(1, std::nullopt), 0u);
  EXPECT_EQ(report(2, Range{0, 9}), 0u);
  EXPECT_EQ(report(3, std::nullopt), 1u);
}

TEST_F(LoneGroupsTest, ALockThatFitsOnAPageIsNotSplit) {
  for (std::uint64_t from = 1; from <= 200; ++from) {
    for (const std::uint64_t number : {1u, 2u}) request(from, number, Mode::shared);
  }
  const ListPage first = list_locks(groups_, {}, {});
  EXPECT_EQ(first.locks.size(), 1u);
  ASSERT_TRUE(first.next);
  const ListPage second = list_locks(groups_, {}, {.from = *first.next});
  ASSERT_EQ(second.locks.size(), 1u);
  EXPECT_EQ(second.locks[0].holders.size(), 200u);
  EXPECT_FALSE(second.next);
}

}  // namespace
}  // namespace plumeria::lockd::groups_test
