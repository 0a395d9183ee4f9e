#include "file_system/fs/alloc/discarder.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>

#include "file_system/recovery/stored_alloc_groups.h"
#include "runtime/base/log/log.h"
#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/rare.h"
#include "virtual_disk/disk/space.h"

namespace plumeria::fs {
namespace {

// So many allocation groups share one checkpoint of all mounts.
constexpr std::size_t alloc_groups_per_batch = 64;
// An allocation group keeps so many bytes of free metadata. On a disk that stays full, a file that
// is removed then makes way for a new one (Allocator::has_place).
constexpr std::uint64_t metadata_kept = 64u << 10;
constexpr int extents_asked_max = 64;  // to find out whether a group has more than that

// Idle blocks matter when they exceed this part of the free space.
constexpr std::uint64_t noticeable_part = 16;
// They also matter when they take this many bytes, and none were added for this long.
constexpr std::uint64_t idle_much = 16u << 20;
constexpr Duration idle_long = 10s;

constexpr Duration idle_check_interval = 5s;  // Others may fill the disk.
constexpr Duration discard_pause = 1s, discard_pause_after_error = 5s;
// A store that is nearly full is searched this often for what other mounts have left behind.
constexpr Duration sweep_interval = 60s, sweep_interval_eager = 3s;
// A mount keeps the pacing lock for this long after its discard, and then leaves it to the others
// for as long. A mount that is refused the lock also waits so long before it tries again.
constexpr Duration pacing_time = 5s;

}  // namespace

Task<bool> has_snapshots(disk::VirtualDisk& disk) {
  const auto snapshots = co_await disk.list_snapshots();
  const bool has_any = snapshots && !snapshots->empty();
  co_return has_any;
}

// ---- When ----

Task<void> Discarder::discard_if_due() {
  const TimePoint now = world_.clock.now();
  const std::uint64_t idle = freed_.idle_bytes();
  if (idle > std::exchange(idle_seen_, idle)) grew_at_ = now;
  const bool may_matter =
      idle > 0 && (grew_at_ > checked_at_ || now >= checked_at_ + idle_check_interval);
  if (now < paused_until_ || (!may_matter && now < sweeps_at_)) co_return;
  checked_at_ = now;
  paused_until_ = TimePoint::max();
  Duration pause{};
  const std::optional<Reach> reach = co_await due_reach();
  if (reach) pause = co_await discard_in_background(*reach);
  paused_until_ = world_.clock.now() + pause;
}

// Returns the pause before the next discard.
Task<Duration> Discarder::discard_in_background(Reach reach) {
  const Haste haste = is_paced() && reach < Reach::whole_store ? Haste::paced : Haste::at_once;
  if (haste == Haste::paced && pacing_ == Pacing::refused && !freed_.has_idle_small_blocks()) {
    // Without the lock, the allocation groups would be examined only to be postponed again.
    co_await try_pacing_lock();
    if (pacing_ == Pacing::refused) co_return discard_pause;
  } else {
    pacing_ = Pacing::untried;
  }
  const Status done = co_await discard_groups(reach, haste);
  idle_seen_ = 0;
  if (pacing_ == Pacing::granted) {
    pacing_ends_.set(world_.clock.now() + pacing_time);
    tries_pacing_lock_at_ = world_.clock.now() + 2 * pacing_time;
  }
  const Duration pause = done ? discard_pause : discard_pause_after_error;
  co_return pause;
}

// The clerk keeps the lock, and the server refuses it to others without asking this mount.
Task<void> Discarder::try_pacing_lock() {
  pacing_ = Pacing::refused;
  if (world_.clock.now() < tries_pacing_lock_at_) co_return;
  const Result<Pin> pin = co_await clerk_.try_acquire(pacing_lock, Mode::exclusive);
  if (pin) {
    pacing_ = Pacing::granted;
  } else {
    tries_pacing_lock_at_ = world_.clock.now() + pacing_time;
  }
}

Task<std::optional<Discarder::Reach>> Discarder::due_reach() {
  const Result<disk::Usage> usage = co_await disk_.usage();
  const TimePoint now = world_.clock.now();
  const bool may_sweep = now >= sweeps_at_;
  if (may_sweep) sweeps_at_ = now + (is_eager_ ? sweep_interval_eager : sweep_interval);
  if (!usage || !disk_.traits().frees_space) co_return std::nullopt;
  const disk::Space space = disk::space_of(*usage);
  if (may_sweep && (is_eager_ || space.lacks_bytes())) {
    if (!is_paced()) co_return Reach::whole_store;
    // The lock is kept for life, because its next holder would examine every group again.
    const Result<Pin> pin = co_await clerk_.try_acquire(sweep_lock, Mode::exclusive);
    if (pin) co_return Reach::whole_store;
    co_return Reach::held_here;
  }

  const std::uint64_t idle = freed_.idle_bytes();
  const bool is_noticeable = idle > (is_eager_ ? 0 : space.available / noticeable_part);
  const bool is_much = is_eager_ || idle >= idle_much;
  if (is_noticeable && is_much) co_return Reach::freed_here;
  const bool is_old = idle >= idle_much && now >= grew_at_ + idle_long;
  if (!is_noticeable && !is_old) co_return std::nullopt;
  // A snapshot may need the blocks, and the disk would then only copy them.
  const bool may_be_needed = co_await has_snapshots(disk_);
  if (may_be_needed) co_return std::nullopt;
  co_return Reach::freed_here;
}

// ---- How ----

Task<Status> Discarder::discard_groups(Reach reach, Haste haste) {
  const Mutex::Guard guard = co_await discarding_.lock();
  CO_TRY(std::set<std::uint64_t> alloc_groups, co_await further_alloc_groups(reach));
  const bool has_idle = freed_.idle_bytes() > metadata_kept;
  const FreedBlocks::Idle idle = freed_.take_idle();
  alloc_groups.insert(idle.alloc_groups.begin(), idle.alloc_groups.end());
  Status status;
  for (auto next = alloc_groups.begin(); next != alloc_groups.end() && !lease_.is_stopping();) {
    std::vector<std::uint64_t> batch;
    for (; next != alloc_groups.end() && batch.size() < alloc_groups_per_batch; ++next) {
      batch.push_back(*next);
    }
    const Status done = co_await discard_batch(std::move(batch), haste);
    if (status) status = done;
  }
  if (has_idle) discarded_at_ = world_.clock.now();
  if (status) {
    if (haste == Haste::paced && pacing_ == Pacing::refused) freed_.put_back_metadata(idle);
    co_return status;
  }
  freed_.put_back(idle);
  if (status.error().code == Errc::io || status.error().code == Errc::unavailable) {
    log_warning(absl::StrCat("cannot give free blocks back: ", status.error().message()));
  }
  co_return status;
}

// Returns the allocation groups that `reach` adds to those in which this mount has freed something.
Task<Result<std::set<std::uint64_t>>> Discarder::further_alloc_groups(Reach reach) {
  std::set<std::uint64_t> alloc_groups;
  if (reach >= Reach::held_here) alloc_groups = allocator_.held_alloc_groups();
  if (reach < Reach::whole_store) co_return alloc_groups;
  CO_TRY(const recovery::StoredAllocGroups all, co_await recovery::read_stored_alloc_groups(disk_));
  for (const auto& [number, stored] : all) {
    if (!freed_.is_examined(number, stored.version)) alloc_groups.insert(number);
  }
  co_return alloc_groups;
}

Task<Status> Discarder::discard_batch(std::vector<std::uint64_t> alloc_groups, Haste haste) {
  Status status;
  const auto note = [&](std::uint64_t alloc_group, const Status& done) {
    if (done) return;
    freed_.examine_again(alloc_group);
    if (status) status = done;
  };
  std::vector<std::uint64_t> borrowed, marked;
  for (const std::uint64_t alloc_group : alloc_groups) {
    if (lease_.is_stopping()) break;
    const bool was_held = clerk_.held(alloc_group_lock(alloc_group)) != Mode::none;
    if (!was_held) borrowed.push_back(alloc_group);
    const Status done = co_await mark_and_discard_small(alloc_group, &marked);
    note(alloc_group, done);
  }
  Status emptied;
  if (!marked.empty()) emptied = co_await empty_all_logs(&marked, haste);
  for (const std::uint64_t alloc_group : marked) {
    Status done = emptied;
    if (done && !lease_.is_stopping()) done = co_await discard_marked(alloc_group);
    note(alloc_group, done);
    freed_.unmark(alloc_group);
  }
  // Other mounts allocate only from allocation groups that nobody keeps.
  for (const std::uint64_t alloc_group : borrowed) {
    if (!allocator_.takes_from(alloc_group)) clerk_.give_back(alloc_group_lock(alloc_group));
  }
  co_return status;
}

// Adds the allocation group to `marked` if it may have metadata to discard.
Task<Status> Discarder::mark_and_discard_small(std::uint64_t number,
                                               std::vector<std::uint64_t>* marked) {
  const Result<PinnedAllocGroup> alloc_group = co_await allocator_.pin_if_free(number);
  if (!alloc_group) {
    const Errc code = alloc_group.error().code;
    if (code == Errc::again || code == Errc::corrupt) co_return Status();
    co_return fail(alloc_group.error());
  }
  const std::uint64_t version = alloc_group->block->version();
  // A block of zeros may be damage, and then says nothing about what is free.
  if (alloc_group->block->never_written() || freed_.is_examined(number, version))
    co_return Status();
  freed_.set_examined(number, version);
  if (alloc_group->view().version_floor() > 0) {  // Otherwise no metadata were ever freed here.
    freed_.mark(number, alloc_group->block.bytes());
    marked->push_back(number);
  }
  co_return co_await allocator_.discard_free_small_blocks(&*alloc_group);
}

// If it leaves the broadcast out, it drops the marks and clears `marked`, so nothing is discarded.
Task<Status> Discarder::empty_all_logs(std::vector<std::uint64_t>* marked, Haste haste) {
  CO_TRY_STATUS(co_await cache_.empty_log());
  const bool is_worth = co_await is_worth_a_broadcast(*marked);
  const bool needs_lock = is_worth && haste == Haste::paced;
  if (needs_lock && pacing_ == Pacing::untried) co_await try_pacing_lock();
  const bool is_postponed = needs_lock && pacing_ == Pacing::refused;
  if (!is_worth || is_postponed) {
    for (const std::uint64_t number : *marked) {
      freed_.unmark(number);
      if (is_postponed) freed_.examine_again(number);
    }
    marked->clear();
    co_return Status();
  }
  if (planted(Fault::discard_before_trim)) co_return Status();
  co_return co_await trim_.send();
}

// False only if discard_marked() would discard nothing after a broadcast either. The disk can tell
// that beforehand for a settled group. Requires: this mount's log was emptied after the marks.
Task<bool> Discarder::is_worth_a_broadcast(std::vector<std::uint64_t> marked) {
  for (const std::uint64_t number : marked) {
    const std::optional<PinnedAllocGroup> alloc_group = allocator_.try_pin(number);
    if (!alloc_group || !freed_.has_marks(number) || !freed_.is_settled(number)) co_return true;
    std::vector<cache::BlockRun> runs = freed_.discardable(alloc_group->view());
    const Result<bool> is_worth = co_await is_worth_discarding(std::move(runs));
    if (!is_worth || *is_worth) co_return true;
  }
  co_return false;
}

Task<Status> Discarder::discard_marked(std::uint64_t number) {
  if (!freed_.has_marks(number)) {
    rarely<"fs: an allocation group is revoked before its blocks are discarded">();
    co_return fail(Errc::again);
  }
  CO_TRY(const PinnedAllocGroup alloc_group, co_await allocator_.pin_if_free(number));
  if (!freed_.has_marks(number)) co_return fail(Errc::again);
  freed_.settle(number);  // The lock has been here since before all logs were emptied.
  CO_TRY(const bool is_worth, co_await is_worth_discarding(freed_.discardable(alloc_group.view())));
  if (!is_worth) co_return Status();
  rarely<"fs: free inodes and directory blocks are discarded">();
  // Operations have gone on meanwhile. Nothing waits between this choice and the cache's hold on
  // the chosen blocks.
  CO_TRY_STATUS(co_await cache_.discard(freed_.discardable(alloc_group.view())));
  discarded_at_ = world_.clock.now();
  co_return Status();
}

// Whether the runs take more of the disk than metadata_kept. True if that is slow to find out.
Task<Result<bool>> Discarder::is_worth_discarding(std::vector<cache::BlockRun> runs) {
  const format::Geometry geometry = superblock_.geometry;
  const std::uint64_t kept = is_eager_ ? 0 : metadata_kept;
  std::uint64_t bytes = 0;
  int asked = 0;
  for (const cache::BlockRun& run : runs) {
    std::uint64_t from = geometry.offset(run.first);
    const std::uint64_t end = from + run.count * geometry.stride(run.first.segment);
    const disk::Segment segment{run.first.segment};
    while (from < end) {
      if (++asked > extents_asked_max) co_return true;
      CO_TRY(const auto extent, co_await disk_.next_extent(segment, from));
      if (!extent || extent->offset >= end) break;
      const std::uint64_t to = std::min(end, extent->offset + extent->length);
      bytes += to - std::max(from, extent->offset);
      if (bytes > kept) co_return true;
      from = to;
    }
  }
  co_return false;
}

}  // namespace plumeria::fs
