// What the tests of send, receive and rollback share: an original store with two snapshots, and a
// store that receives them.
#pragma once

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>

#include "sim/backup/lone_store.h"
#include "sim/scenarios/test_write_file.h"
#include "sim/workloads/tree_run.h"

namespace plumeria::sim::backup_test {

using testing::AnyOf;
using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;

inline Bytes filled(std::size_t size, int value) {
  return Bytes(size, static_cast<std::byte>(value));
}

// Empty after a success.
template <class T>
std::string complaint(const Result<T>& result) {
  return result ? "" : result.error().message();
}

inline const char* name_of(StoreKind kind) { return kind == StoreKind::pool ? "Pool" : "Disk"; }

// Two mounts are running, and both have changes in their logs at each snapshot. One of them also
// has a deleted file open.
class Original {
 public:
  explicit Original(ClusterOptions options) : cluster(std::move(options)) {
    cluster.start();
    must(cluster.run(0, write_monday(&cluster.kernel(0))));
    must(cluster.run(1, leave_orphan(&cluster.kernel(1))));
    monday = snapshot("monday");
    must(cluster.run(1, write_tuesday(&cluster.kernel(1))));
    tuesday = snapshot("tuesday");
  }
  explicit Original(StoreKind kind) : Original(ClusterOptions{.store = kind}) {}

  // Returns the tree that the snapshot has.
  std::string snapshot(const std::string& name) {
    must(cluster.run(0, cluster.mount(0).create_snapshot(name)));
    return cluster.run(0, describe_tree(&cluster.kernel(0), ""));
  }
  Result<Bytes> try_send(std::string name, std::string since = "") {
    return stream_from(cluster.inspector(), cluster.inspection(), name, since);
  }
  Bytes send(std::string name, std::string since = "") { return try_send(name, since).value(); }

  Cluster cluster;
  std::string monday, tuesday;  // the trees

 private:
  template <class T>
  void must(const Result<T>& result) {
    if (!result) cluster.simulation().fail(result.error().message());
  }
  static Task<Status> write_monday(Kernel* kernel) {
    CO_TRY_STATUS(co_await kernel->mkdir("a", 0755));
    CO_TRY_STATUS(co_await write_file(kernel, "a/inline", filled(100, 1)));
    CO_TRY_STATUS(co_await write_file(kernel, "a/small", filled(30'000, 2)));
    CO_TRY_STATUS(co_await write_file(kernel, "doomed", filled(100'000, 3)));
    CO_TRY_STATUS(co_await write_file(kernel, "shrinks", filled(150'000, 4)));
    co_return co_await write_file(kernel, "large", filled(300'000, 5));
  }
  static Task<Status> leave_orphan(Kernel* kernel) {
    CO_TRY_STATUS(co_await write_file(kernel, "orphan", filled(80'000, 6)));
    const OpenFlags flags;
    CO_TRY_STATUS(co_await kernel->open("orphan", flags, 0));
    co_return co_await kernel->unlink("orphan");
  }
  static Task<Status> write_tuesday(Kernel* kernel) {
    CO_TRY_STATUS(co_await kernel->unlink("doomed"));
    CO_TRY_STATUS(co_await kernel->truncate("shrinks", 70'000));
    CO_TRY_STATUS(co_await write_file(kernel, "large", filled(5000, 7), 100'000));
    CO_TRY_STATUS(co_await write_file(kernel, "large", filled(8192, 0), 204'800));
    CO_TRY_STATUS(co_await write_file(kernel, "a/small", filled(10, 8), 5000));
    CO_TRY_STATUS(co_await write_file(kernel, "sparse", filled(70'000, 9), 500'000));
    co_return co_await kernel->rename("a", "b", 0);
  }
};

class TestStore : public LoneStore {
 public:
  using LoneStore::LoneStore;

  std::string tree(const std::string& snapshot = "") {
    const Result<std::uint64_t> whole = check_whole();
    if (whole || !snapshot.empty()) return LoneStore::tree(snapshot);
    EXPECT_THAT(complaint(use(idle)), AnyOf(whole.error().message(), HasSubstr("superblock")));
    return whole.error().message();
  }
  // Rolls back as a half-restored store advises, while the disk is full.
  Status repair_without_room(const std::string& advised) {
    const Status removed = run(mount::remove_snapshot(*disk_, advised, LeaseNumber::none));
    EXPECT_THAT(complaint(removed), HasSubstr("is still needed"));
    leave_room(0);
    const Status repaired = roll_back(advised);
    leave_room(1u << 30);
    return repaired;
  }
};

}  // namespace plumeria::sim::backup_test
