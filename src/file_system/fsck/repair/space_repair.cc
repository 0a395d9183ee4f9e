#include "file_system/fsck/repair/space_repair.h"

#include <absl/strings/str_cat.h>

#include <map>
#include <utility>
#include <vector>

#include "schema/format/directory.h"

namespace plumeria::fsck {
namespace {

using format::BlockId;
using format::OrphanKind;

}  // namespace

Task<Status> SpaceRepair::repair_orphan_lists() {
  const std::uint64_t base = format::orphan_segment_base;
  CO_TRY(const auto segments, co_await parts_.reader.segments(base, base + format::slot_limit));
  for (const std::uint64_t segment : segments) {
    CO_TRY_STATUS(co_await repair_orphan_list(static_cast<std::uint32_t>(segment - base)));
  }
  co_return co_await parts_.writer.sync();
}

Task<Status> SpaceRepair::repair_orphan_list(std::uint32_t slot) {
  std::map<std::uint64_t, Bytes> blocks;
  auto keep = [&blocks](BlockId id, ByteView block) {
    // A list ends at its first block of zeros, so a gap would hide what is behind it.
    std::uint64_t next = blocks.empty() ? 0 : blocks.rbegin()->first + 1;
    if (id.number - next <= orphan_gap_max) {
      for (; next < id.number; ++next) blocks.try_emplace(next);
    }
    blocks.emplace(id.number, to_bytes(block));
  };
  CO_TRY_STATUS(co_await parts_.reader.each_block(format::orphan_segment(slot), std::move(keep)));
  seen_.clear();
  for (auto& [number, block] : blocks) {
    const BlockId id = format::orphan_block(slot, number);
    Status status = block.empty() ? fail(Errc::corrupt, absl::StrCat(to_string(id), " (empty)"))
                                  : format::verify(block, id);
    if (status) status = format::check_orphan_list(block, id, slot);
    if (!status) {
      parts_.reporter.repaired(
          absl::StrCat(status.error().what, ": emptied; what stood there is free"));
      const std::uint64_t unverified = block.empty() ? 0 : unverified_version(block);
      Bytes fresh(format::block_size);
      format::format_block(fresh, format::BlockType::orphan_list, slot, unverified + 1);
      CO_TRY_STATUS(co_await parts_.writer.replace(id, std::move(fresh)));
    } else if (take_wrong_entries_away(id, block)) {
      CO_TRY_STATUS(co_await parts_.writer.change(id, std::move(block)));
    }
  }
  co_return Status{};
}

// Returns whether it removed any.
bool SpaceRepair::take_wrong_entries_away(BlockId id, MutableByteView block) {
  bool has_changed = false;
  for (std::size_t i = 0; i < format::orphans_per_block; ++i) {
    const format::Orphan orphan = format::orphan_at(block, i);
    if (orphan.kind == OrphanKind::none) continue;
    const bool is_owned =
        orphan.is_segment() && parts_.salvage_table.is_owned_segment(orphan.number);
    const bool is_new = seen_.emplace(orphan.kind, orphan.number).second;
    if (!is_owned && is_new) continue;
    parts_.reporter.repaired(absl::StrCat(to_string(id), ": an entry that cannot be is gone"));
    format::set_orphan(block, i, {});
    has_changed = true;
  }
  return has_changed;
}

// Rewrites damaged free blocks. A mount allocates a block without reading it, and the replay of its
// log would then refuse the damaged block.
Task<Status> SpaceRepair::see_free_directory_blocks() {
  std::vector<BlockId> damaged;
  auto see = [this, &damaged](BlockId id, ByteView block) {
    if (count_.is_used_directory_block(id.number)) return;
    if (format::verify(block, id)) {
      count_.see_free_directory_block(id, format::version_of(block));
    } else {
      damaged.push_back(id);
    }
  };
  CO_TRY_STATUS(co_await parts_.reader.each_block(format::directory_segment, std::move(see)));
  for (const BlockId id : damaged) {
    const std::uint64_t alloc_group =
        format::alloc_group_of(format::Unit::directory_block, id.number);
    const SalvageTable& before = parts_.salvage_table;
    const bool is_in_alloc_group = count_.has(alloc_group) ||
                                   before.alloc_groups().contains(alloc_group) ||
                                   before.damaged_alloc_groups().contains(alloc_group);
    if (!is_in_alloc_group) continue;  // No mount takes anything from there.
    if (!before.is_marked(format::Unit::directory_block, id.number)) {
      parts_.reporter.repaired(absl::StrCat(to_string(id), " was damaged, and is free"));
    }
    CO_TRY(const std::uint64_t version,
           co_await parts_.next_version(format::Unit::directory_block, id));
    Bytes block(format::block_size);
    format::format_leaf(block, 0, version, 0);
    CO_TRY_STATUS(co_await parts_.writer.replace(id, std::move(block)));
    count_.see_free_directory_block(id, version);
  }
  co_return Status{};
}

Task<Status> SpaceRepair::repair_alloc_groups(
    const absl::flat_hash_set<std::uint64_t>& directory_blocks) {
  auto inode = [this](BlockId id, ByteView block) {
    parts_.show_progress("inodes counted", id.number);
    if (!format::verify(block, id)) return;
    count_.see_inode(id, block);
    const std::uint64_t first = format::InodeView(block).xattr_block();
    for (const std::uint64_t part : parts_.salvage_table.xattr_chain(first)) {
      count_.use_directory_block(part);
    }
  };
  CO_TRY_STATUS(co_await parts_.reader.each_block(format::inode_segment, std::move(inode)));
  for (const std::uint64_t block : directory_blocks) count_.use_directory_block(block);
  CO_TRY(segments_, co_await parts_.reader.segments(format::data_segment_bit, ~std::uint64_t{0}));
  for (const std::uint64_t segment : segments_) count_.see_segment(segment);
  for (const std::uint64_t segment : parts_.salvage_table.orphan_segments()) {
    count_.see_segment(segment);
  }
  CO_TRY_STATUS(co_await see_free_directory_blocks());
  auto corrections = count_.corrections(parts_.salvage_table.alloc_groups(),
                                        parts_.salvage_table.damaged_alloc_groups());
  for (AllocGroupCount::Correction& correction : corrections) {
    const BlockId id = format::alloc_group_block(correction.number);
    if (!parts_.salvage_table.damaged_alloc_groups().contains(correction.number)) {
      parts_.reporter.repaired(absl::StrCat(to_string(id), ": ", correction.what));
    }
    if (correction.is_new) {
      CO_TRY_STATUS(co_await parts_.writer.replace(id, std::move(correction.block)));
    } else {
      CO_TRY_STATUS(co_await parts_.writer.change(id, std::move(correction.block)));
    }
  }
  co_return co_await parts_.writer.sync();
}

Task<Status> SpaceRepair::discard_segments() {
  for (const std::uint64_t segment : segments_) {
    if (count_.is_owned(segment) || parts_.salvage_table.orphan_segments().contains(segment))
      continue;
    parts_.reporter.repaired(absl::StrCat("data segment ", absl::Hex(segment),
                                          " holds data that no file has: discarded"));
    CO_TRY_STATUS(co_await parts_.writer.discard(segment));
  }
  co_return co_await parts_.writer.sync();
}

}  // namespace plumeria::fsck
