#include "fs/data/blocks/data_writer.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/coro/run_all.h"
#include "base/testing/fault.h"
#include "base/testing/rare.h"
#include "disk/write_and_flush.h"
#include "fs/data/blocks/refusals.h"

namespace plumeria::fs {
namespace {

using format::block_size;
using format::small_count;
using format::small_limit;

// Pages of the first small_count that hold dirty bytes.
std::vector<std::size_t> dirty_small_pages(const File& file) {
  std::vector<std::size_t> pages;
  for (const auto& [start, data] : file.data().runs()) {
    const std::uint64_t last = start + data.size() - 1;
    for (std::uint64_t page = start / block_size; page <= last / block_size && page < small_count;
         ++page) {
      if (pages.empty() || pages.back() != page) pages.push_back(page);
    }
  }
  return pages;
}

// The dirty small pages that have no place on the disk yet.
std::vector<std::size_t> unplaced_pages(const InodeView& view, const File& file) {
  std::vector<std::size_t> pages = dirty_small_pages(file);
  std::erase_if(pages, [&view](std::size_t page) { return view.small(page) != 0; });
  return pages;
}

// Whether all that is dirty lies in places that the file has, before the end that its inode tells,
// and no space was reserved or freed: then no record has to show it.
bool is_placed(const InodeView& view, const File& file) {
  const DeferredChanges& changes = file.changes();
  if (changes.segment != 0 || changes.left_inline || changes.cut_tail) return false;
  if (changes.space_changed || file.refusal()) return false;
  // Without a record, the delta would be applied again after a crash, over what was synced.
  if (file.has_delta() && !planted(Fault::transfer_fdatasync_without_record)) return false;
  if (changes.size && *changes.size != view.size()) return false;
  if (file.data().empty()) return true;
  if (view.inline_length() > 0) return false;
  if (file.data().end() > view.size()) return false;
  return view.data_segment() != 0 ||
         (view.size() <= small_limit && unplaced_pages(view, file).empty());
}

// The address of the dirty data, if a single write covers them all.
std::optional<disk::Address> single_place(const FileView& map, const File& file) {
  if (file.data().runs().size() != 1 || file.data().bytes() > write_size_max) return {};
  std::uint64_t length = file.data().bytes();
  const disk::Address to = map.find(file.data().runs().begin()->first, length);
  CHECK(raw(to.segment) != 0);
  if (length < file.data().bytes()) return {};
  return to;
}

// The bytes that the segment of a file of `size` takes if the file has no holes.
std::uint64_t space_without_holes(const InodeView& view, std::uint64_t size) {
  std::uint64_t space = page_up(size);
  for (std::size_t page = 0; page < small_count && page * block_size < size; ++page) {
    if (view.small(page) != 0) space -= block_size;
  }
  return space;
}

// What every record of a commit does to the inode, wherever the data are.
void show_changes(MutableByteView inode, const File& file) {
  InodeEditor editor(inode);
  if (file.changes().size) editor.size(*file.changes().size);
  show_times(editor, file);
  uncount_refusal(inode, file);
  void_delta(inode, file);
}

}  // namespace

void show_times(InodeEditor editor, const File& file) {
  if (file.changes().mtime) editor.mtime(*file.changes().mtime);
  if (file.changes().ctime) editor.ctime(*file.changes().ctime);
}

// ---- Into memory ----

Task<Status> DataWriter::write(File& file, BlockRef block, std::uint64_t offset, SharedBytes data) {
  const bool grows = offset + data.size() > FileView(block.bytes(), file).size();
  if (grows) CO_TRY_STATUS(co_await clear_tail(file, block));
  file.write(InodeView(block.bytes()), offset, std::move(data));
  data_cache_.trim();
  co_return Status();
}

// ---- The segment and the tail ----

Task<Status> DataWriter::take_segment(File& file) {
  if (file.changes().segment != 0) co_return Status();
  CO_TRY(wal::Reservation reservation,
         co_await log_.reserve(operation_log_bytes, /*for_revoke=*/true));
  const Needs needs{};
  CO_TRY(PinnedAllocGroup alloc_group, co_await allocator_.pin(needs));
  CO_TRY_STATUS(co_await orphans_.reserve_entries(1));
  Transaction transaction(cache_);
  const std::uint64_t segment = allocator_.take_segment(transaction, alloc_group);
  orphans_.add(transaction, Orphan{OrphanKind::pending_segment, segment});
  CO_TRY_STATUS(transaction.commit(reservation));
  // A crash can take the number's record back after data went there; then it is handed out once
  // more, and must be empty.
  const disk::Address whole{disk::Segment{segment}, 0};
  const Status emptied = co_await disk_.discard(whole, ~std::uint64_t{0}, lease_.number());
  if (emptied) {
    file.segment_taken(segment);
  } else {
    orphans_.abandon(segment);
  }
  co_return emptied;
}

Task<Status> DataWriter::make_end_durable(BlockRef block) {
  if (block->last_record() > log_.durable()) CO_TRY_STATUS(co_await log_.sync_all());
  co_return Status();
}

Task<Status> DataWriter::clear_tail(File& file, BlockRef block) {
  if (files_.has_clean_tail(file.inode()) || planted(Fault::stale_end_ignored)) {
    co_return Status();
  }
  const FileView map(block.bytes(), file);
  const std::uint64_t size = map.size();
  const bool in_small_block = size % block_size != 0 && map.small(size) != 0;
  if (in_small_block || map.segment() != 0) CO_TRY_STATUS(co_await make_end_durable(block));
  if (map.segment() != 0) {
    const disk::Address behind{disk::Segment{map.segment()}, size};
    rarely<"fs: the tail of a segment is cleared">();
    file.begin_unflushed_write();
    CO_TRY_STATUS(co_await disk_.discard(behind, ~std::uint64_t{0} - size, lease_.number()));
  }
  if (in_small_block) {
    rarely<"fs: the tail of a small block is cleared">();
    file.zero(size, page_up(size));
  }
  files_.tail_cleared(file.inode());
  co_return Status();
}

Task<Status> DataWriter::give_back_tail(File& file, BlockRef block) {
  if (file.take_cut_tail() && FileView(block.bytes(), file).segment() != 0) {
    CO_TRY_STATUS(co_await clear_tail(file, block));
    file.begin_space_change();
  }
  co_return Status();
}

Task<std::uint64_t> DataWriter::space_of_segment(const File& file, BlockRef block,
                                                 std::uint64_t size) {
  const InodeView view(block.bytes());
  const std::uint64_t logged = view.segment_bytes();
  // With no hole in it, the space cannot have grown.
  if (!file.changes().space_changed && file.changes().segment == 0 && logged >= size)
    co_return logged;
  if (disk_.traits().is_write_through && !FileView(block.bytes(), file).may_have_holes()) {
    co_return space_without_holes(view, size);
  }
  const disk::Segment segment{FileView(block.bytes(), file).segment()};
  const auto now = co_await disk_.allocated(segment);
  co_return now ? *now : logged;  // After an error st_blocks stays as it was.
}

// ---- Ahead of the record ----

Task<Status> DataWriter::write_early(InodeNumber inode) {
  CO_TRY(const BlockRef block, co_await prepare_early_write(inode));
  const FileRef file = files_.get(inode);
  co_return co_await write_runs(*file, block, file->data());
}

Task<Result<BlockRef>> DataWriter::prepare_early_write(InodeNumber inode) {
  CO_TRY(const BlockRef block, co_await inodes_.load(inode));
  const FileRef file = files_.get(inode);
  const InodeView view(block.bytes());
  file->leave_inline(view);
  if (view.data_segment() == 0) CO_TRY_STATUS(co_await take_segment(*file));
  CO_TRY_STATUS(co_await retire_any_of(block));
  rarely<"fs: data go out ahead of their record">();
  file->begin_early_write();
  co_return block;
}

Task<Result<bool>> DataWriter::write_placed_data(InodeNumber inode, bool may_flush) {
  CO_TRY(const BlockRef block, co_await inodes_.load(inode));
  const FileRef file = files_.find(inode);
  if (!file || !is_placed(InodeView(block.bytes()), *file)) co_return false;
  CO_TRY_STATUS(co_await retire_any_of(block));
  rarely<"fs: data are written over without a record">();
  file->begin_unflushed_write();
  // The lock stays pinned during the flush. So the write does not include it if readers would wait,
  // or if a sync of the log flushes anyway.
  const bool has_readers = file->take_was_read();
  const bool flushes = may_flush && !has_readers && log_.durable() == log_.end();
  const auto to = flushes ? single_place(FileView(block.bytes(), *file), *file) : std::nullopt;
  if (to) {
    const cache::DirtyData sent = file->data();
    const SharedBytes data = sent.runs().begin()->second;
    CO_TRY_STATUS(co_await disk::write_and_flush(disk_, *to, data, lease_.number()));
    went_out(*file, sent);
  } else {
    CO_TRY_STATUS(co_await write_runs(*file, block, file->data()));
    unflushed_overwrites_.note(inode, log_.end(), log_.durable());
  }
  co_return true;
}

Task<Status> DataWriter::write_runs(File& file, BlockRef block, cache::DirtyData sent) {
  const FileView map(block.bytes(), file);
  std::vector<Task<Status>> writes;
  for (const auto& [start, data] : sent.joined(write_size_max)) {
    write_mapped(map, start, data, writes);
  }
  CO_TRY_STATUS(co_await run_all(world_.executor, std::move(writes)));
  went_out(file, sent);
  co_return Status();
}

// Writes [offset, offset + data) as it is mapped, none of it in a hole.
void DataWriter::write_mapped(const FileView& map, std::uint64_t offset, const SharedBytes& data,
                              std::vector<Task<Status>>& writes) {
  std::uint64_t at = 0;
  while (at < data.size()) {
    std::uint64_t length = std::min<std::uint64_t>(data.size() - at, write_size_max);
    const disk::Address to = map.find(offset + at, length);
    CHECK(raw(to.segment) != 0);
    writes.push_back(
        disk_.write(to, data.slice(at, length), lease_.number(), disk::Durability::retain));
    at += length;
  }
}

void DataWriter::went_out(File& file, const cache::DirtyData& sent) {
  file.sent(sent);
  data_cache_.written_back(file, sent);
}

// To be called before one of the file's small blocks is overwritten.
Task<Status> DataWriter::retire_any_of(const BlockRef& block) {
  const bool holds_any = logged_data_.holds_any_of(InodeView(block.bytes()));
  return holds_any ? logged_data_.retire() : Task<Status>::ready();
}

// ---- With the record ----

// New small blocks for the pages that need them, chosen but not in use before commit.
struct DataWriter::SmallPlan {
  std::optional<PinnedAllocGroup> alloc_group;
  std::vector<std::size_t> pages;
  std::vector<std::uint64_t> numbers;
  std::vector<SharedBytes> bytes;  // a whole block each
  cache::DirtyData blocks;         // the same by their places
};

Task<Status> DataWriter::write_out(InodeNumber inode, SmallData small) {
  if (files_.keeps_delta(inode)) CO_TRY_STATUS(co_await adoption_.load(inode));
  const FileRef file = files_.find(inode);
  if (!file || !file->is_dirty()) co_return Status();
  CO_TRY(const BlockRef block, co_await inodes_.load(inode));
  if (file->changes().cut_tail) CO_TRY_STATUS(co_await give_back_tail(*file, block));
  Result<LogPosition> position = LogPosition::none;
  if (FileView(block.bytes(), *file).fits_inline()) {
    CO_TRY(wal::Reservation reservation,
           co_await log_.reserve(operation_log_bytes, /*for_revoke=*/true));
    position = log_inline(*file, block, reservation);
  } else {
    position = co_await write_to_places(*file, block, small);
    if (!position && position.error().code == Errc::no_space && logged_data_.holds_any()) {
      // Then free blocks can be used that have space on the disk.
      CO_TRY_STATUS(co_await logged_data_.retire());
      position = co_await write_to_places(*file, block, SmallData::flushed);
    }
  }
  CO_TRY_STATUS(position);
  data_cache_.written_back(*file, file->committed(*position));
  co_return Status();
}

bool DataWriter::needs_alloc_group(InodeNumber inode) const {
  const BlockRef block = inodes_.find(inode);
  if (!block) return false;
  const File& file = files_[inode];
  const InodeView view(block.bytes());
  const FileView map(block.bytes(), file);
  if (map.fits_inline() || map.segment() != 0) return false;
  return view.inline_length() > 0 || file.data().end() > small_limit ||
         !unplaced_pages(view, file).empty();
}

Task<Result<LogPosition>> DataWriter::write_to_places(File& file, BlockRef block, SmallData small) {
  const InodeView view(block.bytes());
  file.leave_inline(view);
  const FileView map(block.bytes(), file);
  const std::uint64_t size = map.size();
  SmallPlan plan;
  const bool large = map.segment() != 0 || size > small_limit;
  const auto unplaced = unplaced_pages(view, file);
  if (large) {
    const bool beyond = file.data().end() > small_limit;
    if (map.segment() == 0 && (!unplaced.empty() || beyond)) {
      CO_TRY_STATUS(co_await take_segment(file));
    }
  } else {
    plan.pages = unplaced;
  }
  const bool writes_over = plan.pages.size() != dirty_small_pages(file).size();
  if (writes_over) CO_TRY_STATUS(co_await retire_any_of(block));
  const bool in_log = small == SmallData::logged && !plan.pages.empty() && !writes_over &&
                      !has_unflushed_overwrites(file.inode()) &&
                      (superblock_.features & format::feature_logged_data) != 0 &&
                      logged_data_.is_worth_it();
  const std::uint64_t for_data = in_log ? LoggedData::log_bytes(plan.pages.size()) : 0;
  CO_TRY(wal::Reservation reservation,
         co_await log_.reserve(operation_log_bytes + for_data, /*for_revoke=*/true));
  CO_TRY_STATUS(co_await plan_small(file, plan));
  std::vector<Task<Status>> writes;
  write_placed(map, file, plan, writes);
  // A record that exposes bytes for the first time must not be durable before them, unless it
  // contains them.
  const bool exposes = !plan.pages.empty() || file.changes().segment != 0 ||
                       file.changes().left_inline || size > view.size();
  // A tail that is cleared now needs the flush too. A later record may expose it, and if that
  // record holds its data, it waits for no flush.
  const bool clears_tail = file.data().end() > size;
  // The record makes all copies of a delta void, so it must not be durable before their bytes.
  const bool ends_delta = file.has_delta() && !planted(Fault::transfer_record_before_flush);
  const bool flushes = (exposes || clears_tail || ends_delta || file.is_marked()) && !in_log &&
                       !planted(Fault::release_before_flush);
  Status written;
  if (flushes && writes.empty() && !plan.pages.empty()) {
    written = co_await new_blocks_.write_and_flush(plan.blocks);
  } else {
    const auto durability = in_log ? disk::Durability::in_log : disk::Durability::retain;
    new_blocks_.write(plan.blocks, durability, writes);
    written = co_await run_all(world_.executor, std::move(writes));
    if (written && flushes) {
      Task<Status> flushing =
          small == SmallData::flushed ? shared_flush_.sync() : disk_.flush_retained();
      written = co_await flushing;
    }
  }
  if (!written) {
    // Writes that did go out must not be retried once another mount may own their blocks.
    (void)co_await disk_.flush();
    allocator_.unreserve_small(plan.numbers);
    co_return fail(std::move(written).error());
  }
  std::uint64_t space = view.segment_bytes();
  if (map.segment() != 0) space = co_await space_of_segment(file, block, size);
  const LogPosition end = log_.end();
  if (!flushes && !in_log) unflushed_overwrites_.note(file.inode(), end, log_.durable());
  auto position = log_places(file, block, plan, in_log, space, reservation);
  allocator_.unreserve_small(plan.numbers);
  // Data are normally flushed with the record that follows them, before the lock is released. But
  // there is no record if a change of attributes has logged the times already.
  if (position && *position == end && !flushes) CO_TRY_STATUS(co_await disk_.flush_retained());
  co_return position;
}

Task<Status> DataWriter::plan_small(const File& file, SmallPlan& plan) {
  if (plan.pages.empty()) co_return Status();
  Needs needs;
  needs.small_blocks = small_count;
  while (plan.numbers.empty()) {
    plan.alloc_group.reset();
    CO_TRY(plan.alloc_group, co_await allocator_.pin(needs));
    plan.numbers = allocator_.reserve_small(*plan.alloc_group, plan.pages.size());
    // Too many of the free blocks have old data in the log, which a recovery would write.
    if (plan.numbers.empty()) CO_TRY_STATUS(co_await logged_data_.retire());
  }
  for (const std::size_t page : plan.pages) {
    SharedBytes bytes = file.data().over_zeros(page * block_size, block_size);
    const std::uint64_t place = plan.numbers[plan.bytes.size()] * block_size;
    plan.blocks.insert(place, plan.bytes.emplace_back(std::move(bytes)));
  }
  co_return Status();
}

// Everything dirty that has a place outside of new small blocks.
void DataWriter::write_placed(const FileView& map, const File& file, const SmallPlan& plan,
                              std::vector<Task<Status>>& writes) {
  const auto is_planned = [&plan](std::uint64_t page) {
    return std::find(plan.pages.begin(), plan.pages.end(), page) != plan.pages.end();
  };
  for (const auto& [start, data] : file.data().joined(write_size_max)) {
    std::uint64_t at = 0;
    while (at < data.size()) {
      const std::uint64_t offset = start + at;
      if (offset >= small_limit || plan.pages.empty()) {
        write_mapped(map, offset, data.slice(at, data.size() - at), writes);
        break;
      }
      const std::uint64_t length =
          std::min<std::uint64_t>(data.size() - at, block_size - offset % block_size);
      if (!is_planned(offset / block_size)) {
        write_mapped(map, offset, data.slice(at, length), writes);
      }
      at += length;
    }
  }
}

Result<LogPosition> DataWriter::log_inline(const File& file, const BlockRef& block,
                                           wal::Reservation& reservation) {
  Transaction transaction(cache_);
  MutableByteView bytes = transaction.edit(block);
  const InodeView view(bytes);
  InodeEditor editor(bytes);
  const std::uint64_t size = FileView(block.bytes(), file).size();
  MutableByteView area = editor.inline_area();
  if (view.is_regular()) {
    const std::uint64_t old = std::min<std::uint64_t>(view.inline_length(), size);
    std::fill(area.begin() + old, area.end(), std::byte{0});
    file.data().overlay(0, area.first(size));
    const bool is_a_hole = old == 0 && file.data().empty();
    editor.inline_length(is_a_hole ? 0 : static_cast<std::uint32_t>(size));
  }
  show_changes(bytes, file);
  return transaction.commit(reservation);
}

Result<LogPosition> DataWriter::log_places(const File& file, const BlockRef& block,
                                           const SmallPlan& plan, bool with_data,
                                           std::uint64_t segment_bytes,
                                           wal::Reservation& reservation) {
  Transaction transaction(cache_);
  MutableByteView bytes = transaction.edit(block);
  InodeEditor editor(bytes);
  for (std::size_t i = 0; i < plan.pages.size(); ++i) {
    allocator_.use(transaction, *plan.alloc_group, Unit::small_block, plan.numbers[i]);
    editor.small(plan.pages[i], plan.numbers[i]);
    if (with_data) transaction.log_data(plan.numbers[i], plan.bytes[i].view());
  }
  if (file.changes().segment != 0) {
    editor.data_segment(file.changes().segment);
    orphans_.remove(transaction, Orphan{OrphanKind::pending_segment, file.changes().segment});
  }
  editor.segment_bytes(segment_bytes);
  if (file.changes().left_inline) {
    std::ranges::fill(editor.inline_area(), std::byte{0});
    editor.inline_length(0);
  }
  show_changes(bytes, file);
  TRY(const LogPosition position, transaction.commit(reservation));
  if (with_data) {
    logged_data_.logged(plan.numbers, position, reservation.split(LoggedData::retire_bytes));
  }
  return position;
}

}  // namespace plumeria::fs
