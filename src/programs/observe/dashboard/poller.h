// Keeps an Overview up to date. The coordinator and the disk are each asked by a task of their own,
// so that state() waits for neither.
//
// Ownership  Borrows the world and the disk. It is destroyed when the executor runs no more.
// Threads    The executor's.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <utility>

#include "programs/observe/dashboard/overview.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/world.h"
#include "schema/stats/cluster_view.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::observe {

class Poller {
 public:
  using FetchView = std::function<Task<Result<stats::ClusterView>>()>;

  Poller(World world, disk::VirtualDisk& disk, FetchView fetch_view)
      : world_(world), disk_(disk), fetch_view_(std::move(fetch_view)) {}

  // Fails if the store does not answer now, because its name may be wrong. Later outages are shown.
  // `is_disk_apart`: the disk is not reached through the coordinator, and may be away by itself.
  Task<Status> start(bool is_disk_apart);
  // `handler` is called, perhaps repeatedly, if the pool has another store of this name now, or
  // none.
  void on_store_gone(std::function<void(const Error&)> handler) {
    on_store_gone_ = std::move(handler);
  }

  // See Overview::to_json_text(). Requires: start() has succeeded.
  std::string state(bool with_names) const {
    return (with_names ? *overview_ : overview_->without_names())
        .to_json_text(world_.clock.now(), world_.clock.wall());
  }

 private:
  Task<void> watch_coordinator();
  Task<void> watch_pool();
  Task<void> ask_disk();
  Task<void> watch_disk();
  Task<void> watch_allocated();

  const World world_;
  disk::VirtualDisk& disk_;
  const FetchView fetch_view_;
  std::function<void(const Error&)> on_store_gone_;
  std::optional<Overview> overview_;
  Duration listing_took_{};
  TaskScope tasks_;
};

}  // namespace plumeria::observe
