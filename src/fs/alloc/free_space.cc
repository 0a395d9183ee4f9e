#include "fs/alloc/free_space.h"

#include <optional>
#include <utility>

#include "base/rare.h"

namespace plumeria::fs {
namespace {

// Bytes that files may not use: they are for metadata in place, logs of new mounts, and registers.
constexpr std::uint64_t space_reserve = 16u << 20;
// All mounts see the same free space. So each uses only one such share of it before it asks again.
constexpr std::uint64_t space_shares = 16;

// How long a caller that lacks space retries find_space() while others take what it finds.
constexpr Duration search_timeout = 4s;

std::uint64_t beyond(std::uint64_t has, std::uint64_t needs) { return has - std::min(has, needs); }

}  // namespace

bool FreeSpace::fits_without_asking(std::uint64_t bytes) {
  if (bytes > space_ || core_.world.clock.now() - space_asked_ > 1s) return false;
  space_ -= bytes;
  return true;
}

// Asks the disk for its free space at least once a second, and counts what is promised in between.
Task<Result<FreeSpace::Fit>> FreeSpace::fit(std::uint64_t bytes, Reserve reserve) {
  if (fits_without_asking(bytes)) co_return Fit::surely;
  const TimePoint now = core_.world.clock.now();
  if (now - space_asked_ > 1s) space_ = 0;  // also for callers that come before the answer
  space_asked_ = now;
  CO_TRY(const disk::Usage usage, co_await core_.disk.usage());
  segment_max_ = usage.segment_max;
  // Only the disk knows which changed blocks are new, and which pages around dirty bytes.
  const std::uint64_t in_doubt =
      (core_.cache.status().dirty + 2 * core_.dirty_runs) * format::block_size;
  const std::uint64_t left = beyond(usage.available, core_.dirty_bytes + space_under_way_);
  space_ = beyond(beyond(left, space_reserve + in_doubt), bytes) / space_shares;
  const std::uint64_t free =
      beyond(left, reserve == Reserve::kept ? space_reserve : space_reserve / 2);
  if (bytes > free) co_return Fit::not_at_all;
  co_return bytes <= beyond(free, in_doubt) ? Fit::surely : Fit::perhaps;
}

Task<Status> FreeSpace::take_space(std::uint64_t bytes) {
  CO_TRY(const Fit fits, co_await fit(bytes, Reserve::kept));
  co_return fits == Fit::not_at_all ? fail(Errc::no_space) : Status();
}

Task<Status> FreeSpace::wait_for_space(std::uint64_t bytes, Reserve reserve) {
  return fits_without_asking(bytes) ? Task<Status>::ready() : ask_until_it_fits(bytes, reserve);
}

// Waits for the background work that frees the space of a file that was just removed, and for the
// write-back that makes an uncertain figure exact.
Task<Status> FreeSpace::ask_until_it_fits(std::uint64_t bytes, Reserve reserve) {
  std::optional<TimePoint> begun;  // to wait
  for (;;) {
    const bool was_freeing = orphans_.is_busy();
    const std::uint64_t searches_before = space_searches_;
    CO_TRY(const Fit fits, co_await fit(bytes, reserve));
    if (fits == Fit::surely) co_return Status();
    if (!begun) begun = core_.world.clock.now();
    const Duration waited = core_.world.clock.now() - *begun;
    if (core_.stopping || waited > search_timeout) co_return fail(Errc::no_space);
    if (space_searches_ != searches_before) continue;  // The disk was asked before that ended.
    rarely<"fs: space is waited for">();
    if (!finding_space_ && (fits == Fit::perhaps || allocator_.may_give_back())) {
      CO_TRY_STATUS(co_await find_space(/*writes_back_first=*/fits == Fit::perhaps));
    } else if (finding_space_) {
      co_await space_search_ended_.next();
    } else if (was_freeing && waited < Orphans::timeout) {
      co_await sleep_for(core_.world, 2ms);
    } else {
      co_return fail(Errc::no_space);
    }
  }
}

// When inodes have taken all the space, freeing them returns none of it. Without the reserve, new
// directory entries would then be refused for ever.
Task<Status> FreeSpace::wait_for_space_in_reserve() {
  const bool is_needed = co_await has_snapshots();
  if (is_needed) co_return fail(Errc::no_space);
  co_return co_await wait_for_space(format::block_size, Reserve::half_used);
}

Task<Status> FreeSpace::find_space(bool writes_back_first) {
  finding_space_ = true;
  const Status done = co_await write_and_give_back(writes_back_first);
  finding_space_ = false;
  ++space_searches_;
  space_search_ended_.notify_all();
  co_return done;
}

// Waits for no inode's lock, because a revoke of that lock may wait for the caller.
Task<Status> FreeSpace::write_and_give_back(bool writes_back_first) {
  if (writes_back_first) {
    CO_TRY_STATUS(co_await write_back_.commit_unpinned());
    CO_TRY_STATUS(co_await core_.cache.checkpoint());
  }
  if (!allocator_.may_give_back()) co_return Status();
  const bool are_needed = co_await has_snapshots();
  if (!are_needed) co_return co_await allocator_.give_back(&core_.stopping);
  allocator_.give_back_later();
  co_return Status();
}

// Free small blocks keep their space on the disk until it matters, because the next file is written
// faster there.
Task<void> FreeSpace::discard_idle_space() {
  const std::uint64_t idle = allocator_.idle_bytes();
  if (finding_space_) co_return;
  const bool has_grown = idle > std::exchange(idle_bytes_seen_, idle);
  if (!has_grown && (idle == 0 || core_.world.clock.now() < next_idle_check_)) co_return;
  next_idle_check_ = core_.world.clock.now() + 5s;  // Others may fill the disk.
  const auto usage = co_await core_.disk.usage();
  if (!usage || finding_space_ || core_.stopping) co_return;
  const std::uint64_t little =
      discards_eagerly_ ? 0 : beyond(usage->available, space_reserve) / space_shares;
  if (idle <= little) co_return;
  idle_bytes_seen_ = 0;
  // An error is ignored: a caller that needs the space will see it again.
  (void)co_await find_space(/*writes_back_first=*/false);
}

Task<Result<FileSystemStatistics>> FreeSpace::statfs() {
  auto usage = co_await core_.disk.usage();
  if (!usage) co_return fail(std::move(usage).error());
  FileSystemStatistics statistics;
  statistics.block_size = format::block_size;
  statistics.blocks_total = usage->total / format::block_size;
  const std::uint64_t available = beyond(usage->available, core_.dirty_bytes + space_reserve);
  statistics.blocks_free = available / format::block_size;
  // Only space limits the number of inodes, so none is reported, as on Btrfs.
  co_return statistics;
}

Task<bool> FreeSpace::has_snapshots() {
  const auto snapshots = co_await core_.disk.list_snapshots();
  const bool has_any = snapshots && !snapshots->empty();
  co_return has_any;
}

}  // namespace plumeria::fs
