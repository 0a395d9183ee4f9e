#include "programs/observe/space_watch.h"

#include <absl/strings/str_cat.h>

#include <algorithm>

#include "runtime/base/log/log.h"
#include "runtime/base/number.h"
#include "virtual_disk/disk/snapshot_name.h"

namespace plumeria::observe {
namespace {

constexpr Duration space_watch_interval = 1s;

}  // namespace

SpaceWatch::SpaceWatch(World world, disk::VirtualDisk& disk, std::string store)
    : world_(world),
      disk_(disk),
      store_(std::move(store)),
      alarm_(world.executor, [this] { asking_.spawn(ask()); }) {
  asking_.spawn(ask());
}

void SpaceWatch::stop() {
  is_stopped_ = true;
  alarm_.cancel();
  next_listing_.cancel();
}

Task<void> SpaceWatch::ask() {
  const Result<disk::Usage> usage = co_await disk_.usage();
  if (is_stopped_) co_return;
  if (usage) {
    space_ = disk::space_of(*usage);
    report_change(*space_);
  }
  alarm_.set(world_.clock.now() + space_watch_interval);
}

Task<void> SpaceWatch::list_snapshots() {
  const Result<std::vector<disk::Snapshot>> all = co_await disk_.list_snapshots();
  if (is_stopped_) co_return;
  next_listing_.set(world_.clock.now() + 2s);
  if (!all) co_return;
  last_snapshot_.reset();
  for (const disk::Snapshot& one : *all) {
    if (disk::series_of(one.name) != disk::scrub_series) last_snapshot_ = one.created;
  }
}

std::optional<Duration> SpaceWatch::last_snapshot_age() const {
  if (!last_snapshot_) return std::nullopt;
  return std::max(Duration(raw(world_.clock.wall()) - raw(*last_snapshot_)), Duration::zero());
}

// The warning is withdrawn only well above its threshold, so that a store which stays near that
// does not fill the log.
void SpaceWatch::report_change(disk::Space space) {
  const std::uint64_t part = has_warned_ ? 7 : 10;
  const bool is_low = space.lacks_bytes(part) || space.lacks_inodes(part);
  if (is_low == std::exchange(has_warned_, is_low)) return;
  const std::string figures =
      space.lacks_inodes()
          ? absl::StrCat(space.inodes->available, " of its host's ", space.inodes->total,
                         " inodes are available")
          : absl::StrCat(space.available >> 20, " of ", space.total >> 20, " MiB are available");
  if (is_low) {
    log_warning(absl::StrCat("the store ", store_, " is nearly full: ", figures,
                             "; delete files or snapshots, or add space"));
  } else {
    log_info(absl::StrCat("the store ", store_, " has space again: ", figures));
  }
}

}  // namespace plumeria::observe
