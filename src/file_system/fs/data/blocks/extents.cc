#include "file_system/fs/data/blocks/extents.h"

#include <algorithm>

#include "file_system/fs/data/blocks/refusals.h"
#include "runtime/base/testing/rare.h"
#include "virtual_disk/disk/length_table.h"

namespace plumeria::fs {
namespace {

using format::block_size;
using format::small_count;
using format::small_limit;

// A truncation frees a tail of at least this size before it returns. That costs a sync of the log
// and a request to the disk, so smaller tails are left to the next commit.
constexpr std::uint64_t large_tail = 1u << 20;  // bytes

// has_places() of a file of `size`, as far as it is known without the disk: of a segment only if it
// has no holes.
bool is_known_to_have_places(const InodeView& view, const File& file, std::uint64_t size,
                             std::uint64_t begin, std::uint64_t end) {
  if (file.data().covers(begin, end)) return true;
  std::uint64_t space = file.changes().space.value_or(view.segment_bytes());
  if (!view.has_small_blocks() && view.data_segment() == 0 && space == 0) {
    return std::max(end, size) <= view.inline_capacity();
  }
  for (std::size_t page = 0; page < format::small_count; ++page) {
    if (view.small(page) != 0) space += format::block_size;
  }
  const bool counts_too_much = file.changes().cut_tail;
  if (space >= std::max(end, size) && !counts_too_much) return true;
  for (std::uint64_t page = begin / format::block_size; page * format::block_size < end; ++page) {
    if (page >= format::small_count || view.small(page) == 0) return false;
  }
  return true;
}

}  // namespace

// The small blocks of the pages [first, last), which are to be given back.
struct Extents::FreedPages {
  FreedPages(const InodeView& view, std::uint64_t first, std::uint64_t last) {
    for (std::uint64_t page = first; page < last && page < small_count; ++page) {
      if (view.small(page) == 0) continue;
      pages.push_back(page);
      numbers.push_back(view.small(page));
      alloc_groups.push_back(format::alloc_group_of(Unit::small_block, view.small(page)));
    }
  }
  std::vector<std::uint64_t> pages, numbers, alloc_groups;
};

// Allocator::small_blocks_freed() must follow the transaction.
Status Extents::free_pages(Transaction& transaction, InodeEditor editor, const FreedPages& freed,
                           const std::vector<PinnedAllocGroup>& alloc_groups) {
  for (std::size_t i = 0; i < freed.pages.size(); ++i) {
    TRY_STATUS(allocator_.free(transaction, alloc_groups, Unit::small_block, freed.numbers[i], 0));
    editor.small(freed.pages[i], 0);
  }
  return {};
}

// ---- Truncation ----

Task<Result<bool>> Extents::resize(BlockRef block, std::uint64_t size) {
  const FileRef file = files_.get(number_of(block.bytes()));
  const InodeView view(block.bytes());
  const FileView map(block.bytes(), *file);
  file->touch(view);
  if (size < map.size() || (size == 0 && view.refusals() > 0)) {
    const std::uint64_t tail = std::max(map.space(), page_up(size)) - page_up(size);
    CO_TRY_STATUS(co_await shrink(*file, block, size));
    // The quota has been credited with the tail already. So a file in a tree with a quota also
    // frees its tail at once if that is larger than the file's new size.
    const bool is_in_tree = view.quota_id() != QuotaId::none;
    co_return map.segment() != 0 && (tail >= large_tail || (is_in_tree && tail > size));
  }
  if (size > map.size()) {
    CO_TRY_STATUS(co_await writer_.clear_tail(*file, block));
    CO_TRY_STATUS(co_await writer_.reserve_host_inode(*file, block, size, {}));
    file->extend(size);
  } else if (map.segment() != 0 && (file->changes().has_holes || map.space() != page_up(size))) {
    // Space preallocated past the end is freed, as on Linux's own file systems.
    files_.forget_tail(file->inode());
    file->begin_space_change();
    CO_TRY_STATUS(co_await writer_.free_tail(*file, block));
    co_await ask_for_space(*file, map.segment());
  }
  co_return false;
}

Task<void> Extents::free_cut_tail(BlockRef block) {
  const FileRef file = files_.get(number_of(block.bytes()));
  const Status freed = co_await writer_.give_back_tail(*file, block);
  if (freed) co_await ask_for_space(*file, FileView(block.bytes(), *file).segment());
}

Task<Status> Extents::shrink(File& file, BlockRef block, std::uint64_t size) {
  CO_TRY_STATUS(co_await expectations_.check_sentinels(block, size, small_limit));
  CO_TRY(wal::Reservation reservation,
         co_await log_.reserve(freeing_log_bytes, /*for_revoke=*/true));
  CO_TRY_STATUS(co_await orphans_.reserve_entries(2));
  const FreedPages freed(InodeView(block.bytes()), page_up(size) / block_size, small_count);
  CO_TRY(const auto alloc_groups, co_await allocator_.pin_numbers(freed.alloc_groups));
  CO_TRY_STATUS(co_await orphans_.reserve_entries(2));
  Transaction transaction(cache_);
  const MutableByteView bytes = transaction.edit(block);
  const InodeView view(bytes);
  InodeEditor editor(bytes);
  const std::uint64_t old_size = view.size();
  const bool was_sparse = FileView(bytes, file).is_logged_sparse();
  const auto segments = Orphans::segments_of(view, file);
  ExpectedData expected = ExpectedData::of(view);
  expected.cut(size);
  CO_TRY_STATUS(free_pages(transaction, editor, freed, alloc_groups));
  if (size == 0) {
    for (const std::uint64_t segment : segments) {
      if (segment != 0) orphans_.let_go(transaction, file.inode(), segment);
    }
    editor.data_segment(0);
    editor.segment_bytes(0);
    clear_refusals(bytes, file);
  } else if (view.data_segment() != 0) {
    orphans_.add(transaction, Orphan{OrphanKind::tail, raw(file.inode())});
  }
  const auto keep = static_cast<std::uint32_t>(std::min<std::uint64_t>(view.inline_length(), size));
  std::ranges::fill(editor.inline_area().subspan(keep), std::byte{0});
  editor.inline_length(keep);
  expected.store(bytes);
  editor.size(std::min(old_size, size));
  void_delta(bytes, file);
  CO_TRY(const LogPosition record, transaction.commit(reservation));
  file.shrunk(record, size, old_size, was_sparse);
  allocator_.small_blocks_freed(freed.numbers, record);
  data_cache_.invalidate(file.inode(), size, cache::FileRange::no_end);
  for (const std::uint64_t segment : segments) {
    if (size == 0 && segment != 0) orphans_.look_at(Orphan{OrphanKind::segment, segment});
  }
  co_return Status();
}

// ---- Making and filling holes ----

Task<Status> Extents::punch(EditableInode editable, std::uint64_t offset, std::uint64_t end) {
  const BlockRef& block = editable.block();
  const InodeView view(block.bytes());
  const FileRef file = files_.get(number_of(block.bytes()));
  const FileView map(block.bytes(), *file);
  const std::uint64_t size = map.size();
  file->touch(view);
  if (size > view.inline_capacity()) file->leave_inline(view);
  if (map.is_inline()) {
    file->zero(offset, std::min(end, size));
  } else {
    const std::uint64_t first = page_up(offset);
    const std::uint64_t last = end >= size ? page_up(end) : page_down(end);
    CO_TRY_STATUS(co_await expectations_.withdraw_for_hole(editable, offset, first, last, end));
    // Zeros for a part of a page would fill a hole that is there.
    const std::uint64_t head_end = std::min(first, end), tail = std::max(last, first);
    CO_TRY(const bool has_head, co_await has_data(block, offset, head_end));
    CO_TRY(const bool has_tail, co_await has_data(block, tail, end));
    if (first < last) {
      const Status freed = co_await free_range(*file, block, first, last);
      data_cache_.invalidate(file->inode(), first, last);  // A failure may have freed a part.
      CO_TRY_STATUS(freed);
      // Not before: what is dirty must not be lost if that fails.
      file->drop_data(first, last);
    }
    if (has_head) file->zero(offset, std::min(head_end, size));
    if (has_tail) file->zero(tail, std::min(end, size));
  }
  co_return Status();
}

// Makes a hole of the whole pages in [first, last) on the disk.
Task<Status> Extents::free_range(File& file, BlockRef block, std::uint64_t first,
                                 std::uint64_t last) {
  CO_TRY_STATUS(co_await free_small(file, block, first / block_size, last / block_size));
  const std::uint64_t segment = FileView(block.bytes(), file).segment();
  if (segment == 0) co_return Status();
  const disk::Address where{disk::Segment{segment}, first};
  file.begin_space_change();
  // Behind the end nothing is zeroed that a crash could bring back.
  if (last > FileView(block.bytes(), file).size())
    CO_TRY_STATUS(co_await writer_.make_end_durable(block));
  CO_TRY_STATUS(co_await writer_.wait_for_earlier_records(file));
  CO_TRY_STATUS(co_await disk_.discard(where, last - first, lease_.number()));
  co_await ask_for_space(file, segment);
  co_return Status();
}

// Gives back the small blocks of the pages [first, last).
Task<Status> Extents::free_small(File& file, BlockRef block, std::uint64_t first,
                                 std::uint64_t last) {
  const FreedPages plan(InodeView(block.bytes()), first, last);
  if (plan.pages.empty()) co_return Status();
  CO_TRY(wal::Reservation reservation,
         co_await log_.reserve(freeing_log_bytes, /*for_revoke=*/true));
  CO_TRY(const std::vector<PinnedAllocGroup> alloc_groups,
         co_await allocator_.pin_numbers(plan.alloc_groups));
  Transaction transaction(cache_);
  CO_TRY_STATUS(free_pages(transaction, InodeEditor(transaction.edit(block)), plan, alloc_groups));
  CO_TRY(const LogPosition record, transaction.commit(reservation));
  file.logged(record);
  allocator_.small_blocks_freed(plan.numbers, record);
  rarely<"fs: a hole is made of small blocks">();
  co_return Status();
}

Task<Status> Extents::preallocate(EditableInode editable, std::uint64_t offset, std::uint64_t end,
                                  bool keep_size) {
  const BlockRef& block = editable.block();
  const InodeView view(block.bytes());
  const FileRef file = files_.get(number_of(block.bytes()));
  const FileView map(block.bytes(), *file);
  const std::uint64_t before = map.size();
  const std::uint64_t inline_capacity = view.inline_capacity();
  const std::uint64_t after = keep_size ? before : std::max(before, end);
  CO_TRY_STATUS(co_await expectations_.check_length(block, end - 1));
  file->touch(view);
  if (end > before) CO_TRY_STATUS(co_await writer_.clear_tail(*file, block));
  if (std::max(end, before) > inline_capacity) file->leave_inline(view);
  // No small block lies behind the end of its file.
  const bool behind_end = end > std::max(page_up(after), inline_capacity);
  if (map.segment() != 0 || std::max(end, before) > small_limit || behind_end) {
    if (map.segment() == 0) {
      std::optional<std::uint64_t> first_page;
      if (writer_.may_lack_host_inode(block, UINT64_MAX)) first_page = page_down(end - 1);
      CO_TRY_STATUS(co_await writer_.take_segment(*file, Waiter::none, first_page));
      file->begin_early_write();  // The next commit tells whose segment it is.
    }
    CO_TRY_STATUS(co_await writer_.list_tail(block, std::max(end, view.size()) - view.size()));
    file->begin_space_change();
    if (end > before) file->take_cut_tail();  // It has been cleared.
    const std::uint64_t last = std::min(page_up(end), disk::segment_limit);
    for (std::uint64_t at = page_down(offset); at < last;) {
      std::uint64_t length = last - at;
      const disk::Address where = map.find(at, length);
      if (map.small(at) == 0) {
        const Status allocated = co_await disk_.preallocate(where, length, lease_.number());
        // The disk may have allocated a part of the range before it failed. The quota would not
        // count that space, so the next commit has to free it.
        if (!allocated && view.quota_id() != QuotaId::none) file->end_preallocation(view);
        CO_TRY_STATUS(allocated);
      }
      at += length;
    }
    co_await ask_for_space(*file, map.segment());
  } else if (after > inline_capacity || !map.is_inline()) {
    const std::uint64_t last = std::min(end, after);
    const std::uint64_t first = offset < last ? page_down(offset) : last;
    for (std::uint64_t page = first; page < last; page += block_size) {
      const std::uint64_t from = std::max(page, offset), to = std::min(page + block_size, last);
      if (map.small(page) == 0) file->zero_gaps(from, to);
    }
  }
  if (after > before) file->extend(after);
  co_return Status();
}

// ---- Finding and measuring them ----

// Asks the disk how much space the segment takes, so that st_blocks shows it at once.
Task<void> Extents::ask_for_space(File& file, std::uint64_t segment) {
  const auto now = co_await disk_.allocated(disk::Segment{segment});
  if (now) file.space_measured(*now);  // Otherwise st_blocks stays as it was.
}

Task<void> Extents::measure_space(InodeNumber inode) {
  const auto block = co_await inodes_.load(inode);
  if (!block) co_return;
  const FileRef file = files_.get(inode);
  Status done = co_await writer_.give_back_tail(*file, *block);
  if (done && !file->changes().is_only_space) done = co_await writer_.write_early(inode);
  if (done) co_await ask_for_space(*file, FileView(block->bytes(), *file).segment());
}

Task<Result<bool>> Extents::has_places(InodeNumber inode, std::uint64_t begin, std::uint64_t end) {
  CO_TRY(const BlockRef block, co_await inodes_.load(inode));
  const InodeView view(block.bytes());
  const std::uint64_t size = files_.view(block.bytes()).size();
  const auto is_known = [&] {
    return is_known_to_have_places(view, files_[inode], size, begin, end);
  };
  if (is_known()) co_return true;
  if (files_.view(block.bytes()).segment() == 0) co_return false;
  if (files_.view(block.bytes()).is_space_guessed()) {
    co_await measure_space(inode);
    if (is_known()) co_return true;
  }
  if (end > size) co_return false;
  CO_TRY(const std::uint64_t hole, co_await seek_data(inode, begin, /*hole=*/true));
  co_return hole >= end;
}

Task<Result<std::uint64_t>> Extents::seek_data(InodeNumber inode, std::uint64_t offset, bool hole) {
  CO_TRY(const BlockRef block, co_await inodes_.load(inode));
  const std::uint64_t size = files_.view(block.bytes()).size();
  if (offset >= size) co_return fail(Errc::no_device);
  for (std::uint64_t at = offset; at < size;) {
    CO_TRY(auto run, co_await next_run(block, at));
    // Lost data must not pass for a hole, or a program that skips holes would copy zeros.
    const InodeView view(block.bytes());
    disk::SegmentRange gap{disk::Segment{view.data_segment()}, at, view.size()};
    if (run) gap.end = std::min(gap.end, run->offset);
    if (hole) gap.end = std::min(gap.end, format::unit_start(at) + format::expected_unit);
    if (view.data_segment() != 0 && gap.offset < gap.end) {
      CO_TRY(const auto lost, co_await disk::find_lost_bytes(disk_, ExpectedData::of(view), gap));
      CO_TRY_STATUS(co_await cache_.confirm_lease());
      if (lost) run = lost;
    }
    if (!hole) {
      if (!run || run->offset >= size) co_return fail(Errc::no_device);
      co_return run->offset;
    }
    if (!run || run->offset > at) co_return at;
    at = run->offset + run->length;
  }
  co_return size;
}

// The first run of bytes from `offset` on that has a place on the disk or in memory.
Task<Result<std::optional<disk::Extent>>> Extents::next_run(BlockRef block, std::uint64_t offset) {
  const File& file = files_[number_of(block.bytes())];
  const FileView map(block.bytes(), file);
  std::optional<disk::Extent> first;
  const auto candidate = [&first, offset](std::uint64_t start, std::uint64_t end) {
    start = std::max(start, offset);
    if (start < end && (!first || start < first->offset)) first = disk::Extent{start, end - start};
  };
  if (map.is_inline()) candidate(0, page_up(InodeView(block.bytes()).inline_length()));
  const auto run = file.data().first_beyond(page_down(offset));
  if (run != file.data().runs().end()) {
    candidate(page_down(run->first), page_up(run->first + run->second.size()));
  }
  for (std::uint64_t page = offset / block_size; page < small_count; ++page) {
    if (map.small(page * block_size) == 0) continue;
    candidate(page * block_size, (page + 1) * block_size);
    break;
  }
  if (map.segment() != 0) {
    CO_TRY(const auto extent, co_await disk_.next_extent(disk::Segment{map.segment()}, offset));
    if (extent) candidate(extent->offset, page_up(extent->offset + extent->length));
    CO_TRY_STATUS(co_await cache_.confirm_lease());
  }
  co_return first;
}

// Requires: the bytes lie in one page.
Task<Result<bool>> Extents::has_data(BlockRef block, std::uint64_t from, std::uint64_t to) {
  if (from >= to) co_return false;
  CO_TRY(const auto run, co_await next_run(block, from));
  co_return run.has_value() && run->offset < to;
}

}  // namespace plumeria::fs
