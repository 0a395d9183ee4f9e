#include "file_system/backup/redaction.h"

#include <algorithm>
#include <utility>

#include "file_system/wal/version_table.h"
#include "schema/format/contents.h"
#include "schema/format/directory.h"
#include "schema/format/expected_data.h"
#include "schema/format/inode.h"
#include "schema/format/quota.h"
#include "schema/format/xattrs.h"

namespace plumeria::backup {
namespace {

using Ranges = std::vector<disk::SegmentRange>;

disk::SegmentRange place_of(format::BlockId id) {
  return {disk::Segment{id.segment}, id.offset(), id.offset() + format::block_size};
}

disk::SegmentRange all_of(std::uint64_t segment) {
  return {disk::Segment{segment}, 0, disk::segment_limit};
}

// Requires: both came from joined().
Ranges without(const Ranges& ranges, const Ranges& others) {
  Ranges rest;
  for (disk::SegmentRange range : ranges) {
    for (const disk::SegmentRange& other : clipped(others, range)) {
      if (range.offset < other.offset) rest.push_back({range.segment, range.offset, other.offset});
      range.offset = other.end;
    }
    if (range.length() > 0) rest.push_back(range);
  }
  return rest;
}

Ranges united(Ranges one, const Ranges& other) {
  one.append_range(other);
  return joined(std::move(one));
}

std::uint64_t length_in(const Claims::Lengths& lengths, std::uint64_t number) {
  const auto found = lengths.find(number);
  return found == lengths.end() ? 0 : found->second;
}

// Returns the data segments that these ranges of orphan lists name, each as a whole.
Task<Result<Ranges>> listed_segments(Executor& executor, Image& image, Ranges lists) {
  Ranges found;
  ChangeConsumer see = [&found](std::vector<Change> changes) {
    for (const auto& [range, data] : changes) {
      format::BlockId id{raw(range.segment), range.offset / format::block_size};
      for (std::size_t at = 0; at + format::block_size <= data.size(); at += format::block_size) {
        const ByteView block = data.view().subspan(at, format::block_size);
        const bool is_sound = format::verify(block, id) && format::check_contents(block, id);
        ++id.number;
        for (std::size_t i = 0; is_sound && i < format::orphans_per_block; ++i) {
          const format::Orphan orphan = format::orphan_at(block, i);
          if (orphan.kind != format::OrphanKind::none && orphan.is_segment()) {
            found.push_back(all_of(orphan.number));
          }
        }
      }
    }
    return Task<Status>::ready();
  };
  CO_TRY_STATUS(co_await read_data(executor, image, std::move(lists), std::move(see)));
  co_return joined(std::move(found));
}

// An inode without links keeps its size and its blocks, so that allocation groups and quotas still
// agree with it. The first mount of the copy frees it.
void redact_inode(MutableByteView block) {
  const format::InodeView inode(block);
  format::InodeEditor editor(block);
  if (inode.is_directory() && inode.directory_levels() == 0) {
    format::compact_entries(editor.inline_area());
  } else if (inode.links() == 0) {
    format::ExpectedData nothing;
    if (format::ExpectedData::of(inode).has_table()) nothing.set_has_table();
    std::ranges::fill(editor.inline_area(), std::byte{0});
    if (inode.is_regular()) nothing.store(block);
    if (inode.is_symlink()) editor.size(inode.inline_length());  // The rest was an attribute.
  }
}

// Removing a quota, or its directory, leaves the path in the account.
Task<Status> redact_account(Image& image, format::BlockId id, MutableByteView block) {
  format::Account account = format::account_of(block);
  const format::Geometry geometry = image.superblock().geometry;
  if (account.root != 0 && account.root < disk::segment_limit / format::block_size) {
    const std::uint64_t offset = geometry.offset(format::inode_block(account.root));
    const disk::SegmentRange place{all_inodes.segment, offset, offset + geometry.inode_size};
    CO_TRY(const Bytes root, co_await image.read(place));
    const format::InodeView inode(root);  // Another file may have the number by now.
    if (inode.links() > 0 && inode.is_directory() && raw(inode.quota_id()) == id.number) {
      co_return Status();
    }
  }
  account.path.clear();
  format::set_account(block, format::QuotaId{id.number}, account);
  co_return Status();
}

}  // namespace

Task<Result<ByteView>> Redaction::Groups::sound_block(std::uint64_t group) {
  if (group >= format::alloc_group_limit) co_return ByteView();
  if (const auto known = blocks_.find(group); known != blocks_.end()) co_return known->second;
  const format::BlockId id = format::alloc_group_block(group);
  CO_TRY(Bytes block, co_await image_.read(place_of(id)));
  CO_TRY(const std::vector<std::uint64_t> versions,
         co_await wal::read_versions(image_.recovered(), id, 1));
  const bool is_sound = format::verify(block, id) && format::check_contents(block, id) &&
                        wal::check_version(id, format::version_of(block), versions.front());
  co_return blocks_[group] = is_sound ? std::move(block) : Bytes();
}

// A group that was never written has handed nothing out, so it is asked only if it has been lost.
Task<Result<bool>> Redaction::Groups::is_free(format::Unit unit, std::uint64_t number) {
  CO_TRY(const ByteView block, co_await sound_block(format::alloc_group_of(unit, number)));
  co_return !block.empty() && format::type_of(block) != format::BlockType::none &&
      !format::AllocGroupView(block).is_used(unit, number);
}

Task<Result<bool>> Redaction::Groups::is_future(std::uint64_t segment) {
  segment &= ~format::length_table_bit;
  CO_TRY(const ByteView block, co_await sound_block(format::alloc_group_of_segment(segment)));
  co_return !block.empty() &&
      segment % format::segments_per_alloc_group >= format::AllocGroupView(block).next_segment();
}

// ---- What is sent ----

Task<Status> Redaction::survey_all() {
  CO_TRY(claims_, co_await read_claims(world_, image_, Ranges(1, all_inodes)));
  co_return Status();
}

Task<Result<std::vector<Difference>>> Redaction::differences_from(Image& base) {
  CO_TRY(std::vector<Difference> all, co_await list_differences(world_.executor, base, image_));
  Ranges changed, data, orphan_lists;
  for (const Difference& one : all) {
    changed.push_back(one.range);
    if (!one.is_hole) data.push_back(one.range);
    const std::uint64_t slot = raw(one.range.segment) - format::orphan_segment_base;
    if (slot < format::slot_limit) orphan_lists.push_back(one.range);
  }
  changed = joined(std::move(changed));
  const Ranges inodes = clipped(changed, all_inodes);
  CO_TRY(claims_, co_await read_claims(world_, image_, inodes));
  CO_TRY(Claims before, co_await read_claims(world_, base, inodes));
  CO_TRY(Ranges more, co_await changes_of_claims(base, std::move(before)));
  // The receiver may be the original, and have segments that `base` has got only the names of.
  CO_TRY(const Ranges listed, co_await listed_segments(world_.executor, base, orphan_lists));
  more = without(united(std::move(more), listed), changed);

  // A segment in which only holes have appeared would be removed unless its owner is known.
  Ranges places = more;
  for (const Difference& one : all) {
    if (!one.is_hole || format::is_data_segment(raw(one.range.segment)))
      places.push_back(one.range);
  }
  CO_TRY(const bool is_known, co_await are_owners_known(joined(std::move(places)), orphan_lists));
  if (!is_known) CO_TRY_STATUS(co_await survey_all());

  changed = united(std::move(changed), more);
  CO_TRY(more, co_await blocks_in_use(std::move(more)));
  ChangeConsumer note = [&data](std::vector<Change> changes) {
    for (const Change& change : changes) data.push_back(change.range);
    return Task<Status>::ready();
  };
  CO_TRY_STATUS(co_await read_data(world_.executor, image_, std::move(more), std::move(note)));
  CO_TRY(data, co_await blocks_in_use(std::move(data)));
  for (disk::SegmentRange& range : changed) {
    const std::uint64_t segment = raw(range.segment);
    if (format::is_data_segment(segment) && length_of_segment(segment) == 0) {
      range = all_of(segment);
    }
  }
  all.clear();
  for (const auto& hole : without(joined(std::move(changed)), data)) all.push_back({hole, true});
  for (const disk::SegmentRange& range : data) {
    for (std::uint64_t at = range.offset; at < range.end; at += change_data_max) {
      all.push_back({{range.segment, at, std::min(range.end, at + change_data_max)}});
    }
  }
  std::ranges::sort(all, {}, &Difference::range);
  co_return all;
}

// Returns the places that are left out of only one of the two snapshots. Copies of the base differ
// there, so they are sent even if their bytes have not changed.
Task<Result<Ranges>> Redaction::changes_of_claims(Image& base, Claims before) {
  Ranges places;
  for (const Claims* claims : {&before, &claims_}) {
    for (const auto& [number, length] : claims->small_blocks) {
      if (length_in(before.small_blocks, number) != length_in(claims_.small_blocks, number)) {
        places.push_back(place_of(format::small_block(number)));
      }
    }
    // A chain must not consist of emptied blocks and others.
    for (const std::uint64_t number : claims->spare_xattr_blocks) {
      places.push_back(place_of(format::directory_block(number)));
    }
  }
  for (const auto& [segment, length] : before.segments) {
    if (!claims_.segments.contains(segment)) places.push_back(all_of(segment));
  }
  Groups groups_before(base);
  for (const auto& [segment, length] : claims_.segments) {
    const std::uint64_t earlier = length_in(before.segments, segment);
    if (earlier == length) continue;
    if (earlier == 0) {
      CO_TRY(const bool is_new, co_await groups_before.is_future(segment));
      if (is_new) continue;
    }
    places.push_back(
        {disk::Segment{segment}, std::min(earlier, length), std::max(earlier, length)});
  }
  co_return places;
}

// Whether all file data in `places` are claimed by the inodes that were read, or by no inode.
// `orphan_lists` are the blocks of those lists that have changed.
Task<Result<bool>> Redaction::are_owners_known(Ranges places, Ranges orphan_lists) {
  Ranges segments;
  for (const disk::SegmentRange& range : places) {
    const std::uint64_t segment = raw(range.segment);
    if (format::is_data_segment(segment) && !claims_.segments.contains(segment)) {
      segments.push_back(all_of(segment));
    }
    if (segment != format::small_segment) continue;
    for (std::uint64_t at = range.offset; at < range.end; at += format::block_size) {
      const std::uint64_t number = at / format::block_size;
      if (claims_.small_blocks.contains(number)) continue;
      CO_TRY(const bool is_free, co_await groups_.is_free(format::Unit::small_block, number));
      if (!is_free) co_return false;
    }
  }
  if (segments.empty()) co_return true;
  CO_TRY(const Ranges listed, co_await listed_segments(world_.executor, image_, orphan_lists));
  CO_TRY(segments, co_await list_extents(world_.executor, image_,
                                         without(joined(std::move(segments)), listed)));
  const bool have_no_data = segments.empty();
  co_return have_no_data;
}

// ---- What is in use ----

// Space that nobody claims may belong to a damaged inode, which a repair of the copy can mend.
std::uint64_t Redaction::length_of_segment(std::uint64_t segment) const {
  const bool is_unknown = claims_.has_damaged_inodes && !claims_.segments.contains(segment);
  return is_unknown ? disk::segment_limit : length_in(claims_.segments, segment);
}

Task<Result<std::uint64_t>> Redaction::length_of_block(format::BlockId id) {
  const bool is_small = id.segment == format::small_segment;
  if (is_small && (!claims_.has_damaged_inodes || claims_.small_blocks.contains(id.number))) {
    co_return length_in(claims_.small_blocks, id.number);
  }
  const format::Unit unit = is_small ? format::Unit::small_block : format::Unit::directory_block;
  CO_TRY(const bool is_free, co_await groups_.is_free(unit, id.number));
  co_return is_free ? 0 : format::block_size;
}

// Requires: `range` begins with a block.
Task<Result<Ranges>> Redaction::bytes_in_use(disk::SegmentRange range) {
  const std::uint64_t segment = raw(range.segment);
  Ranges parts;
  if (segment != format::small_segment && segment != format::directory_segment) {
    const std::uint64_t length = length_of_segment(segment);
    if (format::is_data_segment(segment)) range.end = std::min(range.end, length);
    if (range.offset < range.end) parts.push_back(range);
    co_return parts;
  }
  for (std::uint64_t at = range.offset; at < range.end; at += format::block_size) {
    const format::BlockId id{segment, at / format::block_size};
    CO_TRY(const std::uint64_t length, co_await length_of_block(id));
    if (length > 0) parts.push_back({range.segment, at, std::min(range.end, at + length)});
  }
  co_return parts;
}

Task<Result<Ranges>> Redaction::blocks_in_use(Ranges extents) {
  Ranges all;
  for (const disk::SegmentRange& extent : extents) {
    CO_TRY(Ranges parts, co_await bytes_in_use(extent));
    all.append_range(joined(std::move(parts)));
  }
  co_return joined(std::move(all));
}

// ---- The bytes ----

Task<Result<std::vector<Change>>> Redaction::apply(std::vector<Change> changes) {
  std::vector<Change> all;
  for (const Change& change : changes) {
    if (change.data.empty()) {
      all.push_back(change);
      continue;
    }
    CO_TRY(const SharedBytes bytes, co_await redact(change));
    all.append_range(data_and_holes(change.range, bytes));
  }
  co_return all;
}

Task<Result<SharedBytes>> Redaction::redact(Change change) {
  const std::uint64_t segment = raw(change.range.segment), offset = change.range.offset;
  CO_TRY(const Ranges parts, co_await bytes_in_use(change.range));
  const bool has_names = segment == format::inode_segment || segment == format::directory_segment ||
                         segment == format::account_segment;
  if (!has_names && parts == Ranges(1, change.range)) co_return change.data;
  Bytes bytes(change.data.size());
  for (const disk::SegmentRange& part : parts) {
    std::ranges::copy(change.data.view().subspan(part.offset - offset, part.length()),
                      &bytes[part.offset - offset]);
  }
  if (!has_names || bytes.size() % format::block_size != 0) co_return SharedBytes(std::move(bytes));

  const format::Geometry geometry = image_.superblock().geometry;
  Bytes blocks = geometry.unpack(segment, std::move(bytes));
  format::BlockId id{segment, offset / geometry.stride(segment)};
  for (std::size_t at = 0; at < blocks.size(); at += format::block_size, ++id.number) {
    CO_TRY_STATUS(
        co_await redact_block(id, MutableByteView(blocks).subspan(at, format::block_size)));
  }
  co_return SharedBytes(geometry.pack(segment, std::move(blocks)));
}

Task<Status> Redaction::redact_block(format::BlockId id, MutableByteView block) {
  const format::BlockType type = format::type_of(block);
  const bool is_sound = type != format::BlockType::none && format::verify(block, id) &&
                        image_.superblock().geometry.check_size(block, id) &&
                        format::check_contents(block, id);
  if (!is_sound) co_return Status();
  if (type == format::BlockType::inode && format::InodeView(block).is_free()) {
    std::ranges::fill(block, std::byte{0});
    co_return Status();
  }
  if (type == format::BlockType::inode) redact_inode(block);
  if (type == format::BlockType::directory_leaf) format::compact_entries(format::leaf_area(block));
  if (type == format::BlockType::xattrs && claims_.spare_xattr_blocks.contains(id.number)) {
    format::set_xattr_part(block, {});
  }
  if (type == format::BlockType::account) CO_TRY_STATUS(co_await redact_account(image_, id, block));
  format::seal(block, id);
  co_return Status();
}

}  // namespace plumeria::backup
