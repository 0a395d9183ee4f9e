// For unit tests: a store whose snapshots have no files, and that counts what is asked of it.
#pragma once

#include <algorithm>
#include <cstdlib>
#include <optional>
#include <set>

#include "node/snapdir/snapshot_store.h"
#include "runtime/base/coro/async.h"
#include "runtime/base/testing/test_executor.h"

namespace plumeria::snapdir {

class FakeSnapshotStore : public SnapshotStore {
 public:
  static constexpr Duration time_to_open = 1ms;

  disk::SnapshotId create(std::string name) {
    snapshots.push_back({disk::SnapshotId{++last_id}, std::move(name)});
    return snapshots.back().id;
  }
  void remove(disk::SnapshotId id) {
    std::erase_if(snapshots, [id](const disk::Snapshot& one) { return one.id == id; });
  }

  Task<Result<std::vector<disk::Snapshot>>> list() override {
    ++lists;
    co_return snapshots;
  }
  Task<Result<bool>> exists(disk::SnapshotId id) override { co_return has(id); }
  Task<Result<std::unique_ptr<OpenSnapshot>>> open(disk::SnapshotId id) override {
    ++opens;
    co_await sleep_until(executor, executor.now() + time_to_open);
    if (is_broken || !has(id)) co_return fail(Errc::io);
    are_open.insert(id);
    co_return std::unique_ptr<OpenSnapshot>(std::make_unique<Open>(*this, id));
  }

  // Runs a task that waits for nothing but one open().
  template <class T>
  T finish(Task<T> task) {
    std::optional<T> result;
    TaskScope scope;
    scope.spawn(store_in(std::move(task), &result));
    executor.advance(time_to_open);
    return std::move(result).value();
  }

  ManualExecutor executor;
  std::vector<disk::Snapshot> snapshots;
  std::multiset<disk::SnapshotId> are_open;
  std::uint64_t last_id = 0;
  int lists = 0, opens = 0;
  bool is_broken = false;

 private:
  class Open final : public OpenSnapshot {
   public:
    Open(FakeSnapshotStore& store, disk::SnapshotId id) : store_(store), id_(id) {}
    fs::Operations& operations() override { std::abort(); }
    Task<void> close() override {
      store_.are_open.extract(id_);
      co_return;
    }

   private:
    FakeSnapshotStore& store_;
    const disk::SnapshotId id_;
  };

  template <class T>
  static Task<void> store_in(Task<T> task, std::optional<T>* result) {
    result->emplace(co_await task);
  }
  bool has(disk::SnapshotId id) const {
    return std::ranges::count(snapshots, id, &disk::Snapshot::id) > 0;
  }
};

}  // namespace plumeria::snapdir
