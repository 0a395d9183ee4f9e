// The free space of the disk: what is promised of it to writers, and what df(1) is told.
#include <algorithm>

#include "base/rare.h"
#include "fs/file_system.h"

namespace plumeria::fs {
namespace {

// Not for files: for metadata in place, logs of new mounts, registers.
constexpr std::uint64_t space_reserve = 16u << 20;
// Other mounts are told of the same free space: each uses one such part of it, then asks again.
constexpr std::uint64_t space_shares = 16;

// So long an operation that finds no space waits for files that are being freed.
constexpr Duration reclaim_patience = 2s;

}  // namespace

// Asks the disk for its free space once a second, and in between counts what is promised, so that a
// write is refused before it is acknowledged rather than lost after.
Task<Status> FileSystem::take_space(std::uint64_t bytes) {
  const TimePoint now = core_.world.clock.now();
  if (bytes > space_ || now - space_asked_ > 1s) {
    space_asked_ = now;
    auto usage = co_await core_.disk.usage();
    if (!usage) co_return fail(std::move(usage).error());
    const std::uint64_t promised = core_.dirty_bytes + space_reserve;
    const std::uint64_t free = usage->available > promised ? usage->available - promised : 0;
    space_ = bytes <= free ? std::max(bytes, free / space_shares) : free / space_shares;
    segment_max_ = usage->segment_max;
  }
  if (bytes > space_) co_return fail(Errc::no_space);
  space_ -= bytes;
  co_return Status();
}

// The space of a file that was just removed is given back in the background: it is waited for.
Task<Status> FileSystem::wait_for_space(std::uint64_t bytes) {
  const TimePoint end = core_.world.clock.now() + reclaim_patience;
  for (;;) {
    const bool more_may_come =
        orphans_.is_busy(reclaim_patience) && core_.world.clock.now() < end && !stopping_;
    const Status taken = co_await take_space(bytes);
    if (taken || taken.error().code != Errc::no_space || !more_may_come) co_return taken;
    rarely<"fs: space is waited for that an orphan has">();
    co_await sleep_for(core_.world, 2ms);
  }
}

Task<Result<FileSystemStatistics>> FileSystem::statfs() {
  auto usage = co_await core_.disk.usage();
  if (!usage) co_return fail(std::move(usage).error());
  FileSystemStatistics statistics;
  statistics.block_size = format::block_size;
  statistics.blocks_total = usage->total / format::block_size;
  const std::uint64_t promised = core_.dirty_bytes + space_reserve;
  const std::uint64_t available = usage->available > promised ? usage->available - promised : 0;
  statistics.blocks_free = available / format::block_size;
  // There is no limit to inodes but the space, so none are told, as by Btrfs.
  co_return statistics;
}

Task<bool> FileSystem::has_snapshots() {
  const auto snapshots = co_await core_.disk.list_snapshots();
  const bool has_any = snapshots && !snapshots->empty();
  co_return has_any;
}

}  // namespace plumeria::fs
