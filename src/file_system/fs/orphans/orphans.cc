#include "file_system/fs/orphans/orphans.h"

#include <algorithm>

#include "runtime/base/check.h"
#include "runtime/base/log/log.h"
#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/rare.h"
#include "schema/format/log_record.h"
#include "virtual_disk/disk/length_table.h"

namespace plumeria::fs {
namespace {

// How often orphans that are held, and lists of slots without owner, are looked at again.
constexpr Duration retry_interval = 5s;
// A mount that merely caches a removed inode soon lets it go. So the first retries come early,
// each after four times the pause of the one before.
constexpr Duration retry_pause_min = 5ms, retry_pause_max = 320ms;
// All early retries of an inode are over after this long.
constexpr Duration early_retries_time = 500ms;
// The kernel sends FORGET right after an unlink or a close, unless a process still holds the inode.
constexpr Duration forget_timeout = 100ms;
// This many segments share the two flushes that it takes to free one.
constexpr std::size_t segments_together = disk::flushed_singly_max / 2;
constexpr std::size_t inodes_together = 256, lists_at_once = 64;
// The mounts in this many slots look for lists to adopt without the adoption lock, so that a small
// store needs no messages for that lock.
constexpr std::uint32_t slots_that_always_adopt = 3;
// While a program removes files that other mounts may hold, they are gathered for this long.
// Otherwise a few files at a time would cost a round of messages with each of those mounts.
constexpr Duration removals_gathered_for = 4ms;
// The most entries that one record adopts. Each may go to a different block of our list, and each
// such block may be logged whole.
constexpr std::size_t adopted_together = 12;
static_assert(format::record_size_bound(adopted_together + 1) <= operation_log_bytes);
// These stay free for an undo record, of which a mount has at most one to expect at a time. The
// commit that it undoes has removed a pending segment and a tail at most.
constexpr std::size_t spare_entries = 2;

// The allocation groups that must be pinned to free the inode.
std::vector<std::uint64_t> alloc_groups_to_free(ByteView inode_block) {
  const InodeView view(inode_block);
  std::vector<std::uint64_t> alloc_groups{format::alloc_group_of(Unit::inode, view.number())};
  if (view.xattr_block() != 0) {
    alloc_groups.push_back(format::alloc_group_of(Unit::directory_block, view.xattr_block()));
  }
  for (std::size_t page = 0; page < format::small_count; ++page) {
    if (view.small(page) != 0) {
      alloc_groups.push_back(format::alloc_group_of(Unit::small_block, view.small(page)));
    }
  }
  return alloc_groups;
}

}  // namespace

void Orphans::warn_unless_reclaimed(Orphan orphan, const Status& status) {
  if (status) return;
  const Errc code = status.error().code;
  if (code == Errc::again || code == Errc::lost || code == Errc::shut_down) return;
  const bool is_damage = code == Errc::corrupt;
  if (is_damage && !meets_damage_.insert(orphan).second) return;
  log_warning(absl::StrCat("cannot reclaim ", orphan.is_segment() ? "segment " : "inode ",
                           orphan.number, ": ", status.error().message(),
                           is_damage ? "; run `plumeria fsck --repair`" : ""));
}

// A damaged block is logged once. Its entries wait until it has been repaired.
Task<Result<std::optional<BlockRef>>> Orphans::load(std::uint32_t slot, std::uint64_t number) {
  const format::BlockId id = format::orphan_block(slot, number);
  auto block = co_await cache_.get(id, slot_lock(slot));
  if (block) co_return std::move(*block);
  if (block.error().code != Errc::corrupt) co_return fail(std::move(block).error());
  if (damaged_.insert(id).second) {
    log_error(absl::StrCat(block.error().message(),
                           "; what stands in it is not reclaimed, so its space stays in use until "
                           "`plumeria fsck --repair`"));
  }
  co_return std::nullopt;
}

Task<Status> Orphans::start() {
  CO_TRY(slot_pin_, co_await clerk_.acquire(slot_lock(lease_.slot()), Mode::exclusive));
  for (std::uint64_t number = 0;; ++number) {
    CO_TRY(std::optional<BlockRef> block, co_await load(lease_.slot(), number));
    if (!block) {
      blocks_.emplace_back();
      continue;
    }
    const bool last = (*block)->never_written();
    blocks_.push_back(std::move(*block));
    for (std::size_t i = 0; i < format::orphans_per_block; ++i) {
      const Orphan orphan = format::orphan_at(blocks_.back().bytes(), i);
      if (orphan.kind == OrphanKind::none) {
        free_places_.push_back({number, i});
      } else if (!places_.emplace(orphan, Place{number, i}).second) {
        co_return fail(Errc::corrupt,
                       absl::StrCat(format::to_string(format::orphan_block(lease_.slot(), number)),
                                    " (an entry stands there twice)"));
      } else {
        // A pending segment that the former owner of the slot did not live to record has no owner.
        if (orphan.kind == OrphanKind::pending_segment) inherited_.push_back(orphan);
        look_at(orphan);
      }
    }
    if (last) break;
  }
  std::reverse(free_places_.begin(), free_places_.end());  // the lowest places are used first
  co_return Status();
}

Task<Status> Orphans::reserve_entries(std::size_t count) {
  while (free_places_.size() < count + spare_entries) {
    const std::uint64_t number = blocks_.size();
    CO_TRY(std::optional<BlockRef> block, co_await load(lease_.slot(), number));
    if (number != blocks_.size()) continue;  // Another operation was faster.
    blocks_.push_back(block ? std::move(*block) : BlockRef());
    if (!block) continue;
    std::vector<Place> fresh;
    for (std::size_t i = format::orphans_per_block; i-- > 0;) fresh.push_back({number, i});
    free_places_.insert(free_places_.begin(), fresh.begin(), fresh.end());
  }
  co_return Status();
}

MutableByteView Orphans::edit(Transaction& transaction, std::uint64_t block) {
  MutableByteView bytes = transaction.edit(blocks_[block]);
  if (format::type_of(bytes) == format::BlockType::none) {
    format::format_block(bytes, format::BlockType::orphan_list, lease_.slot(), 1);
  }
  return bytes;
}

void Orphans::add(Transaction& transaction, Orphan orphan) {
  if (places_.contains(orphan)) return;
  CHECK(!free_places_.empty());
  const Place place = free_places_.back();
  free_places_.pop_back();
  format::set_orphan(edit(transaction, place.block), place.index, orphan);
  places_.emplace(orphan, place);
}

void Orphans::remove(Transaction& transaction, Orphan orphan) {
  const auto entry = places_.find(orphan);
  if (entry == places_.end()) return;
  format::set_orphan(edit(transaction, entry->second.block), entry->second.index, Orphan{});
  free_places_.push_back(entry->second);
  places_.erase(entry);
  trees_of_.erase(orphan);
}

std::array<std::uint64_t, 2> Orphans::segments_of(const InodeView& inode, const File& file) {
  const bool has_table = format::ExpectedData::of(inode).has_table();
  return {inode.data_segment(),
          has_table ? format::length_table_of(inode.data_segment()) : file.changes().segment};
}

void Orphans::let_go(Transaction& transaction, InodeNumber file, std::uint64_t segment) {
  remove(transaction, Orphan{OrphanKind::tail, raw(file)});
  remove(transaction, Orphan{OrphanKind::pending_segment, segment});
  add(transaction, Orphan{OrphanKind::segment, segment});
}

void Orphans::note_tree(const BlockRef& inode) {
  const InodeView view(inode.bytes());
  const Orphan orphan{OrphanKind::inode, view.number()};
  if (view.quota_id() != QuotaId::none && places_.contains(orphan)) {
    trees_of_[orphan] = view.quota_id();
  }
}

std::set<QuotaId> Orphans::trees() const {
  std::set<QuotaId> all;
  for (const auto& [orphan, tree] : trees_of_) {
    if (!meets_damage_.contains(orphan)) all.insert(tree);
  }
  return all;
}

void Orphans::reclaim_when_unused(InodeNumber inode) {
  if (const BlockRef block = inodes_.cached(inode)) note_tree(block);
  if (!is_held_here(inode)) return look_at(Orphan{OrphanKind::inode, raw(inode)});
  if (!files_[inode].is_open()) forget_due_ = world_.clock.now() + forget_timeout;
}

void Orphans::use_ended(InodeNumber inode) {
  held_.release_soon(inode);
  if (held_here_.erase(inode) > 0 && !free_at_once(inode)) reclaim_when_unused(inode);
}

// A file that is open may stay so for long. This mount then frees it, so that its space comes back
// at the close and not at the other mount's next retry. A read-only mount cannot.
bool Orphans::may_take(InodeNumber inode) {
  if (!held_.is_held(inode)) return true;
  if (files_[inode].is_open() && !lease_.is_read_only()) held_here_.insert(inode);
  upcalls_.prune(inode);
  return false;
}

void Orphans::unmounted() {
  held_.unmounted();
  const std::vector<InodeNumber> inodes(held_here_.begin(), held_here_.end());
  for (const InodeNumber inode : inodes) use_ended(inode);
  forget_due_ = {};
}

bool Orphans::is_busy() const {
  if (stopping_) return false;
  const TimePoint now = world_.clock.now();
  if (reclaiming_since_) return now - *reclaiming_since_ < timeout;
  return !queue_.empty() || !retries_.empty() || (!held_here_.empty() && now < forget_due_);
}

void Orphans::look_at(Orphan orphan) {
  queue_.push_back({orphan, retry_pause_min});
  wake_.notify_all();
}

void Orphans::look_at_all(bool is_routine) {
  for (const auto& [orphan, place] : places_) {
    if (orphan.kind == OrphanKind::pending_segment || meets_damage_.contains(orphan)) continue;
    queue_.push_back({orphan, {}, is_routine});
  }
  for (const Orphan orphan : inherited_) queue_.push_back({orphan});
  if (!queue_.empty()) wake_.notify_all();
}

void Orphans::look_at_tree(QuotaId tree) {
  for (const auto& [orphan, its_tree] : trees_of_) {
    if (its_tree == tree && !meets_damage_.contains(orphan)) queue_.push_back({orphan});
  }
  if (!queue_.empty()) wake_.notify_all();
}

bool Orphans::is_worth_waiting(TimePoint until) const {
  const TimePoint now = world_.clock.now();
  const bool is_stuck = reclaiming_since_ && !is_discarding_ && now - *reclaiming_since_ >= timeout;
  return now < until && !is_stuck && !stopping_ && clerk_.usable();
}

Task<void> Orphans::wait_for_queue(TimePoint until) {
  const std::uint64_t last = attempts_begun_ + queue_.size();
  while (attempts_ended_ < last && is_worth_waiting(until)) co_await sleep_for(world_, 1ms);
}

// Each step waits only for what is there when it begins, because files may be removed all the time.
Task<void> Orphans::catch_up(TimePoint until) {
  co_await wait_for_queue(until);
  const TimePoint forgotten = std::min(until, forget_due_);
  while (!held_here_.empty() && is_worth_waiting(forgotten)) co_await sleep_for(world_, 1ms);
  co_await wait_for_queue(until);
  if (!retries_.empty()) {
    const TimePoint retried = std::min(until, world_.clock.now() + early_retries_time);
    while (is_busy() && is_worth_waiting(retried)) co_await sleep_for(world_, 1ms);
  }
  co_await wait_for_queue(until);  // for the segments of the inodes that were freed
}

Task<void> Orphans::wait_for_discards() {
  const auto first = places_.lower_bound(Orphan{OrphanKind::segment, 0});
  if (first == places_.end() || first->first.kind != OrphanKind::segment) co_return;
  co_await wait_for_queue(world_.clock.now() + timeout);
}

void Orphans::abandon(std::uint64_t segment) {
  look_at(inherited_.emplace_back(Orphan{OrphanKind::pending_segment, segment}));
}

void Orphans::stop() {
  stopping_ = true;
  wake_.notify_all();
}

Task<void> Orphans::run() {
  TimePoint next_retry = world_.clock.now();
  while (!stopping_) {
    while (!retries_.empty() && retries_.begin()->first <= world_.clock.now()) {
      queue_.push_back(retries_.extract(retries_.begin()).mapped());
    }
    while (!queue_.empty() && !stopping_) {
      const std::size_t tries = co_await reclaim_some();
      if (queue_.size() >= inodes_together) co_await yield_to(world_.executor);
      if (tries < 2 || queue_.size() >= inodes_together) continue;
      co_await sleep_for(world_, removals_gathered_for);
      break;
    }
    if (stopping_) break;
    if (world_.clock.now() >= next_retry) {
      next_retry = world_.clock.now() + retry_interval;
      look_at_all(/*is_routine=*/true);
      co_await adopt_if_responsible();
    }
    if (!queue_.empty()) continue;
    if (stopping_) break;
    const TimePoint due =
        retries_.empty() ? next_retry : std::min(next_retry, retries_.begin()->first);
    const TimerId timer = world_.executor.at(due, [this] { wake_.notify_all(); });
    co_await wake_.next();
    world_.executor.cancel(timer);  // It must not outlive us.
  }
}

// Reclaims the first entries of the queue together. Inodes share one message for their open locks,
// and segments share their flushes. Returns how many open locks were tried.
Task<std::size_t> Orphans::reclaim_some() {
  std::vector<Attempt> inodes;
  std::vector<Orphan> segments, tails;
  for (; !queue_.empty() && inodes.size() + tails.size() < inodes_together &&
         segments.size() < segments_together;
       queue_.pop_front(), ++attempts_begun_) {
    const Orphan next = queue_.front().orphan;
    if (next.kind == OrphanKind::inode) {
      inodes.push_back(queue_.front());
    } else if (places_.contains(next)) {
      (next.kind == OrphanKind::tail ? tails : segments).push_back(next);
    } else {
      std::erase(inherited_, next);
    }
  }
  reclaiming_since_ = world_.clock.now();
  if (!segments.empty()) {
    is_discarding_ = true;
    const Status status = co_await reclaim_segments(segments);
    is_discarding_ = false;
    discarded_at_ = world_.clock.now();
    warn_unless_reclaimed(segments.front(), status);
  }
  for (const Orphan tail : tails) {
    reclaiming_since_ = world_.clock.now();
    const Status status = co_await discard_tail(tail);
    warn_unless_reclaimed(tail, status);
  }
  const std::size_t tries = co_await reclaim_inodes(std::move(inodes));
  reclaiming_since_.reset();
  attempts_ended_ = attempts_begun_;
  co_return tries;
}

LogPosition Orphans::log_end_without_reclaiming() const {
  return log_.end() == reclaiming_end_ ? before_reclaiming_ : log_.end();
}

Result<LogPosition> Orphans::log_reclaiming(Transaction& transaction,
                                            wal::Reservation& reservation) {
  const LogPosition before = log_end_without_reclaiming();
  TRY(reclaiming_end_, transaction.commit(reservation));
  before_reclaiming_ = before;
  return reclaiming_end_;
}

Task<Status> Orphans::drop_entry(Orphan orphan, bool has_lock) {
  if (!places_.contains(orphan)) co_return Status();
  CO_TRY(wal::Reservation reservation,
         co_await log_.reserve(operation_log_bytes, /*for_revoke=*/has_lock));
  Transaction transaction(cache_);
  remove(transaction, orphan);
  CO_TRY_STATUS(log_reclaiming(transaction, reservation));
  co_return Status();
}

// Each entry was written by the transaction that took the segment from its file, or by a dead mount
// that did not live to give it to one: nobody owns it.
Task<Status> Orphans::reclaim_segments(std::vector<Orphan> segments) {
  CO_TRY_STATUS(co_await log_.sync_all());
  std::vector<Orphan> discarded;
  if (disk_.traits().is_write_through) {
    std::vector<Task<Status>> discards;
    for (const Orphan orphan : segments) discards.push_back(discard_segment(orphan));
    const std::vector<Status> results = co_await gather(world_.executor, std::move(discards));
    for (std::size_t i = 0; i < segments.size(); ++i) {
      if (results[i]) discarded.push_back(segments[i]);
    }
  } else {
    for (const Orphan orphan : segments) {
      const Status status = co_await discard_segment(orphan);
      if (status) discarded.push_back(orphan);
      if (stopping_) break;
    }
  }
  // The discards must be durable before the entries are removed.
  CO_TRY_STATUS(co_await disk_.flush_retained());
  for (const Orphan orphan : discarded) {
    CO_TRY_STATUS(co_await drop_entry(orphan, /*has_lock=*/false));
    std::erase(inherited_, orphan);
  }
  co_return Status();
}

// Discards the space beyond the end of the file that a tail entry names, and removes the entry. The
// inode's number may have been reused by now. That does little harm, because the new file loses at
// most space that it has preallocated beyond its end. A file with uncommitted changes is skipped:
// either its commit removes the entry, or a later attempt does.
Task<Status> Orphans::discard_tail(Orphan tail) {
  const InodeNumber inode{tail.number};
  if (stopping_ || files_.needs_commit(inode)) co_return Status();
  CO_TRY(const Pin pin, co_await clerk_.acquire(inode_lock(inode), Mode::exclusive));
  CO_TRY(const BlockRef block, co_await inodes_.read(inode));
  if (files_.needs_commit(inode) || !has(tail)) co_return Status();
  const InodeView view(block.bytes());
  const disk::Segment segment{view.is_regular() ? view.data_segment() : 0};
  if (raw(segment) == 0) co_return co_await drop_entry(tail, /*has_lock=*/true);

  rarely<"fs: a tail that no commit has freed is discarded">();
  // Make the size durable first. Otherwise a crash could bring back a larger size without its data.
  CO_TRY_STATUS(co_await log_.sync_all());
  // The file's last page stays as it is. To clear its rest would free nothing, and a copy of the
  // store would take that for a write (docs/design/snapshots.md).
  const disk::Address behind{segment, std::min(page_up(view.size()), disk::segment_limit)};
  if (format::ExpectedData::of(view).has_table()) {
    const disk::SegmentRange range{segment, behind.offset, disk::segment_limit};
    CO_TRY_STATUS(co_await disk::withdraw_from_length_table(disk_, range, lease_.number()));
  }
  CO_TRY_STATUS(co_await disk_.discard(behind, ~std::uint64_t{0} - behind.offset, lease_.number()));
  CO_TRY_STATUS(co_await disk_.flush_retained());
  note_discard();
  CO_TRY(const std::uint64_t space, co_await disk_.allocated(segment));
  CO_TRY(wal::Reservation reservation, co_await log_.reserve(operation_log_bytes, true));
  Transaction transaction(cache_);
  InodeEditor(transaction.edit(block)).segment_bytes(space);
  remove(transaction, tail);
  CO_TRY_STATUS(log_reclaiming(transaction, reservation));
  co_return Status();
}

Task<Status> Orphans::discard_segment(Orphan segment) {
  const disk::Address whole{disk::Segment{segment.number}, 0};
  const Status status = co_await disk_.discard(whole, ~std::uint64_t{0}, lease_.number());
  warn_unless_reclaimed(segment, status);
  if (!stopping_) reclaiming_since_ = world_.clock.now();
  co_return status;
}

// An inode that is held here is looked at again when that ends.
bool Orphans::is_held_here(InodeNumber inode) {
  if (!held_.is_held(inode)) return false;
  held_here_.insert(inode);
  return true;
}

// The open locks are tried before any inode's lock is taken exclusively. Otherwise a mount that
// has the file open would lose its pages at every attempt. Returns how many were tried.
Task<std::size_t> Orphans::reclaim_inodes(std::vector<Attempt> attempts) {
  std::vector<Attempt> confirmed;
  for (const Attempt attempt : attempts) {
    if (stopping_) co_return 0;
    reclaiming_since_ = world_.clock.now();
    const Result<bool> is_due =
        co_await confirm(InodeNumber{attempt.orphan.number}, attempt.is_routine);
    if (!is_due) warn_unless_reclaimed(attempt.orphan, fail(is_due.error()));
    if (is_due && *is_due) confirmed.push_back(attempt);
  }
  // A mount that has taken an inode's lock since may have freed the inode and reused its number.
  std::erase_if(confirmed, [this](const Attempt& attempt) {
    const LockName name = inode_lock(InodeNumber{attempt.orphan.number});
    if (clerk_.held(name) != Mode::none) return false;
    retry_later(attempt);
    return true;
  });
  std::vector<Task<Status>> tries;
  std::size_t tried = 0;
  for (const Attempt attempt : confirmed) {
    const InodeNumber inode{attempt.orphan.number};
    if (!files_.is_never_shared(inode)) ++tried;
    tries.push_back(exclude_holders(inode));
  }
  const std::vector<Status> answers = co_await gather(world_.executor, std::move(tries));
  for (std::size_t i = 0; i < confirmed.size() && !stopping_; ++i) {
    const InodeNumber inode{confirmed[i].orphan.number};
    reclaiming_since_ = world_.clock.now();
    Status status = answers[i];
    if (status) status = co_await reclaim_inode(inode);
    if (!status && status.error().code == Errc::again) retry_later(confirmed[i]);
    warn_unless_reclaimed(confirmed[i].orphan, status);
    held_.release_unless_held(inode);
  }
  co_return tried;
}

void Orphans::retry_later(Attempt attempt) {
  if (attempt.pause == Duration::zero() || attempt.pause > retry_pause_max) return;
  retries_.emplace(world_.clock.now() + attempt.pause, Attempt{attempt.orphan, 4 * attempt.pause});
}

// Whether the inode has no links, and is not held here.
Task<Result<bool>> Orphans::confirm(InodeNumber inode, bool is_routine) {
  if (files_[inode].is_open() && is_held_here(inode)) co_return false;
  // To wait for the lock would end the lease of a silent mount that has the file open.
  if (is_routine && clerk_.held(inode_lock(inode)) == Mode::none) {
    const std::vector<LockName> names(1, inode_lock(inode));
    const std::size_t granted = co_await clerk_.prefetch(names, Mode::shared, Take::if_unused);
    if (granted == 0) co_return false;
  }
  CO_TRY(const Pin pin, co_await clerk_.acquire(inode_lock(inode), Mode::shared));
  CO_TRY(const BlockRef block, co_await load_orphan(inode));
  if (!block) co_return false;
  note_tree(block);
  if (!is_held_here(inode)) co_return true;
  // The kernel may have a dentry that another mount has removed or renamed.
  upcalls_.prune(inode);
  forget_due_ = world_.clock.now() + forget_timeout;
  co_return false;
}

// If the inode is free or has links, this drops its entry and returns an empty reference. Requires:
// the inode is pinned, or an unlink of its last link meanwhile would rely on the dropped entry.
Task<Result<BlockRef>> Orphans::load_orphan(InodeNumber inode) {
  CO_TRY(BlockRef block, co_await inodes_.read(inode));
  const InodeView view(block.bytes());
  if (!block->never_written() && !view.is_free() && view.links() == 0) co_return block;
  const Orphan orphan{OrphanKind::inode, raw(inode)};
  CO_TRY_STATUS(co_await drop_entry(orphan, /*has_lock=*/true));
  co_return BlockRef();
}

// Errc::again if a mount holds the inode. Success lasts only as long as the inode is pinned
// exclusively, because a mount needs the inode's lock to begin holding it.
Task<Status> Orphans::exclude_holders(InodeNumber inode) {
  if (is_held_here(inode)) co_return fail(Errc::again);
  if (files_.is_never_shared(inode)) co_return Status();
  const Result<Pin> pin = co_await clerk_.try_acquire(open_lock(inode), Mode::exclusive);
  if (pin) co_return Status();
  rarely<"fs: an orphan is held elsewhere">();
  co_return fail(pin.error());
}

Task<Status> Orphans::reclaim_inode(InodeNumber inode) {
  CO_TRY(const Pin pin, co_await clerk_.acquire(inode_lock(inode), Mode::exclusive));
  CO_TRY(BlockRef block, co_await load_orphan(inode));
  if (!block) co_return Status();
  CO_TRY_STATUS(co_await exclude_holders(inode));
  const InodeView view(block.bytes());
  if (view.is_quota_root()) {
    // Files that have links outside the tree outlive it, and nobody could lift their limit.
    CO_TRY(PinnedAccount account, co_await accounts_.pin(view.quota_id()));
    account.walked = 0;
    Transaction transaction(cache_);
    CO_TRY_STATUS(accounts_.end_quota(transaction, account, block));
  }
  if (view.is_directory()) CO_TRY_STATUS(co_await take_directory_apart(inode));
  // A recall reaches only the mount that lists the inode, which then waits for this pin.
  const QuotaId tree = view.quota_id();
  const bool is_listed = places_.contains(Orphan{OrphanKind::inode, raw(inode)});
  CO_TRY_STATUS(co_await free_inode(std::move(block)));
  if (tree != QuotaId::none && (!is_listed || clerk_.held(share_lock(tree)) == Mode::none)) {
    co_await accounts_.give_back(ledger_, tree);
  }
  co_return Status();
}

// Frees the index block by block from the right, so that a valid index remains after each step.
// Requires: the inode is pinned exclusively.
Task<Status> Orphans::take_directory_apart(InodeNumber inode) {
  constexpr std::uint64_t blocks_freed_at_once = 256;
  for (std::uint64_t steps = 1;; ++steps) {
    if (stopping_) co_return fail(Errc::shut_down);  // The next mount goes on with it.
    CO_TRY(const BlockRef block, co_await inodes_.load(inode));
    if (InodeView(block.bytes()).directory_levels() == 0) co_return Status();
    CO_TRY(DirectoryPath path, co_await directories_.rightmost_path(block));
    CO_TRY(wal::Reservation reservation, co_await log_.reserve(operation_log_bytes, true));
    CO_TRY(auto alloc_groups, co_await allocator_.pin_numbers(alloc_groups_of_path(path)));
    Transaction transaction(cache_);
    CO_TRY(const auto freed, directories_.free_rightmost(transaction, path, alloc_groups));
    CO_TRY_STATUS(log_reclaiming(transaction, reservation));
    for (const BlockRef& part : freed) allocator_.block_freed(part);
    alloc_groups.clear();
    reservation = {};
    if (steps % blocks_freed_at_once == 0) co_await yield_to(world_.executor);
  }
}

// Frees all blocks of extended attributes but the first, and returns that one. Returns an empty
// reference if there is none, or the blocks are damaged.
Task<Result<BlockRef>> Orphans::take_xattrs_apart(BlockRef inode_block) {
  auto all = co_await xattr_store_.load_xattrs(inode_block);
  if (!all && all.error().code != Errc::corrupt) co_return fail(std::move(all).error());
  if (!all) log_error(absl::StrCat(all.error().message(), "; its space stays in use"));
  if (!all || all->blocks.empty()) co_return BlockRef();
  std::erase_if(all->xattrs,
                [](const auto& xattr) { return xattr.first != format::target_end_name; });
  CO_TRY_STATUS(co_await xattr_store_.free_spare_xattr_blocks(inode_block, &*all));
  co_return all->blocks.front();
}

// Requires: the inode is pinned exclusively, has no links, and no mount holds it.
Task<Status> Orphans::free_inode(BlockRef block) {
  CO_TRY(const BlockRef xattrs, co_await take_xattrs_apart(block));
  CO_TRY(wal::Reservation reservation, co_await log_.reserve(freeing_log_bytes, true));
  std::vector<std::uint64_t> numbers = alloc_groups_to_free(block.bytes());
  CO_TRY(auto alloc_groups, co_await allocator_.pin_numbers(std::move(numbers)));
  CO_TRY_STATUS(co_await reserve_entries(2));
  co_return log_free(block, xattrs, alloc_groups, reservation);
}

// Frees a file that only this mount has known, if that needs no wait. The background task may be
// busy for so long that the data of a short-lived file would be written meanwhile.
bool Orphans::free_at_once(InodeNumber inode) {
  if (!files_.is_never_shared(inode) || held_.is_held(inode)) return false;
  if (free_places_.size() < 2 + spare_entries || stopping_) return false;
  const auto pin = clerk_.try_local(inode_lock(inode), Mode::exclusive);
  const BlockRef block = pin ? inodes_.find(inode) : BlockRef();
  if (!block) return false;
  const InodeView view(block.bytes());
  if (view.links() > 0 || view.is_directory() || view.xattr_block() != 0) return false;
  const std::vector<std::uint64_t> numbers = alloc_groups_to_free(block.bytes());
  if (std::ranges::count(numbers, numbers.front()) != std::ssize(numbers)) return false;
  auto alloc_group = allocator_.try_pin(numbers.front());
  auto reservation = log_.try_reserve(freeing_log_bytes);
  if (!alloc_group || !reservation) return false;
  std::vector<PinnedAllocGroup> alloc_groups;
  alloc_groups.push_back(std::move(*alloc_group));
  return log_free(block, BlockRef(), alloc_groups, *reservation).has_value();
}

// Frees the inode, its small blocks, and `xattrs`, its last block of extended attributes, if it has
// one. Requires: it has no directory blocks, and the list has two free entries for its segments.
Status Orphans::log_free(const BlockRef& block, const BlockRef& xattrs,
                         const std::vector<PinnedAllocGroup>& alloc_groups,
                         wal::Reservation& reservation) {
  Transaction transaction(cache_);
  const MutableByteView bytes = transaction.edit(block);
  const InodeView view(bytes);
  const InodeNumber inode{view.number()};
  std::vector<std::uint64_t> small_blocks;
  for (std::size_t page = 0; page < format::small_count; ++page) {
    if (view.small(page) == 0) continue;
    small_blocks.push_back(view.small(page));
    TRY_STATUS(allocator_.free(transaction, alloc_groups, Unit::small_block, view.small(page), 0));
  }
  if (xattrs) {
    TRY_STATUS(allocator_.free(transaction, alloc_groups, Unit::directory_block, view.xattr_block(),
                               xattrs->version() + 1));
  }
  const auto segments = segments_of(view, files_[inode]);
  const std::uint64_t generation = view.generation(), version = format::version_of(bytes) + 1;
  format::format_block(bytes, format::BlockType::inode, raw(inode), version);
  InodeEditor(bytes).generation(generation);
  TRY_STATUS(allocator_.free(transaction, alloc_groups, Unit::inode, raw(inode), version));
  for (const std::uint64_t segment : segments) {
    if (segment != 0) let_go(transaction, inode, segment);
  }
  remove(transaction, Orphan{OrphanKind::inode, raw(inode)});
  TRY(const LogPosition position, log_reclaiming(transaction, reservation));
  if (xattrs) allocator_.block_freed(xattrs);
  allocator_.small_blocks_freed(small_blocks, position);
  data_cache_.invalidate(inode);
  files_.freed(inode);
  for (const std::uint64_t segment : segments) {
    if (segment != 0) look_at(Orphan{OrphanKind::segment, segment});
  }
  return {};
}

// The clerk keeps the lock, and the server refuses it to others without asking this mount.
Task<Status> Orphans::try_lock(LockName name) {
  const Result<Pin> pin = co_await clerk_.try_acquire(name, Mode::exclusive);
  if (!pin) co_return fail(pin.error());
  co_return Status();
}

// If every mount tried every slot, the work would grow with the square of their number.
Task<void> Orphans::adopt_if_responsible() {
  if (lease_.slot() >= slots_that_always_adopt) {
    const Status is_responsible = co_await try_lock(adoption_lock);
    if (!is_responsible) co_return;
  }
  co_await adopt_foreign_lists(Lists::due);
}

Task<void> Orphans::adopt_foreign_lists(Lists which) {
  const Mutex::Guard guard = co_await adopting_.lock();
  Result<Pin> pin = co_await accounts_.begin_adoption();
  if (!pin) co_return;
  co_await adopt_all_ownerless(which);
  accounts_.end_adoption(*std::move(pin));
}

// The segments of the ledgers follow those of the lists, and a slot may have only one of the two.
Task<void> Orphans::adopt_all_ownerless(Lists which) {
  static_assert(format::ledger_segment_base == format::orphan_segment_base + format::slot_limit);
  constexpr disk::Segment end{format::ledger_segment_base + format::slot_limit};
  std::set<std::uint32_t> seen;
  seen.insert(lease_.slot());
  for (const auto& [slot, due] : due_at_) {
    if (which == Lists::due && world_.clock.now() < due) seen.insert(slot);
  }
  for (std::uint64_t next = format::orphan_segment_base; !stopping_;) {
    const auto segments = co_await disk_.list_segments(disk::Segment{next}, lists_at_once);
    if (!segments) co_return;
    std::vector<std::uint32_t> slots;
    for (const disk::Segment segment : *segments) {
      const auto slot = static_cast<std::uint32_t>(raw(segment) % format::slot_limit);
      if (segment < end && seen.insert(slot).second) slots.push_back(slot);
    }
    const bool are_last = segments->size() < lists_at_once || segments->back() >= end;
    const Status adopted = co_await adopt_ownerless(std::move(slots));
    if (!adopted || are_last) co_return;
    next = raw(segments->back()) + 1;
  }
}

// A slot has no owner if its lock can be had. The tries share one message. The only error is
// Errc::lost; a list that fails otherwise waits for the next round.
Task<Status> Orphans::adopt_ownerless(std::vector<std::uint32_t> slots) {
  std::vector<Task<Status>> tries;
  for (const std::uint32_t slot : slots) tries.push_back(try_lock(slot_lock(slot)));
  const std::vector<Status> answers = co_await gather(world_.executor, std::move(tries));
  for (std::size_t i = 0; i < slots.size(); ++i) {
    Status status = answers[i];
    if (status) status = co_await adopt(slots[i]);
    if (!status && status.error().code == Errc::lost) co_return status;
  }
  co_return Status();
}

Task<Status> Orphans::adopt(std::uint32_t slot) {
  CO_TRY(Pin pin, co_await clerk_.try_acquire(slot_lock(slot), Mode::exclusive));
  due_at_.erase(slot);  // After an error the next round tries again.
  if (accounts_.are_known_to_exist() && !planted(Fault::quota_ledger_not_adopted)) {
    Ledger ledger(cache_, slot);
    CO_TRY_STATUS(co_await accounts_.adopt(ledger));
  }
  CO_TRY(std::optional<BlockRef> first, co_await load(slot, 0));
  const bool is_empty = first && (*first)->version() == empty_at_[slot];
  for (std::uint64_t number = 0; !is_empty; ++number) {
    CO_TRY(std::optional<BlockRef> block, co_await load(slot, number));
    if (!block) continue;
    if ((*block)->never_written()) break;
    for (std::size_t i = 0; i < format::orphans_per_block; ++i) {
      if (format::orphan_at(block->bytes(), i).kind == OrphanKind::none) continue;
      CO_TRY_STATUS(co_await adopt_some(*block, i));
    }
  }
  if (first) empty_at_[slot] = (*first)->version();
  due_at_[slot] = world_.clock.now() + (slowdown_of(slot) - 1) * retry_interval;
  first.reset();
  pin.drop();
  clerk_.give_back(slot_lock(slot));
  co_return Status();
}

// Adopts entries of a block of another list, starting at `first`. A revoke may be waiting for a
// call that waits for this (fs/space/shares.h).
Task<Status> Orphans::adopt_some(BlockRef block, std::size_t first) {
  CO_TRY(wal::Reservation reservation,
         co_await log_.reserve(operation_log_bytes, /*for_revoke=*/true));
  CO_TRY_STATUS(co_await reserve_entries(adopted_together));
  Transaction transaction(cache_);
  MutableByteView bytes = transaction.edit(block);
  for (std::size_t i = first; i < first + adopted_together && i < format::orphans_per_block; ++i) {
    Orphan orphan = format::orphan_at(bytes, i);
    if (orphan.kind == OrphanKind::none) continue;
    format::set_orphan(bytes, i, Orphan{});
    // A pending segment has lost its owner with the slot.
    if (orphan.kind == OrphanKind::pending_segment) orphan.kind = OrphanKind::segment;
    rarely<"fs: an orphan of a dead mount is adopted">();
    add(transaction, orphan);
    look_at(orphan);
  }
  CO_TRY_STATUS(log_reclaiming(transaction, reservation));
  co_return Status();
}

}  // namespace plumeria::fs
