#include "node/mount/snapshot.h"

#include <absl/strings/str_cat.h>

#include <utility>
#include <vector>

#include "file_system/fs/locks.h"
#include "runtime/base/coro/alarm.h"
#include "runtime/base/coro/async.h"
#include "runtime/base/number.h"
#include "runtime/base/testing/rare.h"
#include "virtual_disk/disk/restore_mark.h"

namespace plumeria::mount {

using lock::Mode;

namespace {

// During a freeze, the writers of all mounts wait until the slowest mount has stopped. So if the
// freeze lock is not granted within a timeout, the attempt is given up, and repeated after a pause
// of `pause_per_timeout` times that timeout. The timeout grows with each attempt, so that a slow
// store gets its snapshot too.
constexpr Duration freeze_timeout_first = 1s, freeze_timeout_max = 10min;
constexpr int pause_per_timeout = 4;

// Takes the freeze lock exclusively, or fails with Errc::interrupted after `timeout`.
Task<Result<clerk::Pin>> freeze_within(World world, clerk::Clerk& clerk, Duration timeout) {
  // The number by which the request is cancelled. A constant will do: the preparation lock admits
  // one maker at a time, and no other caller uses this number.
  constexpr std::uint64_t request = ~std::uint64_t{0};
  Alarm give_up(world.executor, [&clerk] { clerk.cancel(request); });
  give_up.set(world.clock.now() + timeout);
  Result<clerk::Pin> pin = co_await clerk.acquire_until_cancelled(fs::freeze_lock, Mode::exclusive,
                                                                  /*is_try=*/false, request);
  co_return std::move(pin);
}

// Awaits a call that waits for every writer of a pool, even for a silent one that holds no lock.
template <class R>
Task<R> with_all_writers(World world, clerk::Clerk& clerk, disk::VirtualDisk& disk, Task<R> call) {
  constexpr Duration interval = 250ms;
  std::optional<Alarm> again;
  again.emplace(world.executor, [&] {
    clerk.end_silent_leases();
    again->set(world.clock.now() + interval);
  });
  if (disk.traits().is_write_through) again->set(world.clock.now() + interval);
  R result = co_await call;
  co_return result;
}

// Makes one attempt. Errc::interrupted means that the mounts did not stop within `timeout`, and
// that no snapshot was made. Errc::again means that the disk has to be prepared again.
Task<Result<SnapshotMade>> try_snapshot(World world, clerk::Clerk& clerk, disk::VirtualDisk& disk,
                                        std::string name, WriteBack write_back, Duration timeout) {
  SnapshotMade made;
  CO_TRY(const clerk::Pin preparation,
         co_await clerk.acquire(fs::preparation_lock, Mode::exclusive));
  // Prepare the disk in each attempt, because another maker may have used up an earlier
  // preparation. On a pool this waits for Ceph's monitors, which must never happen during the
  // freeze.
  CO_TRY_STATUS(co_await disk.prepare_snapshot());
  if (write_back) co_await write_back(fs::preparation_lock);
  CO_TRY_STATUS(co_await disk.flush());  // Otherwise this flush would lengthen the freeze.
  const TimePoint prepared = world.clock.now();

  CO_TRY(clerk::Pin freeze, co_await freeze_within(world, clerk, timeout));
  if (write_back) co_await write_back(fs::freeze_lock);
  const WallTime now = clerk.join_result().store_time(world.clock.now());
  CO_TRY(made.id, co_await disk.create_snapshot(std::move(name), now, clerk.join_result().lease));
  freeze.drop();
  clerk.give_back(fs::freeze_lock);
  made.paused = world.clock.now() - prepared;
  co_return made;
}

clerk::ClerkOptions options_of(std::string label, bool has_log) {
  clerk::ClerkOptions options;
  options.label = std::move(label);
  options.has_log = has_log;
  return options;
}

}  // namespace

Task<Result<SnapshotMade>> make_snapshot(World world, clerk::Clerk& clerk, disk::VirtualDisk& disk,
                                         std::string name, WriteBack write_back) {
  // Check first, so that a request that is certain to fail pauses no mount.
  CO_TRY_STATUS(disk::check_snapshot_name(name));
  CO_TRY_STATUS(co_await disk::check_not_half_restored(disk));
  const auto same_name = co_await find_snapshot(disk, name);
  if (same_name) co_return fail(Errc::exist, absl::StrCat("snapshot ", name));
  if (same_name.error().code != Errc::no_entry) co_return fail(same_name.error());

  CO_TRY_STATUS(co_await disk.prepare_snapshot());

  const TimePoint begun = world.clock.now();
  for (Duration timeout = freeze_timeout_first;;) {
    auto trying = try_snapshot(world, clerk, disk, name, write_back, timeout);
    Result<SnapshotMade> made = co_await with_all_writers(world, clerk, disk, std::move(trying));
    if (made) made->prepared = world.clock.now() - begun - made->paused;
    if (!made && made.error().code == Errc::again) continue;
    if (made || made.error().code != Errc::interrupted) co_return made;
    rarely<"snapshot: a freeze is given up, and tried again">();
    co_await sleep_for(world, pause_per_timeout * timeout);
    timeout = std::min(timeout * 3 / 2, freeze_timeout_max);
  }
}

Task<Result<disk::Snapshot>> find_snapshot(disk::VirtualDisk& disk, std::string name) {
  CO_TRY(const std::vector<disk::Snapshot> all, co_await disk.list_snapshots());
  for (const disk::Snapshot& snapshot : all) {
    if (snapshot.name == name) co_return snapshot;
  }
  co_return fail(Errc::no_entry, absl::StrCat("snapshot ", name));
}

Task<Status> remove_snapshot(disk::VirtualDisk& disk, std::string name, lock::LeaseNumber lease) {
  CO_TRY_STATUS(co_await disk::check_not_needed_by_restore(disk, name));
  CO_TRY(const disk::Snapshot snapshot, co_await find_snapshot(disk, std::move(name)));
  co_return co_await disk.delete_snapshot(snapshot.id, lease);
}

Task<Status> remove_snapshot(World world, clerk::Clerk& clerk, disk::VirtualDisk& disk,
                             std::string name) {
  return with_all_writers(world, clerk, disk,
                          remove_snapshot(disk, std::move(name), clerk.join_result().lease));
}

Visit::Visit(World world, disk::VirtualDisk& disk, net::Transport& transport, net::PeerId server,
             std::string label, bool has_log)
    : disk_(disk), clerk_(world, transport, server, options_of(std::move(label), has_log)) {
  clerk_.set_handler(this);
}

Task<Status> Visit::begin(Duration timeout) {
  CO_TRY_STATUS(co_await clerk_.join(timeout));
  co_return Status();
}

Task<Status> Visit::end() {
  // If this fails, the fence of the lease merely takes longer.
  (void)co_await disk_.unbind(clerk_.join_result().lease);
  co_return co_await clerk_.leave();
}

}  // namespace plumeria::mount
