#include "file_system/fsck/repair/salvage_table.h"

#include <absl/strings/str_cat.h>

#include <algorithm>

#include "file_system/fsck/scan/flipped_bit.h"
#include "runtime/base/check.h"
#include "schema/format/directory.h"
#include "schema/format/xattrs.h"

namespace plumeria::fsck {
namespace {

using format::BlockId;
using format::InodeView;
using format::OrphanKind;
using format::Unit;

constexpr std::uint64_t version_max = 1ull << 56;  // no store lives so long
// Searches for a flipped bit; they take some minutes.
constexpr std::uint64_t attempts_max = 10'000;

}  // namespace

std::uint64_t unverified_version(ByteView block) {
  if (load<std::uint32_t>(block.data()) != format::block_magic) return 0;
  const std::uint64_t version = format::version_of(block);
  return version < version_max ? version : 0;
}

void SalvageTable::show_progress(std::string_view phase, std::uint64_t done) {
  if (observer_ != nullptr) observer_->progress(phase, done);
}

Result<ByteView> SalvageTable::whole(BlockId id, ByteView block) {
  const Status status = format::verify(block, id);
  if (status) return block;
  if (load<std::uint32_t>(block.data()) == format::block_magic) {  // Else the search is short.
    if (attempts_ == attempts_max) return fail(status.error());
    ++attempts_;
  }
  std::optional<Bytes> right = without_flipped_bit(block, id);
  if (!right || !reader_.geometry().fits(*right, id)) return fail(status.error());
  reporter_.repaired(absl::StrCat(to_string(id), ": one bit was wrong"));
  return put_right_.emplace(id, *std::move(right)).first->second;
}

// ---- Reading ----

Task<Status> SalvageTable::scan() {
  auto alloc_group = [this](BlockId id, ByteView block) { see_alloc_group(id, block); };
  CO_TRY_STATUS(co_await reader_.each_block(format::alloc_group_segment, std::move(alloc_group)));
  auto inode = [this](BlockId id, ByteView block) { see_inode(id, block); };
  CO_TRY_STATUS(co_await reader_.each_block(format::inode_segment, std::move(inode)));
  find_empty_inodes();
  auto other = [this](BlockId id, ByteView block) { see_directory_block(id, block); };
  CO_TRY_STATUS(co_await reader_.each_block(format::directory_segment, std::move(other)));
  std::sort(leaves_.begin(), leaves_.end());
  auto correct_bit = [this](BlockId id, ByteView block) { (void)whole(id, block); };
  CO_TRY_STATUS(co_await reader_.each_quota_block(std::move(correct_bit)));
  co_return co_await scan_orphans();
}

void SalvageTable::see_alloc_group(BlockId id, ByteView block) {
  show_progress("allocation groups", id.number);
  untouched_alloc_group_ = std::max(untouched_alloc_group_, id.number + 1);
  const Result<ByteView> good = whole(id, block);
  const Status status = good ? format::check_alloc_group(*good, id.number) : fail(good.error());
  if (status) {
    alloc_groups_.emplace(id.number, to_bytes(*good));
    return;
  }
  damaged_alloc_groups_.emplace(id.number, unverified_version(block));
  reporter_.repaired(absl::StrCat(status.error().what, ": made anew from what is in use"));
}

bool SalvageTable::is_marked(Unit unit, std::uint64_t number) const {
  const auto alloc_group = alloc_groups_.find(format::alloc_group_of(unit, number));
  return alloc_group != alloc_groups_.end() &&
         format::AllocGroupView(alloc_group->second).is_used(unit, number);
}

std::uint64_t SalvageTable::floor_of(Unit unit, std::uint64_t number) const {
  const auto alloc_group = alloc_groups_.find(format::alloc_group_of(unit, number));
  return alloc_group == alloc_groups_.end()
             ? 0
             : format::AllocGroupView(alloc_group->second).version_floor();
}

void SalvageTable::see_inode(BlockId id, ByteView block) {
  show_progress("inodes", id.number);
  const std::uint64_t alloc_group = format::alloc_group_of(Unit::inode, id.number);
  untouched_alloc_group_ = std::max(untouched_alloc_group_, alloc_group + 1);
  const Result<ByteView> good = whole(id, block);
  Status status = good ? format::check_inode_strictly(*good, id.number) : fail(good.error());
  if (status) status = reader_.geometry().check_size(*good, id);
  if (!status) {
    damaged_inodes_.emplace(id.number, unverified_version(block));
    if (alloc_groups_.contains(alloc_group) && !is_marked(Unit::inode, id.number)) {
      reporter_.repaired(absl::StrCat(status.error().what, ": it was free"));
      return;
    }
    lost_.insert(id.number);
    reporter_.lost(status.error().what);
    return;
  }
  const InodeView inode(*good);
  if (inode.is_free()) {
    free_inodes_.insert(id.number);
    return;
  }
  Node node;
  node.number = id.number;
  node.mode = inode.mode();
  node.is_for_root_alone = inode.uid() == 0 && (inode.mode() & 077) == 0;
  node.links = inode.links();
  node.parent = inode.parent();
  if (inode.is_directory()) {
    node.directory_root = inode.directory_root();
    node.directory_levels = inode.directory_levels();
    node.directory_entries = inode.directory_entries();
  }
  nodes_.push_back(node);
  if (inode.xattr_block() != 0) xattr_blocks_.emplace_back(id.number, inode.xattr_block());
  if (inode.is_symlink() && inode.size() > inode.inline_length()) {
    target_ends_[id.number] = inode.size() - inode.inline_length();
  }
  if (inode.is_regular()) {
    look_at_data(inode);
  } else if (inode.has_small_blocks() || inode.data_segment() != 0) {
    reporter_.repaired(
        absl::StrCat("inode ", id.number, " is no regular file, but had data blocks"));
    changes_[id.number] = {.pages = ~std::uint32_t{0}, .segment_goes = true};
  }
}

// If two inodes name a block or segment, the one that was changed last keeps it. When the end of a
// log is lost, the other may be a file that had already freed it. So may an inode that has lost a
// write, whatever its mount's clock said.
void SalvageTable::take_place(Places& places, std::uint64_t place, User user) {
  const auto [entry, is_new] = places.emplace(place, user);
  if (is_new) return;
  User loser = user;
  const auto rank = [this](const User& one) {
    return std::pair(!is_old(format::inode_block(one.inode)), one.ctime);
  };
  if (rank(user) > rank(entry->second)) std::swap(loser, entry->second);
  const bool is_segment = loser.page == no_page;
  reporter_.lost(absl::StrCat(
      "inode ", loser.inode, ": ",
      is_segment ? segment_name(place) : absl::StrCat("small block ", place), " belongs to inode ",
      entry->second.inode, "; what it had there reads as zeros now"));
  InodeChange& change = changes_[loser.inode];
  if (is_segment) {
    change.segment_goes = true;
  } else {
    change.pages |= 1u << loser.page;
  }
}

// Checks what the inode says about its data, and finds the parts that belong to another inode.
void SalvageTable::look_at_data(const InodeView& inode) {
  InodeChange change;
  const std::string name = absl::StrCat("inode ", inode.number());
  const bool is_inline = inode.inline_length() > 0;
  if (is_inline && (inode.has_small_blocks() || inode.data_segment() != 0)) {
    reporter_.repaired(absl::StrCat(name, " had its data inline and in blocks: the former stay"));
    change.pages = ~std::uint32_t{0};
    change.segment_goes = true;
  }
  if (inode.inline_length() > inode.size()) {
    reporter_.repaired(absl::StrCat(name, " had ", inode.inline_length(),
                                    " inline bytes, but its size is ", inode.size()));
    change.inline_is_cut = true;
  }
  for (std::uint32_t page = 0; page < format::small_count; ++page) {
    const std::uint64_t number = inode.small(page);
    if (number == 0 || (change.pages >> page & 1) != 0) continue;
    if (page * format::block_size >= inode.size()) {
      reporter_.repaired(absl::StrCat(name, " had small block ", number, " beyond its end"));
      change.pages |= 1u << page;
    } else if (format::alloc_group_of(Unit::small_block, number) >= format::alloc_group_limit) {
      reporter_.lost(
          absl::StrCat(name, ": small block ", number, " cannot be; its page reads as zeros now"));
      change.pages |= 1u << page;
    } else {
      take_place(small_blocks_, number, {inode.number(), inode.ctime(), page});
    }
  }
  if (inode.data_segment() != 0 && !change.segment_goes) {
    take_place(segments_, inode.data_segment(), {inode.number(), inode.ctime(), no_page});
  }
  if (change.pages == 0 && !change.segment_goes && !change.inline_is_cut) return;
  InodeChange& all = changes_[inode.number()];
  all.pages |= change.pages;
  all.segment_goes |= change.segment_goes;
  all.inline_is_cut |= change.inline_is_cut;
}

Task<Status> SalvageTable::restore(const recovery::DoubtfulData& data, BlockWriter& writer) {
  std::set<std::string> doubts;
  for (const auto& [block, offset, bytes] : data.writes) {
    const bool is_small = block.segment == format::small_segment;
    const Places& places = is_small ? small_blocks_ : segments_;
    const auto place = places.find(is_small ? block.number : block.segment);
    if (place == places.end()) continue;
    const User user = place->second;
    std::vector<BlockId> ids{format::inode_block(user.inode)};
    CO_TRY(const std::vector<Bytes> inodes, co_await reader_.blocks(std::move(ids)));
    const auto logged = data.inode_versions.find(user.inode);
    const bool is_as_logged =
        logged != data.inode_versions.end() && logged->second == unverified_version(inodes.front());
    const disk::Address to{disk::Segment{block.segment}, block.offset() + offset};
    if (is_as_logged) CO_TRY_STATUS(co_await writer.write_data(to, bytes));
    if (is_as_logged || !is_small) {
      doubts.insert(absl::StrCat("inode ", user.inode,
                                 ": its last writes were in a damaged log, and may be missing"));
    } else {
      doubts.insert(absl::StrCat("inode ", user.inode, ": its page at byte ",
                                 user.page * format::block_size,
                                 " was in a damaged log, and may show bytes of a former file"));
    }
  }
  for (const std::string& doubt : doubts) reporter_.lost(doubt);
  co_return Status();
}

// Finds inodes that their allocation group marks as used, but whose block is empty.
void SalvageTable::find_empty_inodes() {
  for (const auto& [alloc_group, block] : alloc_groups_) {
    const format::AllocGroupView view(block);
    for (auto at = view.find_used(Unit::inode, 0); at; at = view.find_used(Unit::inode, *at + 1)) {
      const std::uint64_t number = *at;
      if (lost_.contains(number) || free_inodes_.contains(number) || find(number) != nullptr) {
        continue;
      }
      lost_.insert(number);
      reporter_.lost(absl::StrCat("inode ", number, " (nothing is written there)"));
    }
  }
}

void SalvageTable::see_directory_block(BlockId id, ByteView block) {
  show_progress("directory blocks", id.number);
  const std::uint64_t alloc_group = format::alloc_group_of(Unit::directory_block, id.number);
  untouched_alloc_group_ = std::max(untouched_alloc_group_, alloc_group + 1);
  // Skip a block that is marked as free: it may be left over from an earlier life of the directory.
  if (!is_marked(Unit::directory_block, id.number) && alloc_groups_.contains(alloc_group)) {
    // Never reuse an old leaf. take() marks a block before it is written, so after an interruption
    // its old entries would count again.
    if (format::type_of(block) == format::BlockType::directory_leaf) use_directory_block(id.number);
    return;
  }
  const Result<ByteView> good = whole(id, block);
  if (!good || !is_marked(Unit::directory_block, id.number)) return;
  if (format::type_of(*good) == format::BlockType::directory_leaf) {
    leaves_.emplace_back(format::owner_of(*good), id.number);
  }
}

std::vector<std::uint64_t> SalvageTable::leaves_of(std::uint64_t directory) const {
  std::vector<std::uint64_t> blocks;
  auto leaf =
      std::lower_bound(leaves_.begin(), leaves_.end(), std::pair(directory, std::uint64_t{0}));
  for (; leaf != leaves_.end() && leaf->first == directory; ++leaf) blocks.push_back(leaf->second);
  return blocks;
}

Task<Status> SalvageTable::scan_orphans() {
  const std::uint64_t base = format::orphan_segment_base;
  CO_TRY(const auto segments, co_await reader_.segments(base, base + format::slot_limit));
  for (const std::uint64_t segment : segments) {
    const auto slot = static_cast<std::uint32_t>(segment - base);
    auto visit = [this, slot](BlockId id, ByteView block) { see_orphan_list(id, block, slot); };
    CO_TRY_STATUS(co_await reader_.each_block(segment, std::move(visit)));
  }
  co_return Status{};
}

void SalvageTable::see_orphan_list(BlockId id, ByteView block, std::uint32_t slot) {
  const Result<ByteView> good = whole(id, block);
  if (!good || !format::check_orphan_list(*good, id, slot)) return;
  for (std::size_t i = 0; i < format::orphans_per_block; ++i) {
    const format::Orphan orphan = format::orphan_at(*good, i);
    if (orphan.kind == OrphanKind::inode) orphan_inodes_.insert(orphan.number);
    if (orphan.kind == OrphanKind::segment || orphan.kind == OrphanKind::pending_segment) {
      if (!segments_.contains(orphan.number)) orphan_segments_.insert(orphan.number);
    }
  }
}

// Requires: the corrected blocks have been written in place.
Task<Status> SalvageTable::look_at_xattrs() {
  for (const auto& [inode, number] : xattr_blocks_) {
    const BlockId id = format::directory_block(number);
    StoreReader::XattrsRead read;
    read.xattrs = fail(Errc::corrupt, absl::StrCat(to_string(id), " (cannot be)"));
    if (format::alloc_group_of(Unit::directory_block, number) < format::alloc_group_limit) {
      std::vector<BlockId> ids{id};
      CO_TRY(std::vector<Bytes> blocks, co_await reader_.blocks(std::move(ids)));
      CO_TRY(read, co_await reader_.xattrs(inode, number, std::move(blocks.front())));
    }
    const std::size_t target_end = read.xattrs ? format::target_end_of(*read.xattrs).size() : 0;
    const auto wanted = target_ends_.find(inode);
    if (target_end > 0 && (wanted == target_ends_.end() || wanted->second != target_end)) {
      read.xattrs = fail(Errc::corrupt, absl::StrCat(to_string(id), " (of another symlink)"));
    }
    if (read.xattrs) {
      if (target_end > 0) target_ends_.erase(wanted);
      for (const std::uint64_t block : read.blocks) use_directory_block(block);
      if (read.blocks.size() > 1) xattr_chains_.emplace(number, std::move(read.blocks));
      continue;
    }
    reporter_.lost(
        absl::StrCat("extended attributes of inode ", inode, ", ", read.xattrs.error().what,
                     "; its group has no permissions now, lest an access list is missed"));
    changes_[inode].xattrs_go = true;
  }
  xattr_blocks_.clear();
  for (const auto& [inode, bytes] : target_ends_) {
    reporter_.lost(absl::StrCat("the last ", bytes, " bytes of symlink ", inode,
                                "'s target; it points to what is left of the path"));
    changes_[inode].target_is_cut = true;
  }
  target_ends_.clear();
  co_return Status{};
}

std::span<const std::uint64_t> SalvageTable::xattr_chain(std::uint64_t first) const {
  const auto found = xattr_chains_.find(first);
  if (found == xattr_chains_.end()) return {};
  return found->second;
}

// ---- Writing ----

Task<Status> SalvageTable::write_back(BlockWriter& writer) {
  for (auto& [id, block] : put_right_) {
    CO_TRY_STATUS(co_await writer.replace(id, std::move(block)));
  }
  put_right_.clear();
  CO_TRY_STATUS(co_await writer.sync());
  CO_TRY_STATUS(co_await look_at_xattrs());
  for (const auto& [number, change] : changes_) {
    std::vector<BlockId> ids{format::inode_block(number)};
    CO_TRY(std::vector<Bytes> blocks, co_await reader_.blocks(std::move(ids)));
    Bytes block = std::move(blocks.front());
    const InodeView inode(block);
    format::InodeEditor editor(block);
    for (std::size_t page = 0; page < format::small_count; ++page) {
      if ((change.pages >> page & 1) != 0) editor.small(page, 0);
    }
    if (change.segment_goes) editor.data_segment(0);
    if (change.xattrs_go) {
      editor.xattr_block(0);
      editor.more_xattr_blocks(0);
      // With an access control list the group bits are its mask. Without the list they would become
      // the permissions of the group.
      editor.mode(inode.mode() & ~0070u);
      find(number)->mode = inode.mode();
    }
    if (change.target_is_cut) editor.size(inode.inline_length());
    if (change.inline_is_cut) editor.inline_length(static_cast<std::uint32_t>(inode.size()));
    CO_TRY_STATUS(co_await writer.change(format::inode_block(number), std::move(block)));
  }
  changes_.clear();
  co_return co_await writer.sync();
}

// ---- Nodes and free space ----

Node* SalvageTable::find(std::uint64_t number) {
  const auto at =
      std::lower_bound(nodes_.begin(), nodes_.end(), number,
                       [](const Node& node, std::uint64_t wanted) { return node.number < wanted; });
  return at != nodes_.end() && at->number == number ? &*at : nullptr;
}

void SalvageTable::add_node(Node node) {
  CHECK(find(node.number) == nullptr);
  const auto at = std::lower_bound(
      nodes_.begin(), nodes_.end(), node.number,
      [](const Node& other, std::uint64_t wanted) { return other.number < wanted; });
  nodes_.insert(at, node);
}

Result<std::uint64_t> SalvageTable::take(Unit unit) {
  const std::uint64_t count = format::units_per_alloc_group(unit);
  std::uint64_t& next = next_[unit];
  for (next = std::max<std::uint64_t>(next, 1); next < format::alloc_group_limit * count; ++next) {
    const std::uint64_t number = format::alloc_group_of(unit, next);
    if (!alloc_groups_.contains(number) && number < untouched_alloc_group_) {
      next = (number + 1) * count - 1;  // It is unknown what is free in this allocation group.
      continue;
    }
    const bool used = unit == Unit::inode ? find(next) != nullptr || lost_.contains(next) ||
                                                damaged_inodes_.contains(next)
                                          : used_directory_blocks_.contains(next);
    if (used || is_marked(unit, next)) continue;
    const auto [alloc_group, is_new] = alloc_groups_.try_emplace(number);
    if (is_new) {
      alloc_group->second.resize(format::block_size);
      format::format_alloc_group(alloc_group->second, number, 1);
    }
    marked_alloc_groups_.emplace(number, is_new);
    format::AllocGroupEditor(alloc_group->second).set_used(unit, next, true);
    return next++;
  }
  return fail(Errc::no_space, "no allocation group has room");
}

// No mark is needed in an allocation group that is damaged, or was never written although it has a
// segment: mounts do not allocate from those.
void SalvageTable::take_segment(std::uint64_t segment) {
  const auto alloc_group = alloc_groups_.find(format::alloc_group_of_segment(segment));
  if (alloc_group == alloc_groups_.end()) return;
  marked_alloc_groups_.emplace(alloc_group->first, false);
  format::AllocGroupEditor(alloc_group->second)
      .raise_next_segment(segment % format::segments_per_alloc_group + 1);
}

Task<Status> SalvageTable::write_marks(BlockWriter& writer) {
  CO_TRY_STATUS(co_await writer.sync());
  for (const auto& [number, is_new] : marked_alloc_groups_) {
    Bytes& alloc_group = alloc_groups_[number];
    Bytes block = alloc_group;
    if (is_new) {
      CO_TRY_STATUS(co_await writer.replace(format::alloc_group_block(number), std::move(block)));
    } else {
      CO_TRY_STATUS(co_await writer.change(format::alloc_group_block(number), std::move(block)));
      format::set_version(alloc_group, format::version_of(alloc_group) + 1);
    }
  }
  marked_alloc_groups_.clear();
  co_return co_await writer.sync();
}

}  // namespace plumeria::fsck
