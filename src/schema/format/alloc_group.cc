#include "schema/format/alloc_group.h"

#include <algorithm>
#include <bit>

#include "runtime/base/check.h"

namespace plumeria::format {

bool AllocGroupView::is_used(Unit unit, std::uint64_t number_in_store) const {
  CHECK(alloc_group_of(unit, number_in_store) == number());
  const std::uint64_t bit = number_in_store % units_per_alloc_group(unit);
  return (load<std::uint8_t>(block_.data() + bitmap_at(unit) + bit / 8) >> (bit % 8) & 1) != 0;
}

std::optional<std::uint64_t> AllocGroupView::find_free(Unit unit, std::uint64_t from) const {
  return find(unit, std::max<std::uint64_t>(from, 1), false);
}

std::optional<std::uint64_t> AllocGroupView::find_used(Unit unit, std::uint64_t from) const {
  return find(unit, from, true);
}

std::optional<std::uint64_t> AllocGroupView::find(Unit unit, std::uint64_t from, bool used) const {
  const std::uint64_t count = units_per_alloc_group(unit);
  const std::uint64_t first = number() * count;
  std::uint64_t bit = from > first ? from - first : 0;
  while (bit < count) {
    const auto word = load<std::uint64_t>(block_.data() + bitmap_at(unit) + bit / 64 * 8);
    const std::uint64_t found = (used ? word : ~word) >> (bit % 64);
    if (found != 0) return first + bit + std::countr_zero(found);
    bit = (bit / 64 + 1) * 64;
  }
  return std::nullopt;
}

void AllocGroupEditor::set_used(Unit unit, std::uint64_t number_in_store, bool used) {
  CHECK(AllocGroupView(block_).is_used(unit, number_in_store) != used);
  const std::uint64_t bit = number_in_store % units_per_alloc_group(unit);
  std::byte* byte = block_.data() + bitmap_at(unit) + bit / 8;
  *byte ^= std::byte{1} << (bit % 8);
  std::byte* counter = block_.data() + 48 + 4 * static_cast<std::size_t>(unit);
  store(counter, load<std::uint32_t>(counter) + (used ? 1u : ~0u));
}

void AllocGroupEditor::raise_floor(std::uint64_t version) {
  if (version > AllocGroupView(block_).version_floor()) store(block_.data() + 32, version);
}

void AllocGroupEditor::raise_next_segment(std::uint64_t next) {
  if (next > AllocGroupView(block_).next_segment()) store(block_.data() + 40, next);
}

std::uint64_t AllocGroupEditor::take_segment() {
  const AllocGroupView view(block_);
  const std::uint64_t number = view.next_segment();
  CHECK(number < segments_per_alloc_group);
  store(block_.data() + 40, number + 1);
  return make_data_segment(view.number(), number);
}

void format_alloc_group(MutableByteView block, std::uint64_t number, std::uint64_t version) {
  format_block(block, BlockType::alloc_group, number, version);
}

Status check_alloc_group(ByteView block, std::uint64_t number) {
  const BlockId id = alloc_group_block(number);
  if (type_of(block) != BlockType::alloc_group) {
    return fail(Errc::corrupt,
                absl::StrCat(to_string(id), " (is a ", type_name(type_of(block)), ")"));
  }
  if (owner_of(block) != number) {
    return fail(Errc::corrupt, absl::StrCat(to_string(id), " (carries another number)"));
  }
  for (Unit unit : {Unit::inode, Unit::directory_block, Unit::small_block}) {
    std::uint32_t set = 0;
    for (std::size_t at = 0; at < units_per_alloc_group(unit) / 8; at += 8) {
      set += std::popcount(load<std::uint64_t>(block.data() + bitmap_at(unit) + at));
    }
    if (set != AllocGroupView(block).used(unit)) {
      return fail(Errc::corrupt, absl::StrCat(to_string(id), " (bitmap and count differ)"));
    }
  }
  return {};
}

Orphan orphan_at(ByteView block, std::size_t index) {
  CHECK(index < orphans_per_block);
  const std::byte* at = block.data() + 48 + 16 * index;
  return {load<OrphanKind>(at), load<std::uint64_t>(at + 8)};
}

void set_orphan(MutableByteView block, std::size_t index, Orphan orphan) {
  CHECK(index < orphans_per_block);
  std::byte* at = block.data() + 48 + 16 * index;
  store(at, orphan.kind);
  store(at + 8, orphan.number);
}

Status check_orphan_list(ByteView block, BlockId id, std::uint32_t slot) {
  if (type_of(block) != BlockType::orphan_list || owner_of(block) != slot) {
    return fail(Errc::corrupt, absl::StrCat(to_string(id), " (is a ", type_name(type_of(block)),
                                            " of ", owner_of(block), ")"));
  }
  for (std::size_t i = 0; i < orphans_per_block; ++i) {
    const Orphan orphan = orphan_at(block, i);
    if (orphan.kind == OrphanKind::none || !orphan.is_segment()) continue;
    if (orphan.kind > OrphanKind::pending_segment || !is_data_segment(orphan.number)) {
      return fail(Errc::corrupt, absl::StrCat(to_string(id), " (impossible entry)"));
    }
  }
  return {};
}

}  // namespace plumeria::format
