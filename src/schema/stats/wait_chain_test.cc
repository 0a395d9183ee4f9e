#include "schema/stats/wait_chain.h"

#include <gtest/gtest.h>

namespace plumeria::stats::wait_chain_test {
namespace {

using lock::LeaseNumber;
using lock::Mode;

constexpr lock::LockName first{lock::LockClass::inode, 7}, second{lock::LockClass::inode, 8};

// Three mounts with the leases 1 to 3.
class WaitChainTest : public testing::Test {
 protected:
  WaitChainTest() {
    for (const char* label : {"a:/mnt", "b:/mnt", "c:/mnt"}) {
      view_.clients.push_back({.lease = LeaseNumber{view_.clients.size() + 1},
                               .label = label,
                               .state = "live",
                               .figures = MountFigures()});
    }
  }
  MountFigures& figures(std::size_t lease) { return *view_.clients[lease - 1].figures; }
  static lock::Parties::Owner flock(std::uint64_t lease, lock::LockName file, std::uint32_t pid) {
    return {LeaseNumber{lease},
            {.inode = file.number,
             .is_flock = true,
             .owner = pid,
             .mode = Mode::exclusive,
             .pid = pid}};
  }
  static lock::Parties flocked(lock::Parties::Owner holder, lock::Parties::Owner waiter) {
    return {.file_holders = {holder}, .file_waiters = {waiter}};
  }
  static lock::Parties held(std::uint64_t holder, std::uint64_t waiter) {
    return {.holders = {{LeaseNumber{holder}, Mode::exclusive, 9s}},
            .waiters = {{LeaseNumber{waiter}, Mode::shared, 2s}}};
  }
  void waits_for_flock(std::size_t lease, Process process, lock::LockName file) {
    figures(lease).waiting.push_back({.operation = Operation::lock,
                                      .process = std::move(process),
                                      .waited = 6s,
                                      .lock = file,
                                      .wants_file_lock = true});
  }
  WaitChain chain_of(const lock::Parties& of_first, const lock::Parties& of_second = {}) const {
    return {{describe_lock(first, "/first", of_first, view_),
             describe_lock(second, "/second", of_second, view_)}};
  }

  ClusterView view_;
};

TEST_F(WaitChainTest, ASilentDelegateIsInTheWayAndItsLastReportNamesTheOwners) {
  figures(1).file_lock_owners = {{7, true, 100, {100, 1000, "flock"}, 8s}};
  view_.clients[0].state = "silent";
  const WaitChain chain =
      chain_of({.file_waiters = {flock(2, first, 200)}, .delegate = LeaseNumber{1}});
  EXPECT_EQ(holders_text(chain, true), "a file lock, held by a:/mnt (lease 1, silent)");
  EXPECT_EQ(chain.locks[0].holders.at(1).process->pid, 100u);
}

TEST_F(WaitChainTest, TheMountsAddUsersAndTimesToWhatTheServerKnows) {
  figures(1).file_lock_owners = {{7, true, 100, {100, 1000, "flock"}, 8s}};
  view_.clients[0].figures_age = 1s;
  waits_for_flock(2, {200, 1001, "cat"}, first);
  const WaitChain chain = chain_of(flocked(flock(1, first, 100), flock(2, first, 200)));
  EXPECT_EQ(holders_text(chain, true),
            "a file lock, held by process 100 (flock) of user 1000 on a:/mnt (lease 1)");
  EXPECT_TRUE(chain.locks[0].holders.at(0).duration == 9s);
  EXPECT_EQ(to_string(chain.locks[0].waiters.at(0), "ada"),
            "process 200 (cat) of ada on b:/mnt (lease 2)");
}

TEST_F(WaitChainTest, AHolderCannotMakeItsDescriptionLong) {
  figures(1).last_use = LastUse{7, Operation::read, {100, 0, std::string(59'000, 'x')}};
  EXPECT_LT(holders_text(chain_of(held(1, 2)), false).size(), 200u);
}

TEST_F(WaitChainTest, AHolderWithoutFiguresIsStillNamed) {
  view_.clients[0].figures.reset();
  view_.clients[0].state = "silent";
  EXPECT_EQ(holders_text(chain_of(held(1, 2)), false),
            "the lock of /first, held by a:/mnt (lease 1, silent)");
}

TEST_F(WaitChainTest, TheChainGoesOnThroughAChildOfTheHolder) {
  waits_for_flock(1, {101, 0, "flock", {100}}, second);
  const WaitChain chain = chain_of(flocked(flock(1, first, 100), flock(2, first, 200)),
                                   flocked(flock(3, second, 300), flock(1, second, 101)));
  ASSERT_EQ(in_the_way(chain).size(), 1u);
  EXPECT_EQ(in_the_way(chain)[0]->mount, "c:/mnt");
}

TEST_F(WaitChainTest, AMountThatHangsEndsTheChainWhateverItLastWaitedFor) {
  figures(1).lock_waits = {{second, "/second", 3s}};
  const WaitChain before = chain_of(held(1, 2), held(3, 1));
  EXPECT_EQ(in_the_way(before).at(0)->mount, "c:/mnt");
  view_.clients[0].state = "silent";
  const WaitChain after = chain_of(held(1, 2), held(3, 1));
  EXPECT_EQ(in_the_way(after).at(0)->mount, "a:/mnt");
}

TEST_F(WaitChainTest, HoldersThatWaitForEachOtherAreADeadlock) {
  waits_for_flock(1, {100}, second);
  waits_for_flock(2, {200}, first);
  const WaitChain chain = chain_of(flocked(flock(1, first, 100), flock(2, first, 200)),
                                   flocked(flock(2, second, 200), flock(1, second, 100)));
  EXPECT_TRUE(in_the_way(chain).empty());
  EXPECT_TRUE(holders_text(chain, true).ends_with("this is a deadlock"));
}

TEST_F(WaitChainTest, AFcntlLockBlocksOnlyThoseWhoseRangeItOverlaps) {
  const auto range = [](std::uint64_t lease, std::uint64_t start, std::uint64_t end) {
    return lock::Parties::Owner{LeaseNumber{lease},
                                {.inode = 7, .start = start, .end = end, .mode = Mode::exclusive}};
  };
  const WaitChain chain = chain_of(
      {.file_holders = {range(1, 0, 9), range(3, 10, ~0ull)}, .file_waiters = {range(2, 50, 50)}});
  ASSERT_EQ(in_the_way(chain).size(), 1u);
  EXPECT_EQ(in_the_way(chain)[0]->range, "10-end");
}

}  // namespace
}  // namespace plumeria::stats::wait_chain_test
