#include "observe/space_watch.h"

#include <absl/strings/str_cat.h>

#include "base/log/log.h"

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

// The warning is withdrawn only well above its threshold, so that a store which stays near that
// does not fill the log.
void SpaceWatch::report_change(disk::Space space) {
  const bool is_low = has_warned_ ? space.available < space.total / 7 : space.is_nearly_full();
  if (is_low == std::exchange(has_warned_, is_low)) return;
  const std::string figures =
      absl::StrCat(space.available >> 20, " of ", space.total >> 20, " MiB are available");
  if (is_low) {
    log_warning(absl::StrCat("the store ", store_, " is nearly full: ", figures,
                             "; delete files or snapshots, or add space"));
  } else {
    log_info(absl::StrCat("the store ", store_, " has space again: ", figures));
  }
}

}  // namespace plumeria::observe
