// One mount takes the handles, file locks and losses of another over (mount/mount.h). A model of
// the kernel cannot change its mount, so the calls go straight to the operations.
#include <fcntl.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "schema/lock/messages.h"
#include "sim/cluster/backends/pool_backend.h"
#include "sim/cluster/cluster.h"
#include "sim/scenarios/crashes/test_losses.h"

namespace plumeria::sim::take_over_test {
namespace {

using lock::FileLock;
using lock::Mode;

constexpr std::size_t rival = 2;
constexpr Duration adoption = 12s;  // in which orphan lists are adopted, and their entries freed
constexpr FileLock guard{.inode = 7, .is_flock = true, .owner = 1, .mode = Mode::exclusive};

constexpr FileLock with_mode(FileLock lock, Mode mode) {
  lock.mode = mode;
  return lock;
}

template <class T>
std::optional<Errc> error_of(const Result<T>& result) {
  return result ? std::nullopt : std::optional(result.error().code);
}

Task<void> note_result(Task<Status> call, std::optional<Status>* result) {
  *result = co_await call;
}

class TakeOverTest : public testing::TestWithParam<StoreKind> {
 protected:
  void SetUp() override { cluster_.start(); }
  void TearDown() override {
    for (std::size_t mount = 0; mount < cluster_.mounts(); ++mount) {
      EXPECT_TRUE(!cluster_.is_up(mount) || cluster_.stop_mount(mount));
    }
    EXPECT_THAT(cluster_.check(), testing::IsEmpty());
  }

  static bool is_pool() { return GetParam() == StoreKind::pool; }
  fs::Operations& files(std::size_t mount) { return cluster_.mount(mount).operations(); }
  mount::MountStatus status(std::size_t mount) { return cluster_.mount(mount).status(); }
  void wait(Duration time) { cluster_.simulation().run_for(time); }

  // The steps of a take-over. After the last one, the successor is the one that serves.
  mount::Inheritance bequeath() {
    mount::Mount& old = cluster_.mount(serving_);
    CHECK(cluster_.run(serving_, old.make_durable()));
    return cluster_.run(serving_, old.bequeath(cluster_.lease_of(next_))).value();
  }
  Status inherit(mount::Inheritance inheritance) {
    return cluster_.run(next_, cluster_.mount(next_).inherit(std::move(inheritance)));
  }
  void hand_over() {
    cluster_.run(serving_, cluster_.mount(serving_).hand_over());
    cluster_.run(next_, cluster_.mount(next_).protect_inherited());
    std::swap(serving_, next_);
  }
  void take_over() {
    ASSERT_TRUE(inherit(bequeath()));
    hand_over();
    ASSERT_TRUE(cluster_.stop_mount(next_));
  }
  void resume() { cluster_.mount(serving_).resume(cluster_.lease_of(next_)); }

  Status set(std::size_t mount, FileLock lock) {
    return cluster_.run(mount, files(mount).set_file_lock(lock, /*wait=*/false, ++requests_));
  }
  void let_rival_wait() {
    Task<Status> waiting = files(rival).set_file_lock(guard, /*wait=*/true, ++requests_);
    cluster_.spawn(rival, note_result(std::move(waiting), &of_rival_));
  }
  void expect_rival_gets_it_only_now() {
    wait(1s);
    EXPECT_FALSE(of_rival_);
    EXPECT_TRUE(cluster_.run(
        serving_, files(serving_).drop_file_locks(InodeNumber{guard.inode}, true, guard.owner)));
    wait(1s);
    EXPECT_TRUE(of_rival_ && *of_rival_);
  }

  fs::Opened create(const char* name, std::size_t size) {
    auto made =
        cluster_.run(serving_, files(serving_).create(fs::root_inode, name, 0644, O_RDWR, {}));
    made.value().entry.pins.clear();
    append(serving_, made->entry.value.inode, size);
    return {made->handle, made->entry.value.inode};
  }
  void append(std::size_t mount, InodeNumber inode, std::size_t size, bool durable = false) {
    SharedBytes data(Bytes(size, std::byte{7}));
    CHECK(cluster_.run(mount, files(mount).write(inode, 0, std::move(data), /*append=*/true,
                                                 nullptr, durable, fs::Access::normal)));
  }
  Result<Bytes> read(InodeNumber inode) {
    return cluster_.run(serving_, files(serving_).read_direct(inode, 0, fs::io_size_max));
  }
  bool has_bytes(InodeNumber inode, std::size_t size) {
    return read(inode) == Bytes(size, std::byte{7});
  }
  Status fsync(InodeNumber inode) {
    return cluster_.run(serving_, files(serving_).fsync(inode, false));
  }
  void close(fs::Opened file) {
    CHECK(cluster_.run(serving_, files(serving_).release(file.handle)));
  }

  void lose_lease(std::size_t mount) {
    ASSERT_TRUE(cluster_.run(mount, files(mount).getattr(fs::root_inode)));
    cluster_.pause_mount(mount);
    losing::want_root(cluster_, rival);
    cluster_.resume_mount(mount);
    wait(5s);
    ASSERT_EQ(status(mount).rejoins, 1u);
  }
  void replace_coordinator() {
    const std::vector<Node*> candidates = is_pool() ? cluster_.pool_backend().candidate_nodes()
                                                    : std::vector{&cluster_.server_node()};
    for (Node* node : candidates) {
      if (node->alive()) node->crash();
    }
    cluster_.backend().restart_what_is_down();
  }

  std::optional<Status> of_rival_, inherited_;
  Cluster cluster_{{.store = GetParam(), .mounts = 3, .lock_servers = is_pool(), .lease = 10s}};
  std::size_t serving_ = 0, next_ = 1;
  std::uint64_t requests_ = 0;
};

TEST_P(TakeOverTest, TheOwnerOfALockDoesNotMeetItsOriginal) {
  ASSERT_TRUE(set(serving_, with_mode(guard, Mode::shared)));
  let_rival_wait();
  ASSERT_TRUE(inherit(bequeath()));
  hand_over();
  EXPECT_TRUE(set(serving_, guard));
  expect_rival_gets_it_only_now();
}

// The files are of different ages when the daemon dies, so only some of them are durable.
TEST_P(TakeOverTest, AfterADeathEachFileIsWholeOrFails) {
  std::vector<fs::Opened> opened;
  for (int i = 0; i < 12; ++i) {
    opened.push_back(create(std::to_string(i).c_str(), 100));
    ASSERT_TRUE(i >= 2 || fsync(opened.back().inode));
    if (i < 10) wait(200ms);
  }
  const mount::Risks risks = cluster_.mount(serving_).risks().value();
  const std::vector<fs::Handle> handles = cluster_.mount(serving_).handles();
  cluster_.crash_mount(serving_);
  ASSERT_TRUE(inherit({.is_read_only = true, .handles = handles}));
  std::swap(serving_, next_);
  const auto suffer = [](mount::Mount* mount, mount::Risks lost) -> Task<Status> {
    co_return mount->suffer(lost, LeaseNumber::none);
  };
  mount::Risks elsewhere = risks, restored = risks;
  ++elsewhere.uuid[1];
  ++restored.restore_version;
  for (const mount::Risks& other : {elsewhere, restored}) {
    EXPECT_EQ(error_of(cluster_.run(serving_, suffer(&cluster_.mount(serving_), other))),
              Errc::mismatch);
  }
  ASSERT_TRUE(cluster_.run(serving_, suffer(&cluster_.mount(serving_), risks)));
  EXPECT_TRUE(has_bytes(opened.front().inode, 100));
  EXPECT_EQ(error_of(read(opened.back().inode)), Errc::io);
  for (const fs::Opened& file : opened) {
    EXPECT_TRUE(error_of(read(file.inode)) == Errc::io || has_bytes(file.inode, 100));
    close(file);
  }
  EXPECT_EQ(error_of(cluster_.run(serving_, files(serving_).sync_everything())), Errc::io);
}

TEST_P(TakeOverTest, DelegatedLocksPassInSeveralPages) {
  const auto byte = [](std::uint64_t at) {
    return FileLock{.inode = 8, .owner = at % 600, .start = at, .end = at, .mode = Mode::exclusive};
  };
  const std::uint64_t last = 2 * lock::report_file_locks_max;
  const std::uint64_t sent = status(serving_).clerk.messages_sent;
  for (std::uint64_t at = 0; at <= last; at += 2) ASSERT_TRUE(set(serving_, byte(at)));
  ASSERT_LT(status(serving_).clerk.messages_sent, sent + 50) << "the file is delegated";
  ASSERT_TRUE(inherit(bequeath()));
  hand_over();
  for (std::uint64_t at = 0; at <= last; at += 2) {
    ASSERT_EQ(error_of(set(rival, byte(at))), Errc::again);
  }
  EXPECT_TRUE(set(rival, byte(1)));
  EXPECT_TRUE(set(serving_, byte(598)));
}

TEST_P(TakeOverTest, ALockIsNeverFreeWheneverTheCoordinatorDies) {
  ASSERT_TRUE(set(serving_, guard));
  let_rival_wait();
  for (Duration delay{}; delay < 500us; delay += 50us) {
    inherited_.reset();
    cluster_.spawn(next_, note_result(cluster_.mount(next_).inherit(bequeath()), &inherited_));
    wait(delay);
    replace_coordinator();
    ASSERT_TRUE(cluster_.simulation().run_until([this] { return inherited_.has_value(); }, 60s));
    ASSERT_TRUE(*inherited_);
    hand_over();
    EXPECT_TRUE(set(serving_, guard));
    ASSERT_TRUE(cluster_.stop_mount(next_));
    cluster_.start();
  }
  expect_rival_gets_it_only_now();
}

TEST_P(TakeOverTest, TheCopiesOfAStoppedSuccessorRefuseNobody) {
  ASSERT_TRUE(set(serving_, with_mode(guard, Mode::shared)));
  let_rival_wait();
  ASSERT_TRUE(inherit(bequeath()));
  cluster_.pause_mount(next_);
  const Duration began = cluster_.simulation().now();
  resume();
  EXPECT_TRUE(set(serving_, guard));
  EXPECT_LT(cluster_.simulation().now() - began, cluster_.options().lease / 2);
  expect_rival_gets_it_only_now();
  cluster_.crash_mount(next_);
}

TEST_P(TakeOverTest, ASuccessorThatWasGivenUpCopiesNothingUnderItsNextLease) {
  ASSERT_TRUE(set(serving_, guard));
  const mount::Inheritance inheritance = bequeath();
  resume();
  wait(cluster_.options().lease);
  ASSERT_EQ(status(next_).rejoins, 1u);
  EXPECT_EQ(error_of(inherit(inheritance)), Errc::lost);
  EXPECT_TRUE(set(serving_, guard));
}

TEST_P(TakeOverTest, LocksThatHaveEndedWithTheirLeaseAreNotCopied) {
  ASSERT_TRUE(set(serving_, guard));
  const mount::Inheritance inheritance = bequeath();
  EXPECT_TRUE(cluster_.mount(serving_).may_hand_over(inheritance));
  lose_lease(serving_);
  EXPECT_FALSE(cluster_.mount(serving_).may_hand_over(inheritance));
  EXPECT_EQ(error_of(inherit(inheritance)), Errc::again);
}

TEST_P(TakeOverTest, FilesWithoutNamesLastUntilTheyAreClosed) {
  const fs::Opened nameless = create("", 100'000), removed = create("removed", 100'000);
  const fs::Opened removed_later = create("later", 100'000);
  ASSERT_TRUE(cluster_.run(serving_, files(serving_).unlink(fs::root_inode, "removed", {})));
  take_over();
  cluster_.start();  // in the slot that has the orphans
  take_over();
  ASSERT_TRUE(cluster_.run(rival, files(rival).unlink(fs::root_inode, "later", {})));
  wait(adoption);
  ASSERT_TRUE(cluster_.run(
      serving_, files(serving_).link(nameless.inode, fs::root_inode, "new", fs::Caller())));
  for (const fs::Opened file : {nameless, removed, removed_later}) {
    EXPECT_TRUE(has_bytes(file.inode, 100'000));
    close(file);
  }
  wait(adoption);
  EXPECT_TRUE(has_bytes(nameless.inode, 100'000));
  EXPECT_EQ(error_of(read(removed.inode)), Errc::stale);
  EXPECT_EQ(error_of(read(removed_later.inode)), Errc::stale);
}

TEST_P(TakeOverTest, ThePredecessorDoesNotFreeWhatOnlyItsKernelHeld) {
  const fs::Opened file = create("file", 100);
  close(file);
  Kernel& kernel = cluster_.kernel(serving_);
  const Kernel::Used path = cluster_.run(serving_, kernel.open_path("file")).value();
  ASSERT_TRUE(cluster_.run(serving_, kernel.unlink("file")));
  take_over();
  EXPECT_TRUE(has_bytes(file.inode, 100));
}

TEST_P(TakeOverTest, DeltasAndLoggedDataSurviveThePredecessor) {
  const fs::Opened logged = create("logged", 10'000), shared = create("shared", 10'000);
  ASSERT_TRUE(cluster_.run(serving_, cluster_.mount(serving_).make_durable()));
  for (const std::size_t mount : {rival, serving_, rival}) append(mount, shared.inode, 100);
  append(serving_, logged.inode, 100, /*durable=*/true);
  ASSERT_GT(status(serving_).clerk.deltas_kept, 0u);
  ASSERT_TRUE(inherit(bequeath()));
  hand_over();
  cluster_.crash_mount(next_);
  cluster_.crash_mount(rival);
  EXPECT_TRUE(has_bytes(logged.inode, 10'100));
  EXPECT_TRUE(has_bytes(shared.inode, 10'300));
  wait(2 * cluster_.options().lease);
}

TEST_P(TakeOverTest, EachLossIsStillReportedOnce) {
  const fs::Opened open = create("open", 100), closed = create("closed", 100);
  ASSERT_TRUE(cluster_.run(serving_, cluster_.mount(serving_).make_durable()));
  for (const fs::Opened file : {open, closed}) append(serving_, file.inode, 100);
  close(closed);
  lose_lease(serving_);
  ASSERT_TRUE(cluster_.run(serving_, files(serving_).open(closed.inode, O_RDWR)));
  take_over();
  EXPECT_EQ(error_of(cluster_.run(serving_, files(serving_).sync_everything())), Errc::io);
  cluster_.start();
  take_over();
  EXPECT_TRUE(cluster_.run(serving_, files(serving_).sync_everything()));
  EXPECT_EQ(status(serving_).lost_paths.size(), 2u);
  EXPECT_EQ(error_of(read(open.inode)), Errc::io);
  EXPECT_TRUE(has_bytes(closed.inode, 100));
  EXPECT_EQ(error_of(fsync(closed.inode)), Errc::io);
  EXPECT_TRUE(fsync(closed.inode));
}

INSTANTIATE_TEST_SUITE_P(Stores, TakeOverTest, testing::Values(StoreKind::disk, StoreKind::pool));

}  // namespace
}  // namespace plumeria::sim::take_over_test
