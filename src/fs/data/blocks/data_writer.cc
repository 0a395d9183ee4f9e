#include "fs/data/blocks/data_writer.h"

#include <sys/stat.h>

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/coro/run_all.h"
#include "base/testing/fault.h"
#include "base/testing/rare.h"
#include "disk/write_and_flush.h"
#include "fs/alloc/allocator.h"
#include "fs/data/blocks/data_steps.h"
#include "fs/data/blocks/extents.h"
#include "fs/data/blocks/new_blocks.h"
#include "fs/data/blocks/refusals.h"
#include "fs/data/file/data_cache.h"
#include "fs/data/file/deltas.h"
#include "fs/data/file/logged_data.h"
#include "fs/orphans/orphans.h"

namespace plumeria::fs {
namespace {

using format::block_size;
using format::InodeEditor;
using format::InodeView;
using format::small_count;
using format::small_limit;

// Dirty bytes, or runs of them, from which on a large file's data go to the disk ahead of their
// record.
constexpr std::uint64_t early_write_bytes = 1u << 20, early_write_runs = 1024;

// A write-through disk reaches its bandwidth only with many writes in flight.
constexpr std::uint64_t write_through_window = 16u << 20;

// Writes [offset, offset + data) as it is mapped, none of it in a hole.
void write_mapped(Core& core, const Map& map, std::uint64_t offset, const SharedBytes& data,
                  std::vector<Task<Status>>& writes) {
  std::uint64_t at = 0;
  while (at < data.size()) {
    std::uint64_t length = std::min<std::uint64_t>(data.size() - at, write_size_max);
    const disk::Address to = map.find(offset + at, length);
    CHECK(raw(to.segment) != 0);
    writes.push_back(
        core.disk.write(to, data.slice(at, length), core.lease, disk::Durability::retain));
    at += length;
  }
}

// Pages of the first small_count that hold dirty bytes.
std::vector<std::size_t> dirty_small_pages(const FileState& file) {
  std::vector<std::size_t> pages;
  for (const auto& [start, data] : file.dirty.runs()) {
    const std::uint64_t last = start + data.size() - 1;
    for (std::uint64_t page = start / block_size; page <= last / block_size && page < small_count;
         ++page) {
      if (pages.empty() || pages.back() != page) pages.push_back(page);
    }
  }
  return pages;
}

// The dirty small pages that have no place on the disk yet.
std::vector<std::size_t> unplaced_pages(const InodeView& view, const FileState& file) {
  std::vector<std::size_t> pages = dirty_small_pages(file);
  pages.erase(std::remove_if(pages.begin(), pages.end(),
                             [&view](std::size_t page) { return view.small(page) != 0; }),
              pages.end());
  return pages;
}

void edit_times(InodeEditor& editor, const FileState& file) {
  if (file.mtime) editor.mtime(*file.mtime);
  if (file.ctime) editor.ctime(*file.ctime);
}

void become_clean(Core& core, FileState& file, LogPosition position) {
  end_delta(core, file);
  const cache::DirtyData written = std::exchange(file.dirty, {});
  file.forget_changes();
  core.count_dirty(file);
  core.data_cache->written_back(file, written);
  file.segment = 0;
  file.last = position;
}

Result<LogPosition> log_inline(Core& core, FileState& file, const BlockRef& block,
                               wal::Reservation& reservation) {
  Transaction transaction(core.cache);
  MutableByteView bytes = transaction.edit(block);
  const InodeView view(bytes);
  InodeEditor editor(bytes);
  const std::uint64_t size = size_of(block.bytes(), &file);
  MutableByteView area = editor.inline_area();
  if (view.is_regular()) {
    const std::uint64_t old = std::min<std::uint64_t>(view.inline_length(), size);
    std::fill(area.begin() + old, area.end(), std::byte{0});
    file.dirty.overlay(0, area.first(size));
    const bool is_a_hole = old == 0 && file.dirty.empty();
    editor.inline_length(is_a_hole ? 0 : static_cast<std::uint32_t>(size));
    editor.size(size);
  }
  edit_times(editor, file);
  uncount_refusal(bytes, file);
  void_delta(bytes, file);
  return transaction.commit(reservation);
}

// New small blocks for the pages that need them, chosen but not in use before commit.
struct SmallPlan {
  std::optional<PinnedAllocGroup> alloc_group;
  std::vector<std::size_t> pages;
  std::vector<std::uint64_t> numbers;
  std::vector<SharedBytes> bytes;  // a whole block each
  cache::DirtyData blocks;         // the same by their places
};

Task<Status> plan_small(Core& core, const FileState& file, SmallPlan& plan) {
  if (plan.pages.empty()) co_return Status();
  Needs needs;
  needs.small_blocks = small_count;
  while (plan.numbers.empty()) {
    plan.alloc_group.reset();
    CO_TRY(plan.alloc_group, co_await core.allocator->pin(needs));
    plan.numbers = core.allocator->reserve_small(*plan.alloc_group, plan.pages.size());
    // Too many of the free blocks have old data in the log, which a recovery would write.
    if (plan.numbers.empty()) CO_TRY_STATUS(co_await core.logged_data->retire());
  }
  for (const std::size_t page : plan.pages) {
    SharedBytes bytes = file.dirty.over_zeros(page * block_size, block_size);
    const std::uint64_t place = plan.numbers[plan.bytes.size()] * block_size;
    plan.blocks.insert(place, plan.bytes.emplace_back(std::move(bytes)));
  }
  co_return Status();
}

// Everything dirty that has a place outside of new small blocks.
void write_placed(Core& core, const Map& map, const FileState& file, const SmallPlan& plan,
                  std::vector<Task<Status>>& writes) {
  const auto is_planned = [&plan](std::uint64_t page) {
    return std::find(plan.pages.begin(), plan.pages.end(), page) != plan.pages.end();
  };
  for (const auto& [start, data] : file.dirty.joined(write_size_max)) {
    std::uint64_t at = 0;
    while (at < data.size()) {
      const std::uint64_t offset = start + at;
      if (offset >= small_limit || plan.pages.empty()) {
        write_mapped(core, map, offset, data.slice(at, data.size() - at), writes);
        break;
      }
      const std::uint64_t length =
          std::min<std::uint64_t>(data.size() - at, block_size - offset % block_size);
      if (!is_planned(offset / block_size)) {
        write_mapped(core, map, offset, data.slice(at, length), writes);
      }
      at += length;
    }
  }
}

Result<LogPosition> log_places(Core& core, FileState& file, const BlockRef& block,
                               const SmallPlan& plan, bool with_data, std::uint64_t segment_bytes,
                               wal::Reservation& reservation) {
  Transaction transaction(core.cache);
  MutableByteView bytes = transaction.edit(block);
  const InodeView view(bytes);
  InodeEditor editor(bytes);
  for (std::size_t i = 0; i < plan.pages.size(); ++i) {
    core.allocator->use(transaction, *plan.alloc_group, Unit::small_block, plan.numbers[i]);
    editor.small(plan.pages[i], plan.numbers[i]);
    if (with_data) transaction.log_data(plan.numbers[i], plan.bytes[i].view());
  }
  if (file.segment != 0) {
    editor.data_segment(file.segment);
    core.orphans->remove(transaction, Orphan{OrphanKind::pending_segment, file.segment});
  }
  editor.segment_bytes(segment_bytes);
  if (file.left_inline) {
    MutableByteView area = editor.inline_area();
    std::fill(area.begin(), area.end(), std::byte{0});
    editor.inline_length(0);
  }
  if (file.size) editor.size(*file.size);
  edit_times(editor, file);
  uncount_refusal(bytes, file);
  void_delta(bytes, file);
  TRY(const LogPosition position, transaction.commit(reservation));
  if (with_data) {
    core.logged_data->logged(plan.numbers, position, reservation.split(LoggedData::retire_bytes));
  }
  return position;
}

// Whether all that is dirty lies in places that the file has, before the end that its inode tells,
// and no space was reserved or freed: then no record has to show it.
bool is_placed(const InodeView& view, const FileState& file) {
  if (file.segment != 0 || file.left_inline || file.cut_tail || file.space_changed) return false;
  if (file.refusal) return false;
  // Without a record, the delta would be applied again after a crash, over what was synced.
  if (file.has_delta && !planted(Fault::transfer_fdatasync_without_record)) return false;
  if (file.size && *file.size != view.size()) return false;
  if (file.dirty.empty()) return true;
  if (view.inline_length() > 0) return false;
  if (file.dirty.end() > view.size()) return false;
  return view.data_segment() != 0 ||
         (view.size() <= small_limit && unplaced_pages(view, file).empty());
}

// The bytes that the segment of a file of `size` takes if the file has no holes.
std::uint64_t space_without_holes(const InodeView& view, std::uint64_t size) {
  std::uint64_t space = page_up(size);
  for (std::size_t page = 0; page < small_count && page * block_size < size; ++page) {
    if (view.small(page) != 0) space -= block_size;
  }
  return space;
}

// To be called before one of the file's small blocks is overwritten.
Task<Status> retire_any_of(Core& core, BlockRef block) {
  if (!core.logged_data->holds_any_of(InodeView(block.bytes()))) co_return Status();
  co_return co_await core.logged_data->retire();
}

Task<Result<LogPosition>> commit_places(Core& core, FileState& file, BlockRef block,
                                        SmallData small) {
  leave_inline(core, file, block.bytes());
  const InodeView view(block.bytes());
  const Map map(block.bytes(), &file);
  const std::uint64_t size = size_of(block.bytes(), &file);
  SmallPlan plan;
  const bool large = map.segment() != 0 || size > small_limit;
  const auto unplaced = unplaced_pages(view, file);
  if (large) {
    const bool beyond = file.dirty.end() > small_limit;
    if (map.segment() == 0 && (!unplaced.empty() || beyond)) {
      Status taken = co_await take_segment(core, file);
      if (!taken) co_return fail(std::move(taken).error());
    }
  } else {
    plan.pages = unplaced;
  }
  const bool writes_over = plan.pages.size() != dirty_small_pages(file).size();
  if (writes_over) CO_TRY_STATUS(co_await retire_any_of(core, block));
  const bool in_log = small == SmallData::logged && !plan.pages.empty() && !writes_over &&
                      !core.unflushed_overwrites.has(file.inode, core.log.durable()) &&
                      (core.superblock.features & format::feature_logged_data) != 0 &&
                      core.logged_data->is_worth_it();
  const std::uint64_t for_data = in_log ? LoggedData::log_bytes(plan.pages.size()) : 0;
  auto reservation = co_await core.log.reserve(operation_log_bytes + for_data, /*for_revoke=*/true);
  if (!reservation) co_return fail(std::move(reservation).error());
  Status planned_small = co_await plan_small(core, file, plan);
  if (!planned_small) co_return fail(std::move(planned_small).error());
  std::vector<Task<Status>> writes;
  write_placed(core, map, file, plan, writes);
  // A record that exposes bytes for the first time must not be durable before them, unless it
  // contains them.
  const bool exposes = !plan.pages.empty() || file.segment != 0 || file.left_inline ||
                       (file.size && *file.size > view.size());
  // A tail that is cleared now needs the flush too. A later record may expose it, and if that
  // record holds its data, it waits for no flush.
  const bool clears_tail = file.dirty.end() > size;
  // The record makes all copies of a delta void, so it must not be durable before their bytes.
  const bool ends_delta = file.has_delta && !planted(Fault::transfer_record_before_flush);
  const bool flushes = (exposes || clears_tail || ends_delta || file.is_marked) && !in_log &&
                       !planted(Fault::release_before_flush);
  Status written;
  if (flushes && writes.empty() && !plan.pages.empty()) {
    written = co_await core.new_blocks->write_and_flush(plan.blocks);
  } else {
    const auto durability = in_log ? disk::Durability::in_log : disk::Durability::retain;
    core.new_blocks->write(plan.blocks, durability, writes);
    written = co_await run_all(core.world.executor, std::move(writes));
    if (written && flushes) {
      Task<Status> flushing =
          small == SmallData::flushed ? core.shared_flush.sync() : core.disk.flush_retained();
      written = co_await flushing;
    }
  }
  if (!written) {
    // Writes that did go out must not be retried once another mount may own their blocks.
    (void)co_await core.disk.flush();
    core.allocator->unreserve_small(plan.numbers);
    co_return fail(std::move(written).error());
  }
  std::uint64_t space = view.segment_bytes();
  if (map.segment() != 0) space = co_await space_of_segment(core, file, block, size);
  const LogPosition end = core.log.end();
  if (!flushes && !in_log) core.unflushed_overwrites.note(file.inode, end, core.log.durable());
  auto position = log_places(core, file, block, plan, in_log, space, *reservation);
  core.allocator->unreserve_small(plan.numbers);
  // Data are normally flushed with the record that follows them, before the lock is released. But
  // there is no record if a change of attributes has logged the times already.
  if (position && *position == end && !flushes) CO_TRY_STATUS(co_await core.disk.flush_retained());
  co_return position;
}

// The address of the dirty data, if a single write covers them all.
std::optional<disk::Address> single_place(const Map& map, const FileState& file) {
  if (file.dirty.runs().size() != 1 || file.dirty.bytes() > write_size_max) return {};
  std::uint64_t length = file.dirty.bytes();
  const disk::Address to = map.find(file.dirty.runs().begin()->first, length);
  CHECK(raw(to.segment) != 0);
  if (length < file.dirty.bytes()) return {};
  return to;
}

// Notes that the disk has received dirty data ahead of their record.
void went_out(Core& core, FileState& file, const cache::DirtyData& sent) {
  const std::uint64_t before = file.dirty.bytes();
  file.dirty.erase_unchanged(sent);
  file.early_bytes += before - file.dirty.bytes();
  core.count_dirty(file);
  core.data_cache->written_back(file, sent);
}

Result<LogPosition> log_shrink(Core& core, FileState& file, const BlockRef& block,
                               const FreedPages& freed,
                               const std::vector<PinnedAllocGroup>& alloc_groups,
                               std::uint64_t size, wal::Reservation& reservation) {
  Transaction transaction(core.cache);
  MutableByteView bytes = transaction.edit(block);
  const InodeView view(bytes);
  InodeEditor editor(bytes);
  TRY_STATUS(free_pages(core, transaction, editor, freed, alloc_groups));
  if (size == 0) {
    for (std::uint64_t segment : {view.data_segment(), file.segment}) {
      if (segment != 0) core.orphans->let_go(transaction, segment);
    }
    editor.data_segment(0);
    editor.segment_bytes(0);
    clear_refusals(bytes, &file);
  }
  const auto keep = static_cast<std::uint32_t>(std::min<std::uint64_t>(view.inline_length(), size));
  MutableByteView area = editor.inline_area();
  std::fill(area.begin() + keep, area.end(), std::byte{0});
  editor.inline_length(keep);
  editor.size(std::min(view.size(), size));
  void_delta(bytes, file);
  return transaction.commit(reservation);
}

Task<Status> shrink_data(Core& core, FileState& file, BlockRef block, std::uint64_t size) {
  auto reservation = co_await core.log.reserve(freeing_log_bytes, /*for_revoke=*/true);
  if (!reservation) co_return fail(std::move(reservation).error());
  CO_TRY_STATUS(co_await core.orphans->reserve_entries(2));
  const FreedPages freed =
      plan_freed_pages(InodeView(block.bytes()), (size + block_size - 1) / block_size, small_count);
  auto alloc_groups = co_await core.allocator->pin_numbers(freed.alloc_groups);
  if (!alloc_groups) co_return fail(std::move(alloc_groups).error());
  CO_TRY_STATUS(co_await core.orphans->reserve_entries(2));
  const std::uint64_t segments[] = {InodeView(block.bytes()).data_segment(), file.segment};
  file.has_holes |= is_sparse(InodeView(block.bytes()));
  if (size == 0 && InodeView(block.bytes()).size() > 0) core.emptied_files.push_back(file.inode);
  auto position = log_shrink(core, file, block, freed, *alloc_groups, size, *reservation);
  if (!position) co_return fail(std::move(position).error());
  end_delta(core, file);
  core.allocator->small_blocks_freed(freed.numbers, *position);
  file.last = *position;
  file.dirty.truncate(size);
  core.count_dirty(file);
  core.data_cache->invalidate(file.inode, size, cache::FileRange::no_end);
  file.size.reset();
  // What is cut off stays where it was, unless the file lets go of all that it had.
  core.clean_tails.erase(file.inode);
  file.cut_tail = size > 0;
  if (size == 0) {
    core.clean_tails.insert(file.inode);
    file.segment = 0;
    file.space.reset();
    file.left_inline = false;
    file.data_written = false;
    file.early_bytes = 0;
    file.forget_refusal();
    for (std::uint64_t segment : segments) {
      if (segment != 0) core.orphans->look_at(Orphan{OrphanKind::segment, segment});
    }
  }
  if (InodeView(block.bytes()).size() != size) file.size = size;
  co_return Status();
}

Task<Status> commit_and_forget(Core& core, InodeNumber inode) {
  rarely<"fs: a delta is committed before its inode changes">();
  Status done = co_await commit_data(core, inode, SmallData::flushed);
  if (!done && is_refusal(core, done.error())) done = co_await mark_refused(core, core.file(inode));
  core.forget_if_idle(inode);
  co_return done;
}

Task<Status> try_commit_data(Core& core, InodeNumber inode, SmallData small) {
  if (core.keeps_delta(inode)) CO_TRY_STATUS(co_await load_delta(core, inode));
  FileState* file = core.find_file(inode);
  if (file == nullptr || !file->is_dirty()) co_return Status();
  auto loaded = co_await core.load_inode(inode);
  if (!loaded) co_return fail(std::move(loaded).error());
  const BlockRef block = std::move(*loaded);
  if (file->cut_tail) CO_TRY_STATUS(co_await give_back_tail(core, *file, block));
  Result<LogPosition> position = LogPosition::none;
  if (fits_inline(InodeView(block.bytes()), *file)) {
    auto reservation = co_await core.log.reserve(operation_log_bytes, /*for_revoke=*/true);
    if (!reservation) co_return fail(std::move(reservation).error());
    position = log_inline(core, *file, block, *reservation);
  } else {
    position = co_await commit_places(core, *file, block, small);
    if (!position && position.error().code == Errc::no_space && core.logged_data->holds_any()) {
      // Then free blocks can be used that have space on the disk.
      CO_TRY_STATUS(co_await core.logged_data->retire());
      position = co_await commit_places(core, *file, block, SmallData::flushed);
    }
  }
  if (!position) co_return fail(std::move(position).error());
  become_clean(core, *file, *position);
  co_return Status();
}

// Takes back what a failed commit has arranged, if all data are still in memory. That frees the
// space of the part that was written, and lets the changes travel.
void undo_placement(Core& core, FileState& file) {
  const BlockRef block = core.find_inode(file.inode);
  if (!block || file.data_written || file.space_changed || file.space) return;
  if (file.segment != 0) core.orphans->abandon(std::exchange(file.segment, 0));
  if (file.dirty.covers(0, InodeView(block.bytes()).inline_length())) file.left_inline = false;
}

}  // namespace

std::uint64_t size_of(ByteView inode_block, const FileState* file) {
  if (file != nullptr && file->size) return *file->size;
  return InodeView(inode_block).size();
}

Task<Status> write_data(Core& core, BlockRef block, std::uint64_t offset, SharedBytes data) {
  FileState& file = core.file(InodeNumber{InodeView(block.bytes()).number()});
  const std::uint64_t end = offset + data.size();
  if (end > size_of(block.bytes(), &file)) {
    CO_TRY_STATUS(co_await clear_tail(core, file, block));
    file.has_holes |= page_down(offset) > page_up(size_of(block.bytes(), &file));
  }
  touch(core, file, InodeView(block.bytes()));
  file.dirty.insert(offset, std::move(data));
  if (end > size_of(block.bytes(), &file)) file.size = end;
  core.count_dirty(file);
  core.data_cache->trim();
  co_return Status();
}

bool wants_early_write(ByteView inode_block, const FileState& file) {
  const bool is_much =
      file.dirty.bytes() >= early_write_bytes || file.dirty.runs().size() >= early_write_runs;
  return is_much && size_of(inode_block, &file) > small_limit;
}

std::uint64_t write_behind_max(const Core& core) {
  return 2 * (core.disk.traits().is_write_through ? write_through_window : early_write_bytes);
}

bool may_write_meanwhile(Core& core, ByteView inode_block, const FileState& file,
                         std::uint64_t offset, std::uint64_t length) {
  const std::uint64_t size = size_of(inode_block, &file);
  const bool grows = offset > size || length > size - offset;
  return (!grows || core.clean_tails.contains(file.inode)) &&
         file.dirty.bytes() + length < write_behind_max(core) &&
         file.dirty.runs().size() + 2 < 2 * early_write_runs;
}

Task<Status> write_early(Core& core, InodeNumber inode) {
  CO_TRY(const BlockRef block, co_await core.load_inode(inode));
  FileState& file = core.file(inode);
  leave_inline(core, file, block.bytes());
  if (InodeView(block.bytes()).data_segment() == 0) {
    CO_TRY_STATUS(co_await take_segment(core, file));
  }
  CO_TRY_STATUS(co_await retire_any_of(core, block));
  rarely<"fs: data go out ahead of their record">();
  file.data_written = true;
  co_return co_await write_runs(core, file, block, file.dirty);
}

Task<Status> write_runs(Core& core, FileState& file, BlockRef block, cache::DirtyData sent) {
  const Map map(block.bytes(), &file);
  std::vector<Task<Status>> writes;
  for (const auto& [start, data] : sent.joined(write_size_max)) {
    write_mapped(core, map, start, data, writes);
  }
  CO_TRY_STATUS(co_await run_all(core.world.executor, std::move(writes)));
  went_out(core, file, sent);
  co_return Status();
}

Task<std::uint64_t> space_of_segment(Core& core, const FileState& file, BlockRef block,
                                     std::uint64_t size) {
  const InodeView view(block.bytes());
  const std::uint64_t logged = view.segment_bytes();
  // With no hole in it, the space cannot have grown.
  if (!file.space_changed && file.segment == 0 && logged >= size) co_return logged;
  if (core.disk.traits().is_write_through && !may_have_holes(view, file)) {
    co_return space_without_holes(view, size);
  }
  const disk::Segment segment{Map(block.bytes(), &file).segment()};
  const auto now = co_await core.disk.allocated(segment);
  co_return now ? *now : logged;  // After an error st_blocks stays as it was.
}

Task<Status> truncate_data(Core& core, InodeNumber inode, std::uint64_t size) {
  auto loaded = co_await core.load_inode(inode);
  if (!loaded) co_return fail(std::move(loaded).error());
  const BlockRef block = std::move(*loaded);
  // Emptying the file needs no commit, and so works on a full disk.
  const bool empties = size == 0 && size_of(block.bytes(), core.find_file(inode)) > 0;
  if (!empties) CO_TRY_STATUS(co_await commit_delta(core, inode));
  FileState& file = core.file(inode);
  // A clean file would be forgotten with its last handle, which may be closed meanwhile.
  touch(core, file, InodeView(block.bytes()));
  const std::uint64_t old = size_of(block.bytes(), &file);
  if (size < old || (size == 0 && InodeView(block.bytes()).refusals() > 0)) {
    CO_TRY_STATUS(co_await shrink_data(core, file, block, size));
  } else if (size > old) {
    CO_TRY_STATUS(co_await clear_tail(core, file, block));
    file.size = size;
    file.has_holes = true;
  } else if (Map(block.bytes(), &file).segment() != 0 &&
             (file.has_holes || space_of(InodeView(block.bytes()), &file, size) != page_up(size))) {
    // Space preallocated past the end is freed, as on Linux's own file systems.
    core.clean_tails.erase(inode);
    file.space_changed = true;
    CO_TRY_STATUS(co_await clear_tail(core, file, block));
    co_await ask_for_space(core, file, Map(block.bytes(), &file).segment());
  }
  co_return Status();
}

Task<Result<bool>> write_placed_data(Core& core, InodeNumber inode, bool may_flush) {
  CO_TRY(const BlockRef block, co_await core.load_inode(inode));
  FileState* file = core.find_file(inode);
  if (file == nullptr || !is_placed(InodeView(block.bytes()), *file)) co_return false;
  CO_TRY_STATUS(co_await retire_any_of(core, block));
  rarely<"fs: data are written over without a record">();
  file->has_unflushed = true;
  // The lock stays pinned during the flush. So the write does not include it if readers would wait,
  // or if a sync of the log flushes anyway.
  const bool has_readers = std::exchange(file->was_read, false);
  const bool flushes = may_flush && !has_readers && core.log.durable() == core.log.end();
  const auto to = flushes ? single_place(Map(block.bytes(), file), *file) : std::nullopt;
  if (to) {
    const cache::DirtyData sent = file->dirty;
    const SharedBytes data = sent.runs().begin()->second;
    CO_TRY_STATUS(co_await disk::write_and_flush(core.disk, *to, data, core.lease));
    went_out(core, *file, sent);
  } else {
    CO_TRY_STATUS(co_await write_runs(core, *file, block, file->dirty));
    core.unflushed_overwrites.note(inode, core.log.end(), core.log.durable());
  }
  co_return true;
}

bool commit_needs_alloc_group(Core& core, const FileState& file) {
  const BlockRef block = core.find_inode(file.inode);
  if (!block) return false;
  const InodeView view(block.bytes());
  if (fits_inline(view, file) || Map(block.bytes(), &file).segment() != 0) return false;
  return view.inline_length() > 0 || file.dirty.end() > small_limit ||
         !unplaced_pages(view, file).empty();
}

Task<Status> commit_delta(Core& core, InodeNumber inode) {
  const FileState* file = core.find_file(inode);
  if (file == nullptr || !file->has_delta) return Task<Status>::ready();
  return commit_and_forget(core, inode);
}

Task<Status> commit_data(Core& core, InodeNumber inode, SmallData small) {
  const Status done = co_await try_commit_data(core, inode, small);
  if (done || !is_refusal(core, done.error())) co_return done;
  FileState* file = core.find_file(inode);
  if (file == nullptr || !file->is_dirty()) co_return done;
  note_refusal(core, *file, done.error());
  undo_placement(core, *file);
  if (!file->is_marked) (void)co_await mark_refused(core, *file);  // The next attempt repeats it.
  co_return done;
}

Task<Status> commit_before_next_record(Core& core, InodeNumber inode) {
  if (planted(Fault::rename_before_data)) co_return Status();
  CO_TRY_STATUS(co_await commit_data(core, inode, SmallData::logged));
  core.forget_if_idle(inode);
  const bool needs_flush = core.unflushed_overwrites.has(inode, core.log.durable());
  if (!needs_flush || planted(Fault::rename_before_overwrite)) co_return Status();
  co_return co_await core.disk.flush_retained();
}

}  // namespace plumeria::fs
