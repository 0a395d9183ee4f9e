#include "file_system/fs/space/free_space.h"

#include <optional>
#include <utility>

#include "runtime/base/testing/rare.h"
#include "virtual_disk/disk/space.h"

namespace plumeria::fs {
namespace {

// All mounts see the same free space. So each reserves at most the free space divided by this
// number before it asks the disk again.
constexpr std::uint64_t space_divisor = 16;

// An allowance is valid for `space_lasts`. Once it is older than `space_ages`, a reservation also
// starts the next query in the background, so that a busy mount does not have to wait for it.
constexpr Duration space_lasts = 1s, space_ages = 700ms;

// While one caller writes back to get an exact figure, others may dirty more blocks. It repeats the
// write-back for this long, and then fails with Errc::no_space.
constexpr Duration write_back_timeout = 4s;

// Ceph has 2 % of an OSD between "full" and its failsafe limit. Removals on one mount may take an
// eighth of that, or `overdraft_min` if that is more.
constexpr std::uint64_t overdraft_divisor = 400, overdraft_min = 2u << 20;

std::uint64_t beyond(std::uint64_t has, std::uint64_t needs) { return has - std::min(has, needs); }

}  // namespace

bool FreeSpace::fits_without_asking(std::uint64_t bytes) {
  const Duration age = world_.clock.now() - space_asked_;
  if (bytes > space_ || age > space_lasts) return false;
  space_ -= bytes;
  if (age > space_ages && !lease_.is_stopping() && !std::exchange(is_asking_ahead_, true)) {
    tasks_.spawn(ask_ahead());
  }
  return true;
}

Task<void> FreeSpace::ask_ahead() {
  // The caller's bytes are not dirty yet. Yielding lets it count them before the disk is asked.
  co_await yield_to(world_.executor);
  const Result<Fit> fits = co_await ask(0, Reserve::kept);
  if (!fits) expire_estimate();
  is_asking_ahead_ = false;
}

Task<Result<FreeSpace::Fit>> FreeSpace::fit(std::uint64_t bytes, Reserve reserve) {
  if (fits_without_asking(bytes)) co_return Fit::surely;
  co_return co_await ask(bytes, reserve);
}

Task<Result<FreeSpace::Fit>> FreeSpace::ask(std::uint64_t bytes, Reserve reserve) {
  const TimePoint now = world_.clock.now();
  // The next line makes the allowance look fresh. So an expired one is dropped first, or other
  // callers would use it while this one waits for the disk.
  if (now - space_asked_ > space_lasts) space_ = 0;
  space_asked_ = now;
  CO_TRY(const disk::Usage usage, co_await disk_.usage());
  segment_max_ = usage.segment_max;
  capacity_ = usage.total;
  budget_.set_host_inodes(usage.inodes ? usage.inodes->available : UINT64_MAX);
  // This is the most that write-back may take beyond the dirty bytes themselves: a new block for
  // each dirty block of metadata, a new page at both ends of each run of dirty bytes, and the
  // committed data that are not in place. Only the disk knows which of those it has already.
  const std::uint64_t in_doubt = (cache_.status().dirty + 2 * budget_.runs()) * format::block_size +
                                 logged_data_.unplaced_bytes();
  const std::uint64_t left = beyond(usage.available, budget_.bytes() + space_under_way_);
  space_ = beyond(beyond(left, disk::metadata_reserve + in_doubt), bytes) / space_divisor;
  if (space_ > 0) overdrawn_ = 0;
  budget_.set_disk_nearly_full(beyond(left, in_doubt) < 2 * disk::metadata_reserve);
  if (lease_.is_redoing()) reserve = Reserve::half_used;  // The space has been promised once.
  const std::uint64_t free =
      beyond(left, reserve == Reserve::kept ? disk::metadata_reserve : disk::metadata_reserve / 2);
  if (bytes > free) co_return Fit::not_at_all;
  co_return bytes <= beyond(free, in_doubt) ? Fit::surely : Fit::perhaps;
}

Task<Status> FreeSpace::take_space(std::uint64_t bytes) {
  CO_TRY(const Fit fits, co_await fit(bytes, Reserve::kept));
  co_return fits == Fit::not_at_all ? fail(Errc::no_space) : Status();
}

Task<Status> FreeSpace::wait_for_space(std::uint64_t bytes) {
  return fits_without_asking(bytes) ? Task<Status>::ready() : ask_and_search(bytes);
}

Task<Status> FreeSpace::try_for_space(std::uint64_t bytes) {
  return fits_without_asking(bytes) ? Task<Status>::ready() : ask_until_sure(bytes, Reserve::kept);
}

Task<Status> FreeSpace::try_for_space_in_reserve() {
  const bool is_needed = co_await has_snapshots(disk_);
  if (is_needed) co_return fail(Errc::no_space);
  co_return co_await ask_until_sure(format::block_size, Reserve::half_used);
}

Task<Status> FreeSpace::take_space_for_copy(const cache::BlockRef& inode, Purpose purpose) {
  if (disk_.traits().reserves_space || fits_without_asking(format::block_size)) {
    return Task<Status>::ready();
  }
  return ask_for_copy(WallTime{format::InodeView(inode.bytes()).ctime()}, purpose);
}

// Fit::perhaps is not enough, because under a snapshot most dirty blocks do take new space.
Task<Status> FreeSpace::ask_for_copy(WallTime changed, Purpose purpose) {
  CO_TRY(const Fit fits, co_await ask(format::block_size, Reserve::kept));
  if (fits == Fit::surely) co_return Status();
  CO_TRY(const std::vector<disk::Snapshot> snapshots, co_await disk_.list_snapshots());
  const auto has_it = [changed](const disk::Snapshot& one) { return one.created >= changed; };
  if (std::ranges::none_of(snapshots, has_it)) co_return Status();
  const std::uint64_t overdraft = std::max(overdraft_min, capacity_ / overdraft_divisor);
  if (purpose == Purpose::change || overdrawn_ >= overdraft) co_return fail(Errc::no_space);
  overdrawn_ += format::block_size;
  co_return Status();
}

Task<Status> FreeSpace::ask_and_search(std::uint64_t bytes) {
  if (lease_.is_read_only()) co_return fail(Errc::read_only);
  SpaceSearch::Attempt attempt = [this, bytes] { return ask_until_sure(bytes, Reserve::kept); };
  const Status fits = co_await attempt();
  if (fits || fits.error().code != Errc::no_space || bytes > capacity_) co_return fits;
  co_return co_await space_search_.retry(std::move(attempt));
}

Task<Status> FreeSpace::wait_for_host_inode() {
  return space_search_.retry([this] { return ask_for_host_inode(); });
}

Task<Status> FreeSpace::ask_for_host_inode() {
  CO_TRY(const disk::Usage usage, co_await disk_.usage());
  co_return usage.inodes&& usage.inodes->available == 0 ? fail(Errc::no_space) : Status();
}

// Succeeds when the bytes surely fit. While that is unclear, it writes back and asks again. If
// another caller's write-back is running, it waits for that one instead.
Task<Status> FreeSpace::ask_until_sure(std::uint64_t bytes, Reserve reserve) {
  std::optional<TimePoint> until;
  for (;;) {
    const std::uint64_t write_backs_before = write_backs_;
    CO_TRY(const Fit fits, co_await fit(bytes, reserve));
    if (fits == Fit::surely) co_return Status();
    const TimePoint now = world_.clock.now();
    if (!until) until = now + write_back_timeout;
    if (lease_.is_stopping() || now > *until) co_return fail(Errc::no_space);
    // If a write-back has ended during the query, the answer may be from before it.
    if (write_backs_ != write_backs_before) continue;
    rarely<"fs: space is waited for">();
    if (is_writing_back_) {
      co_await write_back_ended_.next();
    } else if (fits == Fit::perhaps) {
      CO_TRY_STATUS(co_await write_back());
    } else {
      co_return fail(Errc::no_space);
    }
  }
}

// This must not wait for the lock of an inode, because a revoke of that lock may be waiting for the
// caller.
Task<Status> FreeSpace::write_back() {
  is_writing_back_ = true;
  Status done = co_await write_back_.write_all(Reason::age);
  if (done) done = co_await cache_.checkpoint();
  is_writing_back_ = false;
  ++write_backs_;
  write_back_ended_.notify_all();
  co_return done;
}

// A store has no fixed number of inodes. So as many are reported free as fit into the free space,
// but no more than the host has for large files.
Task<Result<FileSystemStatistics>> FreeSpace::statfs() {
  const std::uint64_t inodes_used = co_await inode_count_.used();
  CO_TRY(const disk::Usage usage, co_await disk_.usage());
  const std::uint64_t available = beyond(disk::space_of(usage).available, budget_.bytes());
  FileSystemStatistics statistics;
  statistics.block_size = format::block_size;
  statistics.blocks_total = usage.total / format::block_size;
  statistics.blocks_free = available / format::block_size;
  statistics.inodes_free = available / superblock_.geometry.inode_size;
  if (usage.inodes)
    statistics.inodes_free = std::min(statistics.inodes_free, usage.inodes->available);
  statistics.inodes_total = inodes_used + statistics.inodes_free;
  co_return statistics;
}

}  // namespace plumeria::fs
