#include "file_system/fsck/scan/inode_scan.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <string>

#include "file_system/fsck/scan/store_reader.h"

namespace plumeria::fsck {
namespace {

using format::BlockId;
using format::OrphanKind;
using format::Unit;

constexpr std::uint64_t type_of_directories = 0040000 >> 12;

std::string name_of(Unit unit, std::uint64_t number) {
  switch (unit) {
    case Unit::inode:
      return absl::StrCat("inode ", number);
    case Unit::directory_block:
      return absl::StrCat("directory block ", number);
    case Unit::small_block:
      return absl::StrCat("small block ", number);
  }
  return "";
}

}  // namespace

// ---- What is on the disk ----

void InodeScan::add_alloc_group(BlockId id, ByteView block) {
  Status status = format::verify(block, id);
  if (status) status = format::check_alloc_group(block, id.number);
  if (!status) {
    damaged_alloc_groups_.insert(id.number);
    findings_.problem(status.error().message());
    return;
  }
  ++findings_.report().alloc_groups;
  alloc_groups_.emplace(id.number, to_bytes(block));
}

std::uint64_t InodeScan::floor_of(Unit unit, std::uint64_t number) const {
  const auto alloc_group = alloc_groups_.find(format::alloc_group_of(unit, number));
  return alloc_group == alloc_groups_.end()
             ? 0
             : format::AllocGroupView(alloc_group->second).version_floor();
}

bool InodeScan::is_marked(Unit unit, std::uint64_t number) const {
  const auto alloc_group = alloc_groups_.find(format::alloc_group_of(unit, number));
  return alloc_group != alloc_groups_.end() &&
         format::AllocGroupView(alloc_group->second).is_used(unit, number);
}

void InodeScan::add_inode(BlockId id, ByteView block, format::Geometry geometry) {
  Status status = format::verify(block, id);
  if (status) status = geometry.check_size(block, id);
  if (status) status = format::check_inode_strictly(block, id.number);
  if (!status) {
    damaged_inodes_.insert(id.number);
    see_damage(id.number);
    findings_.problem(status.error().message());
    return;
  }
  const format::InodeView inode(block);
  if (inode.is_free()) {
    const std::uint64_t floor = floor_of(Unit::inode, id.number);
    if (format::version_of(block) > floor &&
        !damaged_alloc_groups_.contains(format::alloc_group_of(Unit::inode, id.number))) {
      findings_.problem(
          absl::StrCat("inode ", id.number, " is free with version ", format::version_of(block),
                       ", but its allocation group lets versions begin again above ", floor));
    }
    return;
  }
  InodeInfo info;
  info.number = id.number;
  info.parent = inode.parent();
  info.mode = inode.mode();
  info.xattr_block = inode.xattr_block();
  if (inode.is_symlink()) {
    info.target_end = static_cast<std::uint32_t>(inode.size() - inode.inline_length());
  }
  if (inode.is_directory()) {
    info.directory_root = inode.directory_root();
    info.directory_levels = inode.directory_levels();
    info.directory_entries = inode.directory_entries();
  }
  if (inode.is_directory() || info.xattr_block != 0 || info.target_end != 0)
    details_.push_back(info);
  Counts& counts = inodes_.emplace_back();
  counts.number = id.number & (UINT64_MAX >> 4);
  counts.type = inode.mode() >> 12 & 15;
  counts.links = inode.links();
  check_marked(Unit::inode, id.number, id.number);
  Report& report = findings_.report();
  ++report.inodes;
  ++(inode.is_directory() ? report.directories
     : inode.is_regular() ? report.files
     : inode.is_symlink() ? report.symlinks
                          : report.others);
  if (inode.is_regular()) {
    note_data(inode);
  } else if (inode.has_small_blocks() || inode.data_segment() != 0) {
    findings_.problem(
        absl::StrCat("inode ", id.number, " is no regular file, but has data blocks"));
  }
}

void InodeScan::note_data(const format::InodeView& inode) {
  if (inode.inline_length() > 0 && (inode.has_small_blocks() || inode.data_segment() != 0)) {
    findings_.problem(
        absl::StrCat("inode ", inode.number(), " has its data inline and in blocks at once"));
  }
  if (inode.inline_length() > inode.size()) {
    findings_.problem(absl::StrCat("inode ", inode.number(), " has ", inode.inline_length(),
                                   " inline bytes, but its size is ", inode.size()));
  }
  for (std::size_t page = 0; page < format::small_count; ++page) {
    if (inode.small(page) == 0) continue;
    use_small_block(inode.small(page), inode.number());
    if (page * format::block_size >= inode.size()) {
      findings_.problem(absl::StrCat("inode ", inode.number(), " has small block ",
                                     inode.small(page), " beyond its end"));
    }
  }
  if (inode.data_segment() != 0) segments_.emplace_back(inode.data_segment(), inode.number());
}

void InodeScan::use_small_block(std::uint64_t number, std::uint64_t inode) {
  ++findings_.report().small_blocks;
  check_marked(Unit::small_block, number, inode);
  SmallBlocks& used = small_blocks_[format::alloc_group_of(Unit::small_block, number)];
  if (used[number % used.size()]) shared_small_blocks_.emplace(number, 0);
  used[number % used.size()] = true;
}

void InodeScan::add_inode_again(BlockId id, ByteView block) {
  const format::InodeView inode(block);
  if (shared_small_blocks_.empty() || !inode.is_regular() || !counts_of(id.number)) return;
  for (std::size_t page = 0; page < format::small_count; ++page) {
    const auto shared = shared_small_blocks_.find(inode.small(page));
    if (shared == shared_small_blocks_.end()) continue;
    if (const std::uint64_t other = std::exchange(shared->second, id.number); other != 0) {
      findings_.problem(absl::StrCat(name_of(Unit::small_block, shared->first),
                                     " is used by inode ", other, " and by inode ", id.number));
    }
  }
}

// A free block must be intact too: a mount allocates it without reading it, and the replay of its
// log would refuse a damaged one. A block that a crash has torn has its image in a log.
void InodeScan::add_directory_block(BlockId id, ByteView block) {
  const std::uint64_t alloc_group = format::alloc_group_of(Unit::directory_block, id.number);
  if (is_marked(Unit::directory_block, id.number) || damaged_alloc_groups_.contains(alloc_group))
    return;
  if (const Status status = format::verify(block, id); !status) {
    if (alloc_groups_.contains(alloc_group)) findings_.problem(status.error().message());
    return;
  }
  const std::uint64_t floor = floor_of(Unit::directory_block, id.number);
  if (format::version_of(block) > floor) {
    findings_.problem(absl::StrCat(
        "directory block ", id.number, " is free with version ", format::version_of(block),
        ", but its allocation group lets versions begin again above ", floor));
  }
}

void InodeScan::add_orphan_list(BlockId id, ByteView block, std::uint32_t slot) {
  if (id.segment != next_of_list_.segment) {
    next_of_list_ = format::orphan_block(slot, 0);
    listed_.clear();
  }
  const std::uint64_t gap = id.number - next_of_list_.number;
  if (gap > 0 && gap <= orphan_gap_max) {
    findings_.problem(absl::StrCat(to_string(next_of_list_), " is empty, but the list goes on"));
  }
  next_of_list_.number = id.number + 1;
  Status status = format::verify(block, id);
  if (status) status = format::check_orphan_list(block, id, slot);
  if (!status) {
    findings_.problem(status.error().message());
    return;
  }
  for (std::size_t i = 0; i < format::orphans_per_block; ++i) {
    const format::Orphan orphan = format::orphan_at(block, i);
    if (orphan.kind == OrphanKind::none) continue;
    if (!listed_.emplace(orphan.kind, orphan.number).second) {
      findings_.problem(absl::StrCat(to_string(id), " repeats an entry of its list"));
    }
    if (orphan.kind == OrphanKind::tail) continue;
    (orphan.is_segment() ? orphan_segments_ : orphan_inodes_).insert(orphan.number);
    ++findings_.report().orphans;
  }
}

// ---- What directories say ----

InodeScan::Counts* InodeScan::counts_of(std::uint64_t number) {
  const auto at = std::ranges::partition_point(
      inodes_, [number](const Counts& inode) { return inode.number < number; });
  return at != inodes_.end() && at->number == number ? &*at : nullptr;
}

InodeInfo* InodeScan::find(std::uint64_t number) {
  const auto at = std::ranges::lower_bound(details_, number, {}, &InodeInfo::number);
  return at != details_.end() && at->number == number ? &*at : nullptr;
}

bool InodeScan::use_directory_block(std::uint64_t number, std::uint64_t directory) {
  const auto [entry, is_new] = owner_of_directory_block_.emplace(number, directory);
  if (!is_new) {
    findings_.problem(absl::StrCat("directory block ", number, " is used by directory ",
                                   entry->second, " and again by directory ", directory));
    return false;
  }
  check_marked(Unit::directory_block, number, directory);
  ++findings_.report().directory_blocks;
  return true;
}

void InodeScan::use_entry(std::uint64_t directory, const format::EntryView& entry) {
  ++findings_.report().entries;
  const auto where = [&] {
    const std::string name(entry.name);
    return absl::StrCat("directory ", directory, ", entry \"", name, "\"");
  };
  Counts* const inode = counts_of(entry.inode);
  const bool is_directory = inode != nullptr && inode->type == type_of_directories;
  if (!names_.empty() && (is_directory || names_.contains(entry.inode))) {
    names_[entry.inode] = {directory, std::string(entry.name)};
  }
  if (inode == nullptr && damaged_inodes_.contains(entry.inode)) return;
  if (inode == nullptr) {
    findings_.problem(absl::StrCat(where(), " names inode ", entry.inode, ", which is free"));
    return;
  }
  ++inode->references;
  if (entry.type != inode->type) {
    findings_.problem(absl::StrCat(where(), " gives inode ", entry.inode, " type ", entry.type,
                                   ", the inode has ", std::uint64_t{inode->type}));
  }
  if (!is_directory) return;
  edges_.emplace_back(directory, entry.inode);
  if (InodeInfo* parent = find(directory)) ++parent->subdirectories;
  if (const std::uint64_t parent = find(entry.inode)->parent; parent != directory) {
    findings_.problem(absl::StrCat(where(), " names directory ", entry.inode,
                                   ", whose parent is inode ", parent));
  }
}

void InodeScan::count_entries(std::uint64_t directory, std::uint64_t entries) {
  const InodeInfo* inode = find(directory);
  if (inode != nullptr && inode->directory_entries != entries) {
    findings_.problem(absl::StrCat("directory ", directory, " has ", entries,
                                   " entries, its inode counts ", inode->directory_entries));
  }
  if (inode != nullptr && counts_of(directory)->links == 0 && entries > 0) {
    findings_.problem(absl::StrCat("directory ", directory, " has no links, but ", entries,
                                   " entries stand in it"));
  }
}

void InodeScan::sort_segments() {
  if (!std::exchange(are_segments_sorted_, true)) std::sort(segments_.begin(), segments_.end());
}

void InodeScan::see_segment(std::uint64_t segment) {
  sort_segments();
  const std::uint64_t of_data = segment & ~format::length_table_bit;
  if (std::ranges::binary_search(segments_, of_data, {}, &Use::first)) return;
  if (orphan_segments_.contains(segment)) return;
  findings_.leak(absl::StrCat(segment_name(segment), " holds data, but no file has it"));
}

// ---- Conclusions ----

void InodeScan::see_damage(std::uint64_t inode) {
  with_damage_.insert(inode);
  want_path(inode);
}

std::vector<std::uint64_t> InodeScan::named_with_damage() const {
  std::vector<std::uint64_t> named;
  for (const std::uint64_t inode : with_damage_) {
    if (inode == root_inode || names_.at(inode).first != 0) named.push_back(inode);
  }
  return named;
}

std::string InodeScan::path_of(std::uint64_t inode) const {
  constexpr std::size_t path_max = 4096;  // Damaged directories may form a cycle.
  std::string path;
  std::uint64_t at = inode;
  for (; at != root_inode && names_.contains(at) && path.size() < path_max;
       at = names_.at(at).first) {
    path = absl::StrCat("/", names_.at(at).second, path);
  }
  if (at != root_inode) return "..." + path;
  return path.empty() ? "/" : path;
}

std::string InodeScan::describe(std::uint64_t inode) const {
  return absl::StrCat("inode ", inode, " (", path_of(inode), ")");
}

void InodeScan::check_marked(Unit unit, std::uint64_t number, std::uint64_t inode) {
  const std::uint64_t alloc_group = format::alloc_group_of(unit, number);
  if (is_marked(unit, number) || damaged_alloc_groups_.contains(alloc_group)) return;
  findings_.problem(absl::StrCat(name_of(unit, number), " is in use by inode ", inode,
                                 ", but free in allocation group ", alloc_group));
}

void InodeScan::check_marks_are_used(Unit unit, absl::FunctionRef<bool(std::uint64_t)> is_used) {
  for (const auto& [alloc_group, block] : alloc_groups_) {
    const format::AllocGroupView view(block);
    for (auto at = view.find_used(unit, 0); at; at = view.find_used(unit, *at + 1)) {
      const std::uint64_t number = *at;
      if (is_used(number)) continue;
      if (unit == Unit::inode && damaged_inodes_.contains(number)) continue;
      findings_.problem(absl::StrCat(name_of(unit, number),
                                     " is marked as used in allocation group ", alloc_group,
                                     ", but nobody uses it"));
    }
  }
}

void InodeScan::check_segments() {
  sort_segments();
  findings_.report().data_segments = segments_.size();
  for (std::size_t i = 0; i < segments_.size(); ++i) {
    const auto [segment, inode] = segments_[i];
    if (i > 0 && segments_[i - 1].first == segment) {
      findings_.problem(absl::StrCat(segment_name(segment), " is used by inode ",
                                     segments_[i - 1].second, " and by inode ", inode));
    }
    const auto alloc_group = alloc_groups_.find(format::alloc_group_of_segment(segment));
    const std::uint64_t running = segment % format::segments_per_alloc_group;
    const std::uint64_t handed_out =
        alloc_group == alloc_groups_.end()
            ? 0
            : format::AllocGroupView(alloc_group->second).next_segment();
    if (running >= handed_out &&
        !damaged_alloc_groups_.contains(format::alloc_group_of_segment(segment))) {
      findings_.problem(absl::StrCat(segment_name(segment), " of inode ", inode,
                                     " will be handed out once more by allocation group ",
                                     format::alloc_group_of_segment(segment)));
    }
    if (orphan_segments_.contains(segment)) {
      findings_.problem(absl::StrCat(segment_name(segment), " of inode ", inode,
                                     " stands in an orphan list and will be discarded"));
    }
  }
}

void InodeScan::follow_directories() {
  InodeInfo* root = find(root_inode);
  if (root == nullptr && damaged_inodes_.contains(root_inode)) return;
  if (root == nullptr || !root->is_directory()) {
    findings_.problem("inode 1 is not the root directory that it must be");
    return;
  }
  std::sort(edges_.begin(), edges_.end());
  std::vector<std::uint64_t> to_visit{root_inode};
  root->reached = true;
  while (!to_visit.empty()) {
    const std::uint64_t directory = to_visit.back();
    to_visit.pop_back();
    auto edge = std::lower_bound(edges_.begin(), edges_.end(), std::pair(directory, root_inode));
    for (; edge != edges_.end() && edge->first == directory; ++edge) {
      InodeInfo* child = find(edge->second);
      if (child == nullptr || child->reached) continue;
      child->reached = true;
      to_visit.push_back(child->number);
    }
  }
}

void InodeScan::check_links(const Counts& inode) {
  const std::uint64_t number = inode.number;
  const InodeInfo* const directory = inode.type == type_of_directories ? find(number) : nullptr;
  const std::string name = absl::StrCat(directory ? "directory " : "inode ", number);
  if (inode.links == 0) {
    if (inode.references > 0) {
      findings_.problem(absl::StrCat(name, " has no links, but ", inode.references, " entries"));
    } else if (!orphan_inodes_.contains(number)) {
      findings_.problem(absl::StrCat(name, " has no links and stands in no orphan list"));
    }
    return;
  }
  const bool is_root = number == root_inode;
  if (inode.references == 0 && !is_root) {
    findings_.problem(absl::StrCat(name, " has ", inode.links, " links, but no entry names it"));
    return;
  }
  const std::uint32_t links = directory ? 2 + directory->subdirectories : inode.references;
  if (inode.links != links) {
    findings_.problem(absl::StrCat(name, " has ", inode.links, " links, counted are ", links));
  }
  if (!directory) return;
  if (inode.references + (is_root ? 1 : 0) > 1) {
    findings_.problem(absl::StrCat(name, " has more than one entry"));
  } else if (!directory->reached) {
    findings_.problem(absl::StrCat(name, " cannot be reached from the root"));
  }
}

void InodeScan::conclude() {
  check_marks_are_used(Unit::inode,
                       [this](std::uint64_t number) { return counts_of(number) != nullptr; });
  check_marks_are_used(Unit::directory_block, [this](std::uint64_t number) {
    return owner_of_directory_block_.contains(number);
  });
  check_marks_are_used(Unit::small_block, [this](std::uint64_t number) {
    const auto used = small_blocks_.find(format::alloc_group_of(Unit::small_block, number));
    return used != small_blocks_.end() && used->second[number % used->second.size()];
  });
  check_segments();
  follow_directories();
  for (const Counts& inode : inodes_) check_links(inode);
}

}  // namespace plumeria::fsck
