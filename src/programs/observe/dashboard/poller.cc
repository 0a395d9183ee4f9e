#include "programs/observe/dashboard/poller.h"

#include <algorithm>

#include "file_system/fsck/scan/superblocks.h"
#include "lock_service/lockd/election/election.h"
#include "lock_service/lockd/election/term.h"
#include "runtime/base/coro/async.h"
#include "runtime/base/number.h"
#include "schema/format/superblock.h"
#include "schema/stats/mount_figures.h"

namespace plumeria::observe {
namespace {

Task<Result<std::uint64_t>> sum_of_allocated(disk::VirtualDisk& disk) {
  constexpr std::size_t batch = 1024;
  std::uint64_t sum = 0;
  for (disk::Segment first{};;) {
    CO_TRY(const std::vector<disk::Segment> segments, co_await disk.list_segments(first, batch));
    for (const disk::Segment segment : segments) {
      CO_TRY(const std::uint64_t bytes, co_await disk.allocated(segment));
      sum += bytes;
    }
    if (segments.empty() || raw(segments.back()) == UINT64_MAX) co_return sum;
    first = disk::Segment{raw(segments.back()) + 1};
  }
}

}  // namespace

Task<Status> Poller::start(bool is_disk_apart) {
  CO_TRY(const stats::ClusterView view, co_await fetch_view_());
  overview_.emplace(view.store, world_.clock.now(), view);
  // An embedded mount does not let others read the superblock.
  const Result<format::Superblock> superblock = co_await fsck::read_superblock(disk_);
  if (superblock) overview_->saw_label(superblock->label);
  co_await ask_disk();
  tasks_.spawn(watch_coordinator());
  tasks_.spawn(watch_disk());
  if (is_disk_apart) tasks_.spawn(watch_pool());
  if (!disk_.traits().is_write_through) tasks_.spawn(watch_allocated());
  co_return Status();
}

Task<void> Poller::watch_coordinator() {
  for (;;) {
    co_await sleep_for(world_, stats::report_interval);
    Result<stats::ClusterView> view = co_await fetch_view_();
    overview_->saw_view(world_.clock.now(), std::move(view));
  }
}

// A coordinator goes on answering, with every lease live, while it cannot write its view and all
// mounts are suspended. So the object that has the view is asked as well.
Task<void> Poller::watch_pool() {
  overview_->saw_pool(world_.clock.now());
  for (;;) {
    co_await sleep_for(world_, stats::report_interval);
    const Result<lockd::Sighting> seen = co_await lockd::read_view(disk_);
    if (seen) overview_->saw_pool(world_.clock.now());
    if (!seen && seen.error().code == Errc::not_a_store && on_store_gone_) {
      on_store_gone_(seen.error());
    }
  }
}

Task<void> Poller::ask_disk() {
  Result<disk::Usage> usage = co_await disk_.usage();
  overview_->saw_space(std::move(usage));
  const auto scrub = co_await admin::read_scrub_result(disk_);
  overview_->saw_scrub(scrub);
  const TimePoint began = world_.clock.now();
  Result<std::vector<disk::Snapshot>> snapshots = co_await disk_.list_snapshots();
  listing_took_ = world_.clock.now() - began;
  overview_->saw_snapshots(std::move(snapshots));
}

// A directory store measures the files of its snapshots to list them. Where that takes long, it
// is asked less often.
Task<void> Poller::watch_disk() {
  for (;;) {
    const Duration pause = std::clamp<Duration>(20 * listing_took_, 2s, 1min);
    co_await sleep_for(world_, pause);
    co_await ask_disk();
  }
}

// No disk keeps a count of its own bytes, so this costs a request for each large file. The longer
// that takes, the less often it is done. On a pool it would cost a request for
// each object, and is not done.
Task<void> Poller::watch_allocated() {
  for (;;) {
    const TimePoint began = world_.clock.now();
    const Result<std::uint64_t> bytes = co_await sum_of_allocated(disk_);
    if (bytes) overview_->saw_allocated(*bytes);
    // An outage during the walk must not put the next one off for days.
    const Duration pause = std::clamp<Duration>(100 * (world_.clock.now() - began), 2s, 1h);
    co_await sleep_for(world_, pause);
  }
}

}  // namespace plumeria::observe
