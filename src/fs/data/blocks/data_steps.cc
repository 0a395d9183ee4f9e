#include "fs/data/blocks/data_steps.h"

#include "base/testing/fault.h"
#include "base/testing/rare.h"
#include "fs/orphans/orphans.h"

namespace plumeria::fs {

using format::block_size;
using format::InodeView;

bool fits_inline(const InodeView& view, const FileState& file) {
  return (file.size ? *file.size : view.size()) <= view.inline_capacity() &&
         !view.has_small_blocks() && view.data_segment() == 0 && file.segment == 0 &&
         !file.left_inline;
}

void will_be_dirty(Core& core, FileState& file) {
  if (file.is_dirty()) return;
  core.becomes_dirty(file);
  file.first_change = file.dirty_since;
}

void touch(Core& core, FileState& file, const InodeView& view) {
  will_be_dirty(core, file);
  file.is_written_here = true;
  file.written_after = core.log.end();
  const std::int64_t now = core.now();
  file.mtime = core.next_mtime(view, now);
  file.ctime = core.next_ctime(view, now);
}

void leave_inline(Core& core, FileState& file, ByteView inode_block) {
  const InodeView view(inode_block);
  if (view.inline_length() == 0 || file.left_inline) return;
  const std::uint64_t length =
      std::min<std::uint64_t>(view.inline_length(), size_of(inode_block, &file));
  if (length > 0) {
    file.dirty.insert_below(0, SharedBytes::copy_of(view.inline_data().first(length)));
  }
  file.left_inline = true;
  core.count_dirty(file);
}

Task<Status> take_segment(Core& core, FileState& file) {
  if (file.segment != 0) co_return Status();
  auto reservation = co_await core.log.reserve(operation_log_bytes, /*for_revoke=*/true);
  if (!reservation) co_return fail(std::move(reservation).error());
  const Needs needs{};
  auto alloc_group = co_await core.allocator->pin(needs);
  if (!alloc_group) co_return fail(std::move(alloc_group).error());
  CO_TRY_STATUS(co_await core.orphans->reserve_entries(1));
  Transaction transaction(core.cache);
  const std::uint64_t segment = core.allocator->take_segment(transaction, *alloc_group);
  core.orphans->add(transaction, Orphan{OrphanKind::pending_segment, segment});
  auto position = transaction.commit(*reservation);
  if (!position) co_return fail(std::move(position).error());
  // A crash can take the number's record back after data went there; then it is handed out once
  // more, and must be empty.
  const disk::Address whole{disk::Segment{segment}, 0};
  const Status emptied = co_await core.disk.discard(whole, ~std::uint64_t{0}, core.lease);
  if (emptied) {
    file.segment = segment;
  } else {
    core.orphans->abandon(segment);
  }
  co_return emptied;
}

Task<Status> make_end_durable(Core& core, BlockRef block) {
  if (block->last_record() > core.log.durable()) CO_TRY_STATUS(co_await core.log.sync_all());
  co_return Status();
}

Task<Status> clear_tail(Core& core, FileState& file, BlockRef block) {
  if (core.clean_tails.contains(file.inode) || planted(Fault::stale_end_ignored)) {
    co_return Status();
  }
  const std::uint64_t size = size_of(block.bytes(), &file);
  const Map map(block.bytes(), &file);
  const bool in_small_block = size % block_size != 0 && map.small(size) != 0;
  if (in_small_block || map.segment() != 0) CO_TRY_STATUS(co_await make_end_durable(core, block));
  if (map.segment() != 0) {
    const disk::Address behind{disk::Segment{map.segment()}, size};
    rarely<"fs: the tail of a segment is cleared">();
    file.has_unflushed = true;
    CO_TRY_STATUS(co_await core.disk.discard(behind, ~std::uint64_t{0} - size, core.lease));
  }
  if (in_small_block) {
    rarely<"fs: the tail of a small block is cleared">();
    will_be_dirty(core, file);
    file.dirty.insert(size, SharedBytes(Bytes(block_size - size % block_size)));
    core.count_dirty(file);
  }
  core.clean_tails.insert(file.inode);
  co_return Status();
}

Task<Status> give_back_tail(Core& core, FileState& file, BlockRef block) {
  if (std::exchange(file.cut_tail, false) && Map(block.bytes(), &file).segment() != 0) {
    CO_TRY_STATUS(co_await clear_tail(core, file, block));
    file.space_changed = true;
  }
  co_return Status();
}

Task<void> ask_for_space(Core& core, FileState& file, std::uint64_t segment) {
  const auto now = co_await core.disk.allocated(disk::Segment{segment});
  if (!now) co_return;  // st_blocks stays as it was.
  file.space = *now;
  file.early_bytes = 0;  // The disk's figure includes them.
}

FreedPages plan_freed_pages(const InodeView& view, std::uint64_t first, std::uint64_t last) {
  FreedPages freed;
  for (std::uint64_t page = first; page < last && page < format::small_count; ++page) {
    const std::uint64_t number = view.small(page);
    if (number == 0) continue;
    freed.pages.push_back(page);
    freed.numbers.push_back(number);
    freed.alloc_groups.push_back(format::alloc_group_of(Unit::small_block, number));
  }
  return freed;
}

Status free_pages(Core& core, Transaction& transaction, format::InodeEditor editor,
                  const FreedPages& freed, const std::vector<PinnedAllocGroup>& alloc_groups) {
  for (std::size_t i = 0; i < freed.pages.size(); ++i) {
    const auto alloc_group =
        std::find_if(alloc_groups.begin(), alloc_groups.end(),
                     [&](const PinnedAllocGroup& p) { return p.number == freed.alloc_groups[i]; });
    TRY_STATUS(
        core.allocator->free(transaction, *alloc_group, Unit::small_block, freed.numbers[i], 0));
    editor.small(freed.pages[i], 0);
  }
  return {};
}

}  // namespace plumeria::fs
