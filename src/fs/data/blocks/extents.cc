#include "fs/data/blocks/extents.h"

#include <algorithm>

#include "base/testing/rare.h"
#include "fs/alloc/allocator.h"
#include "fs/data/blocks/data_steps.h"
#include "fs/data/file/data_cache.h"

namespace plumeria::fs {
namespace {

using format::block_size;
using format::InodeEditor;
using format::InodeView;
using format::small_count;
using format::small_limit;

SharedBytes zeros(std::uint64_t length) { return SharedBytes(Bytes(length)); }

// Gives back the small blocks of the pages [first, last).
Task<Status> free_small(Core& core, FileState& file, BlockRef block, std::uint64_t first,
                        std::uint64_t last) {
  auto plan = plan_freed_pages(InodeView(block.bytes()), first, last);
  if (plan.pages.empty()) co_return Status();
  CO_TRY(wal::Reservation reservation,
         co_await core.log.reserve(freeing_log_bytes, /*for_revoke=*/true));
  CO_TRY(const std::vector<PinnedAllocGroup> alloc_groups,
         co_await core.allocator->pin_numbers(plan.alloc_groups));
  Transaction transaction(core.cache);
  CO_TRY_STATUS(
      free_pages(core, transaction, InodeEditor(transaction.edit(block)), plan, alloc_groups));
  CO_TRY(file.last, transaction.commit(reservation));
  core.allocator->small_blocks_freed(plan.numbers, file.last);
  rarely<"fs: a hole is made of small blocks">();
  co_return Status();
}

// Makes a hole of the whole pages in [first, last) on the disk.
Task<Status> free_range(Core& core, FileState& file, BlockRef block, std::uint64_t first,
                        std::uint64_t last) {
  CO_TRY_STATUS(co_await free_small(core, file, block, first / block_size,
                                    std::min<std::uint64_t>(last / block_size, small_count)));
  const std::uint64_t segment = Map(block.bytes(), &file).segment();
  if (segment == 0) co_return Status();
  const disk::Address where{disk::Segment{segment}, first};
  file.space_changed = true;
  // Behind the end nothing is zeroed that a crash could bring back.
  if (last > size_of(block.bytes(), &file)) CO_TRY_STATUS(co_await make_end_durable(core, block));
  CO_TRY_STATUS(co_await core.disk.discard(where, last - first, core.lease));
  co_await ask_for_space(core, file, segment);
  co_return Status();
}

// The first run of bytes from `offset` on that has a place on the disk or in memory.
Task<Result<std::optional<disk::Extent>>> next_run(Core& core, BlockRef block, InodeNumber inode,
                                                   std::uint64_t offset) {
  const FileState* file = core.find_file(inode);
  const Map map(block.bytes(), file);
  std::optional<disk::Extent> first;
  const auto candidate = [&first, offset](std::uint64_t start, std::uint64_t end) {
    start = std::max(start, offset);
    if (start < end && (!first || start < first->offset)) first = disk::Extent{start, end - start};
  };
  if (map.is_inline()) candidate(0, page_up(InodeView(block.bytes()).inline_length()));
  if (file != nullptr) {
    const auto run = file->dirty.first_beyond(page_down(offset));
    if (run != file->dirty.runs().end()) {
      candidate(page_down(run->first), page_up(run->first + run->second.size()));
    }
  }
  for (std::uint64_t page = offset / block_size; page < small_count; ++page) {
    if (map.small(page * block_size) == 0) continue;
    candidate(page * block_size, (page + 1) * block_size);
    break;
  }
  if (map.segment() != 0) {
    CO_TRY(const auto extent, co_await core.disk.next_extent(disk::Segment{map.segment()}, offset));
    if (extent) candidate(extent->offset, page_up(extent->offset + extent->length));
    CO_TRY_STATUS(co_await core.cache.confirm_lease());
  }
  co_return first;
}

// Requires: the bytes lie in one page.
Task<Result<bool>> has_data(Core& core, BlockRef block, InodeNumber inode, std::uint64_t from,
                            std::uint64_t to) {
  if (from >= to) co_return false;
  CO_TRY(const auto run, co_await next_run(core, block, inode, from));
  co_return run.has_value() && run->offset < to;
}

// Pages from `page` on with dirty bytes that the inode has no place for. Whether its segment has,
// only the disk knows.
std::uint64_t new_pages(const InodeView& view, const cache::DirtyData& dirty, std::uint64_t page) {
  std::uint64_t count = 0;
  for (auto run = dirty.runs().begin(); run != dirty.runs().end();) {
    const std::uint64_t end = page_up(run->first + run->second.size());
    for (page = std::max(page, run->first / block_size); page < end / block_size; ++page) {
      if (page >= small_count || view.small(page) == 0) ++count;
    }
    // Of the runs that begin in the same page only the last one can reach further.
    const auto last = std::prev(dirty.runs().lower_bound(end));
    run = last == run ? std::next(run) : last;
  }
  return count;
}

// has_places() of a file of `size`, as far as it is known without the disk: of a segment only if it
// has no holes.
bool is_known_to_have_places(const InodeView& view, const FileState* file, std::uint64_t size,
                             std::uint64_t begin, std::uint64_t end) {
  if (file != nullptr && file->dirty.covers(begin, end)) return true;
  std::uint64_t space = file != nullptr && file->space ? *file->space : view.segment_bytes();
  if (!view.has_small_blocks() && view.data_segment() == 0 && space == 0) {
    return std::max(end, size) <= view.inline_capacity();
  }
  for (std::size_t page = 0; page < format::small_count; ++page) {
    if (view.small(page) != 0) space += format::block_size;
  }
  const bool counts_too_much = file != nullptr && file->cut_tail;
  if (space >= std::max(end, size) && !counts_too_much) return true;
  for (std::uint64_t page = begin / format::block_size; page * format::block_size < end; ++page) {
    if (page >= format::small_count || view.small(page) == 0) return false;
  }
  return true;
}

}  // namespace

std::uint64_t space_of(const InodeView& view, const FileState* file, std::uint64_t size) {
  if (view.is_directory()) return view.stored_size() + view.segment_bytes();
  if (!view.is_regular()) return 0;
  const bool has_inline = view.inline_length() > 0 && (file == nullptr || !file->left_inline);
  if (file != nullptr && fits_inline(view, *file)) {
    return has_inline || !file->dirty.empty() ? view.stored_size() : 0;
  }
  std::uint64_t space = !has_inline ? 0 : file == nullptr ? view.stored_size() : block_size;
  for (std::size_t page = 0; page < small_count; ++page) {
    if (view.small(page) != 0) space += block_size;
  }
  std::uint64_t of_segment = view.data_segment() != 0 ? view.segment_bytes() : 0;
  if (file != nullptr && file->space) of_segment = *file->space;
  // What is behind the end is given back by the next commit.
  if (file != nullptr && file->cut_tail) {
    of_segment = std::min(of_segment, page_up(size) - std::min(space, page_up(size)));
  }
  space += of_segment;
  if (file == nullptr || space >= page_up(size)) return space;
  std::uint64_t more = new_pages(view, file->dirty, has_inline ? 1 : 0) * block_size;
  // Without a segment they have gone to small blocks, which are counted.
  if (view.data_segment() != 0 || file->segment != 0) more += page_up(file->early_bytes);
  return std::min(space + more, page_up(size));
}

Attributes attributes_of(ByteView inode_block, const FileState* file) {
  const InodeView view(inode_block);
  Attributes attributes;
  attributes.inode = InodeNumber{view.number()};
  attributes.generation = view.generation();
  if (view.is_directory()) attributes.parent = InodeNumber{view.parent()};
  attributes.mode = view.mode();
  attributes.links = view.links();
  attributes.uid = view.uid();
  attributes.gid = view.gid();
  attributes.rdev = view.rdev();
  attributes.size = view.is_directory() ? std::max<std::uint64_t>(view.size(), block_size)
                                        : size_of(inode_block, file);
  attributes.blocks = space_of(view, file, attributes.size) / 512;
  if (file != nullptr && file->promised_size) attributes.size = *file->promised_size;
  if (view.xattr_block() != 0)
    attributes.blocks += (1 + std::uint64_t{view.more_xattr_blocks()}) * block_size / 512;
  attributes.is_lasting = file == nullptr || !is_space_guessed(view, *file);
  attributes.atime = WallTime{view.atime()};
  attributes.mtime = WallTime{file != nullptr && file->mtime ? *file->mtime : view.mtime()};
  attributes.ctime = WallTime{file != nullptr && file->ctime ? *file->ctime : view.ctime()};
  attributes.btime = WallTime{view.btime()};
  return attributes;
}

bool is_sparse(const InodeView& view) { return space_of(view, nullptr, 0) < view.size(); }

bool may_have_holes(const InodeView& view, const FileState& file) {
  return file.has_holes || file.space_changed || is_sparse(view);
}

bool is_space_guessed(const InodeView& view, const FileState& file) {
  if (view.data_segment() == 0 && file.segment == 0) return false;
  if (file.dirty.empty() && file.early_bytes == 0 && !file.cut_tail) return false;
  return may_have_holes(view, file);
}

Task<void> measure_space(Core& core, InodeNumber inode) {
  const auto block = co_await core.load_inode(inode);
  if (!block) co_return;
  FileState& file = core.file(inode);
  Status done = co_await give_back_tail(core, file, *block);
  if (done) done = co_await write_early(core, inode);
  if (done) co_await ask_for_space(core, file, Map(block->bytes(), &file).segment());
}

Task<Result<bool>> has_places(Core& core, InodeNumber inode, std::uint64_t begin,
                              std::uint64_t end) {
  CO_TRY(const BlockRef block, co_await core.load_inode(inode));
  const InodeView view(block.bytes());
  const std::uint64_t size = size_of(block.bytes(), core.find_file(inode));
  const auto is_known = [&] {
    return is_known_to_have_places(view, core.find_file(inode), size, begin, end);
  };
  if (is_known()) co_return true;
  const FileState* const file = core.find_file(inode);
  if (Map(block.bytes(), file).segment() == 0) co_return false;
  if (file != nullptr && is_space_guessed(view, *file)) {
    co_await measure_space(core, inode);
    if (is_known()) co_return true;
  }
  if (end > size) co_return false;
  CO_TRY(const std::uint64_t hole, co_await seek_data(core, inode, begin, /*hole=*/true));
  co_return hole >= end;
}

Task<Status> punch_data(Core& core, InodeNumber inode, std::uint64_t offset, std::uint64_t end) {
  CO_TRY(const BlockRef block, co_await core.load_inode(inode));
  FileState& file = core.file(inode);
  const std::uint64_t size = size_of(block.bytes(), &file);
  touch(core, file, InodeView(block.bytes()));
  if (size > InodeView(block.bytes()).inline_capacity()) leave_inline(core, file, block.bytes());
  const Map map(block.bytes(), &file);
  const auto zero = [&](std::uint64_t from, std::uint64_t to) {
    to = std::min(to, size);
    if (from < to) file.dirty.insert(from, zeros(to - from));
  };
  if (map.is_inline()) {
    zero(offset, end);
  } else {
    const std::uint64_t first = page_up(offset);
    const std::uint64_t last = end >= size ? page_up(end) : page_down(end);
    // Zeros for a part of a page would fill a hole that is there.
    const std::uint64_t head_end = std::min(first, end), tail = std::max(last, first);
    CO_TRY(const bool has_head, co_await has_data(core, block, inode, offset, head_end));
    CO_TRY(const bool has_tail, co_await has_data(core, block, inode, tail, end));
    if (first < last) {
      const Status freed = co_await free_range(core, file, block, first, last);
      core.data_cache->invalidate(inode, first, last);  // A failure may have freed a part.
      CO_TRY_STATUS(freed);
      // Not before: what is dirty must not be lost if that fails.
      file.dirty.erase(first, last);
    }
    if (has_head) zero(offset, head_end);
    if (has_tail) zero(tail, end);
  }
  core.count_dirty(file);
  co_return Status();
}

Task<Status> reserve_data(Core& core, InodeNumber inode, std::uint64_t offset, std::uint64_t end,
                          bool keep_size) {
  CO_TRY(const BlockRef block, co_await core.load_inode(inode));
  FileState& file = core.file(inode);
  const std::uint64_t before = size_of(block.bytes(), &file);
  const std::uint64_t inline_capacity = InodeView(block.bytes()).inline_capacity();
  const std::uint64_t after = keep_size ? before : std::max(before, end);
  touch(core, file, InodeView(block.bytes()));
  if (end > before) CO_TRY_STATUS(co_await clear_tail(core, file, block));
  if (std::max(end, before) > inline_capacity) leave_inline(core, file, block.bytes());
  const Map map(block.bytes(), &file);
  // No small block lies behind the end of its file.
  const bool behind_end = end > std::max(page_up(after), inline_capacity);
  if (map.segment() != 0 || std::max(end, before) > small_limit || behind_end) {
    if (map.segment() == 0) {
      CO_TRY_STATUS(co_await take_segment(core, file));
      file.data_written = true;  // The next commit tells whose segment it is.
    }
    file.space_changed = true;
    if (end > before) file.cut_tail = false;  // It has been cleared.
    const std::uint64_t last = std::min(page_up(end), disk::segment_limit);
    for (std::uint64_t at = page_down(offset); at < last;) {
      std::uint64_t length = last - at;
      const disk::Address where = map.find(at, length);
      if (map.small(at) == 0)
        CO_TRY_STATUS(co_await core.disk.preallocate(where, length, core.lease));
      at += length;
    }
    co_await ask_for_space(core, file, map.segment());
  } else if (after > inline_capacity || !map.is_inline()) {
    const std::uint64_t last = std::min(end, after);
    const std::uint64_t first = offset < last ? page_down(offset) : last;
    for (std::uint64_t page = first; page < last; page += block_size) {
      const std::uint64_t from = std::max(page, offset), to = std::min(page + block_size, last);
      if (map.small(page) == 0) file.dirty.insert_below(from, zeros(to - from));
    }
  }
  if (after > before) {
    file.size = after;
    file.has_holes = true;
  }
  core.count_dirty(file);
  co_return Status();
}

Task<Result<std::uint64_t>> seek_data(Core& core, InodeNumber inode, std::uint64_t offset,
                                      bool hole) {
  CO_TRY(const BlockRef block, co_await core.load_inode(inode));
  const std::uint64_t size = size_of(block.bytes(), core.find_file(inode));
  if (offset >= size) co_return fail(Errc::no_device);
  for (std::uint64_t at = offset; at < size;) {
    CO_TRY(const auto run, co_await next_run(core, block, inode, at));
    if (!hole) {
      if (!run || run->offset >= size) co_return fail(Errc::no_device);
      co_return run->offset;
    }
    if (!run || run->offset > at) co_return at;
    at = run->offset + run->length;
  }
  co_return size;
}

}  // namespace plumeria::fs
