#include "node/snapdir/in_process_snapshots.h"

#include <absl/strings/str_cat.h>

#include <optional>
#include <utility>

#include "node/mount/mount.h"
#include "node/serve/snapshot_server.h"
#include "runtime/base/coro/async.h"
#include "runtime/base/coro/scoped_executor.h"
#include "runtime/base/number.h"
#include "schema/lock/server_end.h"

namespace plumeria::snapdir {
namespace {

// Nobody else can want the locks of a snapshot, so its lease need not end when the daemon stalls.
constexpr Duration snapshot_lease_duration = 1h;
constexpr Duration reads_poll_interval = 10ms;

class InProcessSnapshot final : public OpenSnapshot {
 public:
  InProcessSnapshot(World world, disk::VirtualDisk& disk, disk::SnapshotId id)
      : outer_(world), executor_(world.executor), server_(world_, disk, id) {}
  ~InProcessSnapshot() override { executor_.stop(); }

  Task<Status> start(mount::MountOptions options) {
    CO_TRY_STATUS(co_await server_.start(snapshot_lease_duration));
    mount_.emplace(world_, server_.disk(), server_.transport(), server_.lock_server(), kernel_,
                   std::move(options));
    co_return co_await mount_->start();
  }

  fs::Operations& operations() override { return mount_->operations(); }

  // A task that waits for the store is resumed by the outer executor, so it has to be waited for.
  Task<void> close() override {
    co_await yield_to(outer_.executor);  // The caller may be running in a callback of executor_.
    executor_.stop();
    while (server_.disk().is_reading()) co_await sleep_for(outer_, reads_poll_interval);
  }

 private:
  const World outer_;
  ScopedExecutor executor_;
  const World world_{outer_.clock, outer_.random, executor_};
  mount::NothingToInvalidate kernel_;  // What the kernel has of a snapshot never becomes stale.
  serve::SnapshotServer server_;
  std::optional<mount::Mount> mount_;
};

}  // namespace

// Any register will do, whether it exists or not.
Task<Result<bool>> InProcessSnapshots::exists(disk::SnapshotId id) {
  std::string name(lock::server_end_register);
  const Result<disk::Register> found = co_await disk_.read_snapshot_register(id, std::move(name));
  if (!found && found.error().code != Errc::stale) co_return fail(found.error());
  co_return found.has_value();
}

Task<Result<std::unique_ptr<OpenSnapshot>>> InProcessSnapshots::open(disk::SnapshotId id) {
  mount::MountOptions options;
  options.label = absl::StrCat(options_.label, ", snapshot ", raw(id));
  options.cache_size = options_.cache_size;
  options.is_read_only = true;  // Otherwise it would free the snapshot's orphans, in memory.
  auto snapshot = std::make_unique<InProcessSnapshot>(world_, disk_, id);
  const Status started = co_await snapshot->start(std::move(options));
  if (started) co_return std::unique_ptr<OpenSnapshot>(std::move(snapshot));
  co_await snapshot->close();
  co_return fail(started.error());
}

}  // namespace plumeria::snapdir
