// File locks that a clerk decides by itself (docs/design/application-locks.md, "Delegations").
#include <gtest/gtest.h>

#include <algorithm>
#include <deque>
#include <optional>
#include <vector>

#include "lock_service/lockd/file_locks/delegations.h"
#include "runtime/base/testing/fault.h"
#include "sim/locks/service/service_fixture.h"

namespace plumeria::lock_test::delegation_test {
namespace {

constexpr std::uint64_t file = 5, other_file = 6;

lock::FileLock byte(std::uint64_t owner, std::uint64_t at = 0, std::uint64_t inode = file) {
  return {.inode = inode, .owner = owner, .start = at, .end = at, .mode = Mode::exclusive};
}

Task<void> note_result(Task<Status> call, std::optional<Status>* result) {
  *result = co_await call;
}

class DelegationTest : public ServiceTest {
 protected:
  // The lease is so long that no renewal is counted.
  DelegationTest() {
    make({.clients = 2, .lease = 120s});
    pass(1s);
  }

  void pass(Duration time) { world_->simulation().run_for(time); }
  clerk::Clerk& clerk(int client) { return world_->client(client).clerk(); }
  template <class T>
  T run(int client, Task<T> task) {
    return world_->simulation().run(world_->client(client).node(), std::move(task), 500s);
  }
  Status set(int client, lock::FileLock lock, bool wait = false) {
    return run(client, clerk(client).set_file_lock(lock, wait, 0));
  }
  bool is_refused(int client, lock::FileLock lock, Errc why = Errc::again) {
    const Status status = set(client, lock, why == Errc::deadlock);
    return !status && status.error().code == why;
  }
  void drop(int client, lock::FileLock lock) {
    EXPECT_TRUE(run(client, clerk(client).drop_file_locks(lock.inode, lock.is_flock, lock.owner)));
  }
  void use(int client, lock::FileLock lock = byte(1)) {
    EXPECT_TRUE(set(client, lock));
    drop(client, lock);
  }
  const std::optional<Status>& begin_wait(int client, lock::FileLock lock) {
    sim::Node& node = world_->client(client).node();
    std::optional<Status>& result = results_.emplace_back();
    node.deliver(node.life(), [&] {
      scope_.spawn(note_result(clerk(client).set_file_lock(lock, true, 0), &result));
    });
    pass(20ms);
    return result;
  }
  // Owner 2 waits in the clerk for 1, and 3 at the server for 2. Then 1 asks for the lock of 3.
  const std::optional<Status>& close_cycle() {
    EXPECT_TRUE(set(1, byte(3, 3, other_file)) && set(0, byte(2, 2, other_file)));
    EXPECT_TRUE(set(0, byte(1)));
    begin_wait(0, byte(2));
    begin_wait(1, byte(3, 2, other_file));
    EXPECT_TRUE(is_delegated());
    return begin_wait(0, byte(1, 3, other_file));
  }
  // The messages that the clerks have sent since the last call.
  std::uint64_t sent() {
    const std::uint64_t total = clerk(0).status().messages_sent + clerk(1).status().messages_sent;
    return total - std::exchange(sent_, total);
  }
  bool is_delegated(std::uint64_t inode = file) {
    return world_->server().parties({lock::LockClass::inode, inode}).delegate != LeaseNumber::none;
  }

  std::uint64_t sent_ = 0;
  std::deque<std::optional<Status>> results_;
  TaskScope scope_;
};

TEST_F(DelegationTest, OnlyTheFirstTwoCallsOfALoneMountSendAMessage) {
  sent();
  use(0);
  EXPECT_EQ(sent(), 2u);
  use(0, {.inode = file, .is_flock = true, .mode = Mode::shared});
  EXPECT_TRUE(set(0, byte(1, 1)) && set(0, byte(2, 2)));
  EXPECT_TRUE(is_refused(0, byte(2, 1)));
  EXPECT_EQ(run(0, clerk(0).test_file_lock(byte(2, 1))).value(), byte(1, 1));
  const auto& waiter = begin_wait(0, byte(2, 1));
  EXPECT_TRUE(is_refused(0, byte(1, 2), Errc::deadlock));
  EXPECT_FALSE(waiter);
  drop(0, byte(1));
  pass(1s);
  EXPECT_TRUE(waiter && *waiter);
  EXPECT_EQ(sent(), 0u);
}

TEST_F(DelegationTest, MountsThatTakeTurnsSendOneMessageForEachCallUntilOneIsAlone) {
  use(0);
  use(1);
  for (const Duration pause : {1ms, 300ms, 2000ms}) {
    sent();
    for (int turn = 0; turn < 6; ++turn) {
      use(turn % 2);
      pass(pause);
    }
    EXPECT_EQ(sent(), 12u);
  }
  for (int i = 0; i < 100; ++i) use(0);
  EXPECT_EQ(sent(), 4u);
}

TEST_F(DelegationTest, ARecallBringsAllLocksAndWaitersToTheServer) {
  for (std::uint64_t at = 0; at <= 5000; at += 2) ASSERT_TRUE(set(0, byte(1, at)));
  const auto& waiter = begin_wait(0, byte(2));
  ASSERT_TRUE(is_delegated());
  for (const std::uint64_t at : {5000u, 2000u, 1998u, 0u}) EXPECT_TRUE(is_refused(1, byte(1, at)));
  EXPECT_TRUE(set(1, byte(1, 4999)));
  EXPECT_EQ(world_->server().status().waiting, 1u);
  drop(0, byte(1));
  pass(20ms);
  EXPECT_TRUE(waiter && *waiter);
}

TEST_F(DelegationTest, TheCallThatClosesACycleThroughClerkAndServerFails) {
  const auto& closing = close_cycle();
  EXPECT_TRUE(closing && !*closing && closing->error().code == Errc::deadlock);
  EXPECT_EQ(world_->server().status().waiting, 2u);
}

TEST_F(DelegationTest, AWaiterThatStaysInTheClerkHidesTheCycle) {
  plant(Fault::delegation_hides_deadlock);
  EXPECT_FALSE(close_cycle());
  plant(Fault::none);
}

TEST_F(DelegationTest, TheSearchForACycleWaitsUntilAKeptDelegationIsReturned) {
  std::vector<std::uint64_t> wanted;
  clerk(0).on_delegation_wanted([&wanted](std::uint64_t inode) { wanted.push_back(inode); });
  use(0);
  ASSERT_TRUE(clerk(0).keep_delegation(file));
  const auto& closing = close_cycle();
  EXPECT_EQ(wanted, std::vector{file});
  EXPECT_TRUE(is_delegated());
  EXPECT_FALSE(closing);
  clerk(0).on_delegation_wanted({});
  sim::Node& node = world_->client(0).node();
  node.deliver(node.life(), [this] { clerk(0).return_delegation(file); });
  pass(20ms);
  EXPECT_FALSE(is_delegated());
  EXPECT_EQ(std::ranges::count_if(results_,
                                  [](const std::optional<Status>& result) {
                                    return result && !*result &&
                                           result->error().code == Errc::deadlock;
                                  }),
            1);
}

TEST_F(DelegationTest, ADeadMountDelaysOnlyTheFilesThatItHasJustUsedRepeatedly) {
  constexpr std::uint64_t locked_once = 7;
  use(0, byte(1, 0, other_file));
  pass(11s);
  use(0);
  ASSERT_TRUE(set(0, byte(1, 0, locked_once)));
  world_->crash_client(0);
  EXPECT_TRUE(set(1, byte(1, 0, other_file)));
  EXPECT_TRUE(is_refused(1, byte(1, 0, locked_once)));
  EXPECT_EQ(world_->recoveries(), 0u);
  EXPECT_TRUE(set(1, byte(1)));
  EXPECT_EQ(world_->recoveries(), 1u);
}

TEST_F(DelegationTest, AClerkThatRenewsButHearsNoRecallIsEvicted) {
  ASSERT_TRUE(set(0, byte(1)));
  world_->network().cut("server", world_->client(0).node().name());
  begin_wait(0, byte(1, 1));
  ASSERT_TRUE(is_delegated());
  EXPECT_TRUE(set(1, byte(1, 2)));
  EXPECT_EQ(world_->recoveries(), 1u);
}

TEST(DelegationsTest, ALeaseGetsOnlySoMany) {
  constexpr LeaseNumber lease{1};
  lockd::Delegations delegations;
  std::uint64_t inode = 0;
  for (; inode < 100'000; ++inode) {
    delegations.note_call({}, lease, inode);
    if (!delegations.may_grant({}, lease, inode)) break;
    delegations.grant(lease, {.inode = inode});
  }
  EXPECT_EQ(inode, lockd::Delegations::of_lease_max);
  EXPECT_TRUE(delegations.accept({}, lease, {.inode = 0}));
  EXPECT_TRUE(delegations.may_grant({}, lease, inode));
}

}  // namespace
}  // namespace plumeria::lock_test::delegation_test
