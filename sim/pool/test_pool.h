// What the tests of the disk on a pool share: a simulated pool with a store, and processes that
// have it open.
#pragma once

#include <absl/strings/str_cat.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <memory>
#include <optional>
#include <string>

#include "runtime/base/number.h"
#include "runtime/base/testing/fault.h"
#include "sim/world/objects.h"
#include "virtual_disk/disk/object/object_disk.h"
#include "virtual_disk/disk/object/object_id.h"

namespace plumeria::sim {

using disk::Address;
using disk::LeaseNumber;
using disk::ObjectDisk;
using disk::Segment;
using disk::SnapshotId;
using disk::object::object_size;

constexpr Segment inodes{2};
constexpr Segment file{(1ull << 63) | 5};
constexpr std::uint64_t to_the_end = ~std::uint64_t{0};

inline std::optional<Errc> error_of(const auto& result) {
  if (result) return std::nullopt;
  return result.error().code;
}

// Plants a fault until it is destroyed.
struct Planted {
  explicit Planted(Fault fault) { plant(fault); }
  ~Planted() { plant(Fault::none); }
};

// One process with the store open, and a lease of its own. Its calls run the simulation.
struct Process {
  Node& node;
  LeaseNumber lease{};
  std::unique_ptr<ObjectDisk> disk;
  TaskScope background;

  template <class T>
  T run(Task<T> task) {
    return node.simulation().run(node, std::move(task));
  }
  // Starts `task` without running the simulation.
  void start(Task<void> task) {
    node.deliver(node.life(),
                 [this, held = std::move(task)]() mutable { background.spawn(std::move(held)); });
  }
  template <class T>
  void start(Task<T> task, std::optional<T>& result) {
    start(keep(std::move(task), &result));
  }

  // The tests write and read numbers of eight bytes.
  Task<Status> writing(Address to, std::uint64_t number,
                       disk::Durability durability = disk::Durability::retain) {
    Writer writer;
    writer.put(number);
    return disk->write(to, SharedBytes(writer.take()), lease, durability);
  }
  Status write(Address to, std::uint64_t number) { return run(writing(to, number)); }
  std::uint64_t read(Address from, SnapshotId id = SnapshotId::none) {
    const Result<Bytes> bytes =
        run(id == SnapshotId::none ? disk->read(from, 8) : disk->read_snapshot(id, from, 8));
    if (!bytes) node.simulation().fail(bytes.error().message());
    return load<std::uint64_t>(bytes->data());
  }
  Status discard(Address from, std::uint64_t length = to_the_end) {
    return run(disk->discard(from, length, lease));
  }
  std::vector<Segment> segments() { return run(disk->list_segments(Segment{0}, 10'000)).value(); }
  Task<Result<SnapshotId>> making_snapshot(std::string name) {
    return disk->create_snapshot(std::move(name), WallTime{1}, lease);
  }
  // As a mount does, it prepares again if an earlier preparation has become void.
  SnapshotId make_snapshot(std::string name) {
    const Result<SnapshotId> made = run(making_snapshot(name));
    if (made || made.error().code != Errc::again) return made.value();
    EXPECT_TRUE(run(disk->prepare_snapshot()));
    return make_snapshot(name);
  }
  std::vector<disk::Snapshot> snapshots() { return run(disk->list_snapshots()).value(); }

 private:
  template <class T>
  static Task<void> keep(Task<T> task, std::optional<T>* result) {
    result->emplace(co_await task);
  }
};

class PoolWithStore {
 public:
  explicit PoolWithStore(std::uint64_t seed = 1, PoolOptions options = {})
      : simulation(seed), pool(simulation, options) {
    CHECK(create());
  }

  // Opens the store on a new node, and admits a new lease.
  Process& add_process() {
    const std::uint64_t number = processes_.size() + 1;
    Node& node = simulation.add_node(absl::StrCat("process", number));
    Process& process = *processes_.emplace_back(new Process{node, LeaseNumber{number}});
    process.disk = process.run(ObjectDisk::open(node.world(), pool.open(node), "S")).value();
    CHECK(process.run(process.disk->admit(process.lease)));
    return process;
  }

  // Each of these four runs on the node `admin`.
  Result<std::unique_ptr<ObjectDisk>> create(std::string_view space = SimPool::default_namespace) {
    return simulation.run(admin,
                          ObjectDisk::create(admin.world(), pool.open_for_mkfs(admin, space), "S"));
  }
  Result<std::unique_ptr<ObjectDisk>> open(std::string_view space = SimPool::default_namespace) {
    return simulation.run(admin, ObjectDisk::open(admin.world(), pool.open(admin, space), "S"));
  }
  Status finish_removal(std::string_view space = SimPool::default_namespace) {
    const auto store = pool.open(admin, space);
    return simulation.run(admin, ObjectDisk::finish_removal(admin.world(), *store, "S"));
  }
  Status destroy(std::string_view space = SimPool::default_namespace) {
    if (const auto disk = open(space)) {
      TRY_STATUS(simulation.run(admin, (*disk)->begin_removal(LeaseNumber::none)));
    }
    return finish_removal(space);
  }

  // Runs `task`, and crashes the node once it has sent `requests` + 1 requests. Returns false if
  // the task ended before that.
  template <class T>
  bool crash_during(Node& node, std::uint64_t requests, Task<T> task) {
    pool.after_requests(node, requests, [&node] { node.crash(); });
    (void)simulation.try_run(node, std::move(task));
    return !pool.call_plan_off();
  }

  // The number of requests that `action` causes.
  std::uint64_t requests_of(const std::function<void()>& action) {
    const std::uint64_t before = pool.counts().requests();
    action();
    return pool.counts().requests() - before;
  }

  Simulation simulation;
  SimPool pool;
  Node& admin = simulation.add_node("admin");

 private:
  std::vector<std::unique_ptr<Process>> processes_;
};

}  // namespace plumeria::sim
