#include "fs/namespace/orphans.h"

#include <algorithm>

#include "base/check.h"
#include "base/log.h"
#include "base/rare.h"
#include "format/log_record.h"
#include "fs/alloc/allocator.h"
#include "fs/data/data_cache.h"
#include "fs/namespace/directory.h"
#include "fs/xattr/xattr_blocks.h"

namespace plumeria::fs {
namespace {

// How often orphans that somebody else has open, and lists of slots without owner, are looked at
// again.
constexpr Duration retry_interval = 5s;
// This many segments share the two flushes that it takes to free one.
constexpr std::size_t segments_together = disk::flushed_singly_max / 2;
constexpr std::size_t inodes_together = 256, lists_at_once = 64;
// The most entries that one record adopts. Each may go to a different block of our list, and each
// such block may be logged whole.
constexpr std::size_t adopted_together = 12;
static_assert(format::record_size_bound(adopted_together + 1) <= operation_log_bytes);

void warn_unless_reclaimed(Orphan orphan, const Status& status) {
  if (status) return;
  const Errc code = status.error().code;
  if (code == Errc::again || code == Errc::lost || code == Errc::shut_down) return;
  log_warning(absl::StrCat("cannot reclaim ",
                           orphan.kind == OrphanKind::inode ? "inode " : "segment ", orphan.number,
                           ": ", status.error().message()));
}

}  // namespace

Orphans::Orphans(Core& core) : core_(core), wake_(core.world.executor) {}

// A damaged block is logged once. Its entries wait until it has been repaired.
Task<Result<std::optional<BlockRef>>> Orphans::load(std::uint32_t slot, std::uint64_t number) {
  const format::BlockId id = format::orphan_block(slot, number);
  auto block = co_await core_.cache.get(id, slot_lock(slot));
  if (block) co_return std::move(*block);
  if (block.error().code != Errc::corrupt) co_return fail(std::move(block).error());
  if (damaged_.insert(id).second) {
    log_error(absl::StrCat(block.error().message(),
                           "; what stands in it is not reclaimed, so its space stays in use"));
  }
  co_return std::nullopt;
}

Task<Status> Orphans::start() {
  auto pin = co_await core_.clerk.acquire(slot_lock(core_.slot), Mode::exclusive);
  if (!pin) co_return fail(std::move(pin).error());
  slot_pin_ = std::move(*pin);
  for (std::uint64_t number = 0;; ++number) {
    CO_TRY(std::optional<BlockRef> block, co_await load(core_.slot, number));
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
                       absl::StrCat(format::to_string(format::orphan_block(core_.slot, number)),
                                    " (an entry stands there twice)"));
      } else {
        // A pending segment that the former owner of the slot did not live to record has no owner.
        if (orphan.kind == OrphanKind::pending_segment) inherited_.push_back(orphan);
        queue_.push_back(orphan);
      }
    }
    if (last) break;
  }
  std::reverse(free_places_.begin(), free_places_.end());  // the lowest places are used first
  co_return Status();
}

Task<Status> Orphans::reserve_entries(std::size_t count) {
  while (free_places_.size() < count) {
    const std::uint64_t number = blocks_.size();
    CO_TRY(std::optional<BlockRef> block, co_await load(core_.slot, number));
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
    format::format_block(bytes, format::BlockType::orphan_list, core_.slot, 1);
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
}

void Orphans::let_go(Transaction& transaction, std::uint64_t segment) {
  remove(transaction, Orphan{OrphanKind::pending_segment, segment});
  add(transaction, Orphan{OrphanKind::segment, segment});
}

void Orphans::look_at(Orphan orphan) {
  queue_.push_back(orphan);
  wake_.notify_all();
}

void Orphans::abandon(std::uint64_t segment) {
  look_at(inherited_.emplace_back(Orphan{OrphanKind::pending_segment, segment}));
}

void Orphans::stop() {
  stopping_ = true;
  wake_.notify_all();
}

Task<void> Orphans::run() {
  TimePoint next_retry = core_.world.clock.now();
  while (!stopping_) {
    while (!queue_.empty() && !stopping_) co_await reclaim_some();
    if (stopping_) break;
    if (core_.world.clock.now() >= next_retry) {
      next_retry = core_.world.clock.now() + retry_interval;
      for (const auto& [orphan, place] : places_) {
        if (orphan.kind != OrphanKind::pending_segment) queue_.push_back(orphan);
      }
      queue_.insert(queue_.end(), inherited_.begin(), inherited_.end());
      co_await adopt_foreign_lists();
      if (!queue_.empty()) continue;
    }
    if (stopping_) break;
    const TimerId timer = core_.world.executor.at(next_retry, [this] { wake_.notify_all(); });
    co_await wake_.next();
    core_.world.executor.cancel(timer);  // It must not outlive us.
  }
}

// Reclaims the first entries of the queue together. Inodes share one message for their open locks,
// and segments share their flushes.
Task<void> Orphans::reclaim_some() {
  std::vector<Orphan> inodes, segments;
  std::vector<LockName> open_locks;
  for (; !queue_.empty() && inodes.size() < inodes_together && segments.size() < segments_together;
       queue_.pop_front()) {
    const Orphan next = queue_.front();
    if (next.kind == OrphanKind::inode) {
      const InodeNumber inode{next.number};
      if (is_in_use_here(inode)) continue;
      inodes.push_back(next);
      if (!core_.never_shared.contains(inode)) open_locks.push_back(open_lock(inode));
    } else if (places_.contains(next)) {
      segments.push_back(next);
    } else {
      std::erase(inherited_, next);
    }
  }
  reclaiming_since_ = core_.world.clock.now();
  if (!segments.empty()) {
    const Status status = co_await reclaim_segments(segments);
    warn_unless_reclaimed(segments.front(), status);
  }
  if (open_locks.size() > 1 && !stopping_) {
    co_await core_.clerk.prefetch(std::move(open_locks), Mode::exclusive, /*is_try=*/true);
  }
  for (const Orphan inode : inodes) {
    if (stopping_) break;
    reclaiming_since_ = core_.world.clock.now();
    const Status status = co_await reclaim_inode(InodeNumber{inode.number});
    warn_unless_reclaimed(inode, status);
  }
  reclaiming_since_.reset();
}

LogPosition Orphans::log_end_without_reclaiming() const {
  return core_.log.end() == reclaiming_end_ ? before_reclaiming_ : core_.log.end();
}

Result<LogPosition> Orphans::commit_reclaiming(Transaction& transaction,
                                               wal::Reservation& reservation) {
  const LogPosition before = log_end_without_reclaiming();
  TRY(reclaiming_end_, transaction.commit(reservation));
  before_reclaiming_ = before;
  return reclaiming_end_;
}

Task<Status> Orphans::drop_entry(Orphan orphan, bool has_lock) {
  if (!places_.contains(orphan)) co_return Status();
  auto reservation = co_await core_.log.reserve(operation_log_bytes, /*for_revoke=*/has_lock);
  if (!reservation) co_return fail(std::move(reservation).error());
  Transaction transaction(core_.cache);
  remove(transaction, orphan);
  auto position = commit_reclaiming(transaction, *reservation);
  if (!position) co_return fail(std::move(position).error());
  co_return Status();
}

// Each entry was written by the transaction that took the segment from its file, or by a dead mount
// that did not live to give it to one: nobody owns it.
Task<Status> Orphans::reclaim_segments(std::vector<Orphan> segments) {
  CO_TRY_STATUS(co_await core_.log.sync_all());
  std::vector<Orphan> discarded;
  if (core_.disk.traits().is_write_through) {
    std::vector<Task<Status>> discards;
    for (const Orphan orphan : segments) discards.push_back(discard_segment(orphan));
    const std::vector<Status> results = co_await gather(core_.world.executor, std::move(discards));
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
  CO_TRY_STATUS(co_await core_.disk.flush_retained());
  for (const Orphan orphan : discarded) {
    CO_TRY_STATUS(co_await drop_entry(orphan, /*has_lock=*/false));
    std::erase(inherited_, orphan);
  }
  co_return Status();
}

Task<Status> Orphans::discard_segment(Orphan segment) {
  const disk::Address whole{disk::Segment{segment.number}, 0};
  const Status status = co_await core_.disk.discard(whole, ~std::uint64_t{0}, core_.lease);
  warn_unless_reclaimed(segment, status);
  if (!stopping_) reclaiming_since_ = core_.world.clock.now();
  co_return status;
}

// An inode that is in use here is looked at again when that use ends.
bool Orphans::is_in_use_here(InodeNumber inode) {
  if (core_.removed_directories.contains(inode)) return true;
  FileState* file = core_.find_file(inode);
  if (file == nullptr || file->handles == 0) return false;
  file->reclaim_on_close = true;
  return true;
}

// Errc::again if another mount has it open.
Task<Result<Pin>> Orphans::keep_openers_out(InodeNumber inode) {
  if (core_.never_shared.contains(inode)) co_return Pin();
  auto open = co_await core_.clerk.try_acquire(open_lock(inode), Mode::exclusive);
  if (!open) rarely<"fs: an orphan is open elsewhere">();
  co_return open;
}

Task<Status> Orphans::reclaim_inode(InodeNumber inode) {
  const Orphan orphan{OrphanKind::inode, raw(inode)};
  if (is_in_use_here(inode)) co_return fail(Errc::again);
  // This is only a hint so far. But without it, a mount that has the file open would lose its pages
  // with the inode's lock at every attempt.
  CO_TRY_STATUS(co_await keep_openers_out(inode));
  auto pin = co_await core_.clerk.acquire(inode_lock(inode), Mode::exclusive);
  if (!pin) co_return fail(std::move(pin).error());
  auto block = co_await core_.cache.get(format::inode_block(raw(inode)), inode_lock(inode));
  if (!block) co_return fail(std::move(block).error());
  const format::InodeView view(block->bytes());
  if ((*block)->never_written() || view.is_free() || view.links() > 0) {
    // Drop the entry while the inode is pinned. Otherwise an operation that removes the last link
    // meanwhile would rely on this entry.
    co_return co_await drop_entry(orphan, /*has_lock=*/true);
  }
  if (is_in_use_here(inode)) co_return fail(Errc::again);
  CO_TRY(const Pin open_pin, co_await keep_openers_out(inode));
  if (view.is_directory()) CO_TRY_STATUS(co_await take_directory_apart(inode));
  co_return co_await free_inode(inode, std::move(*block));
}

// Frees the index block by block from the right, so that a valid index remains after each step.
// Requires: the inode is pinned exclusively.
Task<Status> Orphans::take_directory_apart(InodeNumber inode) {
  for (;;) {
    if (stopping_) co_return fail(Errc::shut_down);  // The next mount goes on with it.
    auto block = co_await core_.load_inode(inode);
    if (!block) co_return fail(std::move(block).error());
    if (format::InodeView(block->bytes()).directory_levels() == 0) co_return Status();
    auto path = co_await rightmost_path(core_, *block);
    if (!path) co_return fail(std::move(path).error());
    auto reservation = co_await core_.log.reserve(operation_log_bytes, true);
    if (!reservation) co_return fail(std::move(reservation).error());
    auto alloc_groups = co_await core_.allocator->pin_numbers(alloc_groups_of_path(*path));
    if (!alloc_groups) co_return fail(std::move(alloc_groups).error());
    Transaction transaction(core_.cache);
    const std::vector<BlockRef> freed = free_rightmost(core_, transaction, *path, *alloc_groups);
    auto position = commit_reclaiming(transaction, *reservation);
    if (!position) co_return fail(std::move(position).error());
    for (const BlockRef& part : freed) core_.allocator->block_freed(part);
  }
}

// Frees all blocks of extended attributes but the first, and returns that one. Returns an empty
// reference if there is none, or the blocks are damaged.
Task<Result<BlockRef>> Orphans::take_xattrs_apart(BlockRef inode_block) {
  auto all = co_await load_xattrs(core_, inode_block);
  if (!all && all.error().code != Errc::corrupt) co_return fail(std::move(all).error());
  if (!all) log_error(absl::StrCat(all.error().message(), "; its space stays in use"));
  if (!all || all->blocks.empty()) co_return BlockRef();
  std::erase_if(all->xattrs,
                [](const auto& xattr) { return xattr.first != format::target_end_name; });
  CO_TRY_STATUS(co_await free_spare_xattr_blocks(core_, inode_block, &*all));
  co_return all->blocks.front();
}

// Requires: the inode is pinned exclusively, has no links, and nobody has it open.
Task<Status> Orphans::free_inode(InodeNumber inode, BlockRef block) {
  const Orphan orphan{OrphanKind::inode, raw(inode)};
  CO_TRY(const BlockRef xattrs, co_await take_xattrs_apart(block));
  auto reservation = co_await core_.log.reserve(freeing_log_bytes, true);
  if (!reservation) co_return fail(std::move(reservation).error());
  std::vector<std::uint64_t> numbers = alloc_groups_to_free(block.bytes());
  auto alloc_groups = co_await core_.allocator->pin_numbers(std::move(numbers));
  if (!alloc_groups) co_return fail(std::move(alloc_groups).error());
  CO_TRY_STATUS(co_await reserve_entries(2));
  Transaction transaction(core_.cache);
  const FreedInode freed = free_inode_in(core_, transaction, block, xattrs, *alloc_groups);
  remove(transaction, orphan);
  auto position = commit_reclaiming(transaction, *reservation);
  if (!position) co_return fail(std::move(position).error());
  if (xattrs) core_.allocator->block_freed(xattrs);
  after_free(core_, inode, freed, *position);
  co_return Status();
}

std::vector<std::uint64_t> alloc_groups_to_free(ByteView inode_block) {
  const format::InodeView view(inode_block);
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

FreedInode free_inode_in(Core& core, Transaction& transaction, const BlockRef& block,
                         const BlockRef& xattrs,
                         const std::vector<PinnedAllocGroup>& alloc_groups) {
  const auto alloc_group_with = [&alloc_groups](std::uint64_t number) -> const PinnedAllocGroup& {
    const auto found =
        std::find_if(alloc_groups.begin(), alloc_groups.end(),
                     [number](const PinnedAllocGroup& p) { return p.number == number; });
    CHECK(found != alloc_groups.end());
    return *found;
  };
  FreedInode freed;
  MutableByteView bytes = transaction.edit(block);
  const format::InodeView view(bytes);
  const std::uint64_t number = view.number();
  const std::uint64_t generation = view.generation();
  const std::uint64_t version = format::version_of(bytes) + 1;
  for (std::size_t page = 0; page < format::small_count; ++page) {
    if (view.small(page) == 0) continue;
    freed.small_blocks.push_back(view.small(page));
    core.allocator->free(
        transaction, alloc_group_with(format::alloc_group_of(Unit::small_block, view.small(page))),
        Unit::small_block, view.small(page), 0);
  }
  if (xattrs) {
    core.allocator->free(
        transaction,
        alloc_group_with(format::alloc_group_of(Unit::directory_block, view.xattr_block())),
        Unit::directory_block, view.xattr_block(), xattrs->version() + 1);
  }
  if (view.data_segment() != 0) freed.segments.push_back(view.data_segment());
  if (const FileState* file = core.find_file(InodeNumber{number});
      file != nullptr && file->segment != 0) {
    freed.segments.push_back(file->segment);
  }
  for (std::uint64_t segment : freed.segments) core.orphans->let_go(transaction, segment);
  format::format_block(bytes, format::BlockType::inode, number, version);
  format::InodeEditor(bytes).generation(generation);
  core.allocator->free(transaction, alloc_group_with(format::alloc_group_of(Unit::inode, number)),
                       Unit::inode, number, version);
  return freed;
}

void after_free(Core& core, InodeNumber inode, const FreedInode& freed, LogPosition position) {
  core.allocator->small_blocks_freed(freed.small_blocks, position);
  for (std::uint64_t segment : freed.segments) {
    core.orphans->look_at(Orphan{OrphanKind::segment, segment});
  }
  core.never_shared.erase(inode);
  core.clean_tails.erase(inode);
  core.data_cache->invalidate(inode);
  if (FileState* file = core.find_file(inode)) {
    file->dirty.clear();
    core.count_dirty(*file);
    core.files.erase(inode);
  }
}

// Moves the entries of slots that nobody owns (their lock can be had) into our list.
Task<void> Orphans::adopt_foreign_lists() {
  for (std::uint64_t next = format::orphan_segment_base; !stopping_;) {
    const auto segments = co_await core_.disk.list_segments(disk::Segment{next}, lists_at_once);
    if (!segments) co_return;
    for (const disk::Segment segment : *segments) {
      const std::uint64_t slot = raw(segment) - format::orphan_segment_base;
      if (slot >= format::slot_limit) co_return;
      if (slot == core_.slot) continue;
      const Status status = co_await adopt(static_cast<std::uint32_t>(slot));
      if (!status && status.error().code == Errc::lost) co_return;
    }
    if (segments->size() < lists_at_once) co_return;
    next = raw(segments->back()) + 1;
  }
}

Task<Status> Orphans::adopt(std::uint32_t slot) {
  auto pin = co_await core_.clerk.try_acquire(slot_lock(slot), Mode::exclusive);
  if (!pin) co_return fail(std::move(pin).error());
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
  first.reset();
  pin->drop();
  core_.clerk.give_back(slot_lock(slot));
  co_return Status();
}

// Adopts entries of a block of another list, starting at `first`.
Task<Status> Orphans::adopt_some(BlockRef block, std::size_t first) {
  CO_TRY(wal::Reservation reservation, co_await core_.log.reserve(operation_log_bytes));
  CO_TRY_STATUS(co_await reserve_entries(adopted_together));
  Transaction transaction(core_.cache);
  MutableByteView bytes = transaction.edit(block);
  for (std::size_t i = first; i < first + adopted_together && i < format::orphans_per_block; ++i) {
    Orphan orphan = format::orphan_at(bytes, i);
    if (orphan.kind == OrphanKind::none) continue;
    format::set_orphan(bytes, i, Orphan{});
    // A pending segment has lost its owner with the slot.
    if (orphan.kind == OrphanKind::pending_segment) orphan.kind = OrphanKind::segment;
    rarely<"fs: an orphan of a dead mount is adopted">();
    add(transaction, orphan);
    queue_.push_back(orphan);
  }
  CO_TRY_STATUS(commit_reclaiming(transaction, reservation));
  co_return Status();
}

}  // namespace plumeria::fs
