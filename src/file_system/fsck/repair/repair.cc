#include "file_system/fsck/repair/repair.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "file_system/fsck/repair/block_writer.h"
#include "file_system/fsck/repair/directory_repair.h"
#include "file_system/fsck/repair/exclusive_access.h"
#include "file_system/fsck/repair/quota_repair.h"
#include "file_system/fsck/repair/repair_parts.h"
#include "file_system/fsck/repair/salvage_table.h"
#include "file_system/fsck/repair/space_repair.h"
#include "file_system/fsck/scan/access_scan.h"
#include "file_system/fsck/scan/flipped_bit.h"
#include "file_system/fsck/scan/store_reader.h"
#include "file_system/fsck/scan/superblocks.h"
#include "file_system/fsck/scan/version_check.h"
#include "lock_service/lockd/accesses/access_table.h"
#include "runtime/base/number.h"
#include "schema/format/inode.h"
#include "virtual_disk/disk/keeps_index.h"
#include "virtual_disk/disk/write_and_flush.h"

namespace plumeria::fsck {
namespace {

using format::BlockId;
using format::BlockType;
using format::InodeEditor;
using format::InodeView;
using format::Unit;

constexpr const char* lost_and_found_name = "lost+found";
constexpr std::uint32_t directory_type = 0040000, regular_type = 0100000;

std::string name_of(const Node& node) {
  return absl::StrCat(node.is_directory() ? "directory " : "inode ", node.number);
}

// The steps that follow log replay, from the inodes on.
class TreeRepair {
 public:
  explicit TreeRepair(RepairParts& parts) : parts_(parts), directories_(parts), space_(parts) {}

  Task<Status> run(const ExclusiveAccess& owner) {
    CO_TRY_STATUS(co_await parts_.salvage_table.scan());
    for (const recovery::DoubtfulData& data : owner.doubtful_data())
      CO_TRY_STATUS(co_await parts_.salvage_table.restore(data, parts_.writer));
    CO_TRY_STATUS(co_await parts_.salvage_table.write_back(parts_.writer));
    CO_TRY_STATUS(co_await make_sure_of_root());
    CO_TRY_STATUS(co_await directories_.plan());
    CO_TRY_STATUS(co_await directories_.repair_all());
    CO_TRY_STATUS(co_await keep_data_of_lost_files());
    CO_TRY_STATUS(co_await fill_lost_and_found());
    CO_TRY_STATUS(co_await repair_inodes());
    CO_TRY_STATUS(co_await free_inodes());
    CO_TRY_STATUS(co_await repair_quotas(parts_));
    CO_TRY_STATUS(co_await space_.repair_orphan_lists());
    CO_TRY_STATUS(co_await space_.repair_alloc_groups(directories_.blocks()));
    co_return co_await space_.discard_segments();
  }
  std::uint64_t found() const { return found_; }

 private:
  Task<Status> make_sure_of_root();
  Task<Status> keep_data_of_lost_files();
  Task<Status> make_file_of(std::uint64_t segment);
  Task<Status> fill_lost_and_found();
  Task<Result<Entry>> lost_and_found();
  void tell_of_inode(const Node& node, std::uint32_t links, std::uint64_t parent);
  Task<Status> repair_inodes();
  Task<Status> free_inodes();
  Bytes new_inode(std::uint64_t number, std::uint64_t version, std::uint32_t mode);

  RepairParts& parts_;
  DirectoryRepair directories_;
  SpaceRepair space_;
  std::uint64_t found_ = 0;
};

// ---- The root ----

Bytes TreeRepair::new_inode(std::uint64_t number, std::uint64_t version, std::uint32_t mode) {
  const bool is_directory = (mode & directory_type) != 0;
  Bytes block(format::block_size);
  format::format_block(block, BlockType::inode, number, version);
  InodeEditor inode(block);
  inode.stored_size(parts_.reader.geometry().inode_size);
  inode.generation(number == root_inode ? version : 1 + parts_.world.random.below(UINT32_MAX));
  inode.mode(mode);
  inode.uid(parts_.uid);
  inode.gid(parts_.gid);
  inode.links(is_directory ? 2 : 1);
  if (is_directory) inode.parent(root_inode);
  const std::int64_t now = raw(parts_.world.clock.wall());
  inode.atime(now);
  inode.mtime(now);
  inode.ctime(now);
  inode.btime(now);
  return block;
}

Task<Status> TreeRepair::make_sure_of_root() {
  Node* root = parts_.salvage_table.find(root_inode);
  if (root != nullptr && root->is_directory()) co_return Status{};
  parts_.reporter.lost("the root directory's owner, mode and times: it has a new inode");
  if (root == nullptr) {
    Node node;
    node.number = root_inode;
    parts_.salvage_table.add_node(node);
    root = parts_.salvage_table.find(root_inode);
  }
  *root = Node{};
  root->number = root->parent = root_inode;
  root->mode = directory_type | 0755;
  root->links = 2;
  root->is_new = root->index_is_lost = true;
  CO_TRY(const std::uint64_t version,
         co_await parts_.next_version(Unit::inode, format::inode_block(root_inode)));
  Bytes block = new_inode(root_inode, version, root->mode);
  // Give it a missing index, so that after an interruption the next repair also looks for its
  // leaves.
  InodeEditor(block).directory_levels(1);
  CO_TRY_STATUS(co_await parts_.writer.replace(format::inode_block(root_inode), std::move(block)));
  co_return co_await parts_.writer.sync();
}

// ---- lost+found ----

// Returns the root's entry for lost+found. Creates the directory if there is none.
Task<Result<Entry>> TreeRepair::lost_and_found() {
  std::string name = lost_and_found_name;
  const auto& taken = directories_.root_names();
  for (int i = 2; taken.contains(name); ++i) {
    const Node* there = parts_.salvage_table.find(taken.at(name));
    if (there != nullptr && there->is_directory() && there->is_for_root_alone) {
      co_return Entry{0, there->number, directory_type >> 12, name};
    }
    name = absl::StrCat(lost_and_found_name, i);
  }
  Node node;
  CO_TRY(node.number, parts_.salvage_table.take(Unit::inode));
  CO_TRY(const std::uint64_t version,
         co_await parts_.next_version(Unit::inode, format::inode_block(node.number)));
  CO_TRY_STATUS(co_await parts_.salvage_table.write_marks(parts_.writer));
  // Only its owner may enter it, because the former parents of its entries may have been private.
  // It has no links until an entry refers to it, so that it is freed again after an interruption.
  Bytes block = new_inode(node.number, version, directory_type | 0700);
  InodeEditor(block).links(0);
  CO_TRY_STATUS(co_await parts_.writer.replace(format::inode_block(node.number), std::move(block)));
  CO_TRY_STATUS(co_await parts_.writer.sync());
  node.mode = directory_type | 0700;
  node.is_new = true;
  node.parent = node.place = root_inode;
  node.references = 1;
  parts_.salvage_table.add_node(node);
  parts_.reporter.repaired(absl::StrCat("/", name, " is new, directory ", node.number));
  const Entry entry{0, node.number, directory_type >> 12, name};
  CO_TRY_STATUS(co_await directories_.add_entries(root_inode, std::vector<Entry>(1, entry)));
  co_return entry;
}

// If no inode was lost, a segment without an owner is merely left over from a crash.
Task<Status> TreeRepair::keep_data_of_lost_files() {
  const SalvageTable& salvage_table = parts_.salvage_table;
  if (!salvage_table.is_any_lost()) co_return Status{};
  CO_TRY(const auto segments,
         co_await parts_.reader.segments(format::data_segment_bit, ~std::uint64_t{0}));
  for (const std::uint64_t segment : segments) {
    if (segment == format::length_table_of(segment) || salvage_table.is_owned_segment(segment) ||
        salvage_table.orphan_segments().contains(segment)) {
      continue;
    }
    CO_TRY_STATUS(parts_.go_on());
    CO_TRY_STATUS(co_await make_file_of(segment));
  }
  co_return co_await parts_.writer.sync();
}

// Creates a file for the segment. No entry refers to it, so it goes into lost+found, by the next
// repair if this one is interrupted.
Task<Status> TreeRepair::make_file_of(std::uint64_t segment) {
  CO_TRY(const StoreReader::Span data, co_await parts_.reader.span_of(segment));
  if (data.end == 0) co_return Status{};
  parts_.salvage_table.take_segment(segment);
  Node node;
  CO_TRY(node.number, parts_.salvage_table.take(Unit::inode));
  CO_TRY(const std::uint64_t version,
         co_await parts_.next_version(Unit::inode, format::inode_block(node.number)));
  CO_TRY_STATUS(co_await parts_.salvage_table.write_marks(parts_.writer));
  parts_.reporter.repaired(absl::StrCat(segment_name(segment),
                                        ", which a lost inode may have had, ",
                                        "is the content of a new inode ", node.number));
  node.mode = regular_type | 0600;
  node.links = 1;
  node.is_new = true;
  Bytes block = new_inode(node.number, version, node.mode);
  InodeEditor inode(block);
  inode.data_segment(segment);
  inode.size(data.end);
  inode.segment_bytes(data.bytes);
  parts_.salvage_table.add_node(node);
  co_return co_await parts_.writer.replace(format::inode_block(node.number), std::move(block));
}

Task<Status> TreeRepair::fill_lost_and_found() {
  std::vector<Entry> entries;
  for (Node& node : parts_.salvage_table.nodes()) {
    if (node.references > 0 || node.number == root_inode || node.is_orphan) continue;
    if (!node.is_directory() && node.links == 0) {
      node.is_orphan = true;
      continue;
    }
    const auto type = static_cast<std::uint8_t>(node.mode >> 12);
    entries.push_back({0, node.number, type, absl::StrCat("#", node.number)});
  }
  if (entries.empty()) co_return Status{};
  CO_TRY(const Entry directory, co_await lost_and_found());
  const std::uint64_t place = directory.inode;
  for (const Entry& entry : entries) {
    Node& node = *parts_.salvage_table.find(entry.inode);
    parts_.reporter.repaired(absl::StrCat(name_of(node), ", to which no entry leads, is in ",
                                          directory.name, " as ", entry.name));
    node.references = 1;
    node.place = place;
    node.is_found = true;
  }
  found_ = entries.size();
  co_return co_await directories_.add_entries(place, std::move(entries));
}

// ---- Inodes ----

void TreeRepair::tell_of_inode(const Node& node, std::uint32_t links, std::uint64_t parent) {
  const std::string name = name_of(node);
  if (node.links != links) {
    parts_.reporter.repaired(
        absl::StrCat(name, " had ", node.links, " links, counted are ", links));
  }
  if (!node.is_directory()) return;
  if (node.parent != parent && !node.is_found) {
    parts_.reporter.repaired(
        absl::StrCat(name, " had parent ", node.parent, ", it stands in ", parent));
  }
  if (node.directory_entries != node.entries + node.entries_gone) {
    parts_.reporter.repaired(
        absl::StrCat(name, " counted ", node.directory_entries, " entries, it has ", node.entries));
  }
}

Task<Status> TreeRepair::repair_inodes() {
  for (const Node& node : parts_.salvage_table.nodes()) {
    const bool is_directory = node.is_directory();
    std::uint32_t links = is_directory ? 2 + node.subdirectories : node.references;
    std::uint64_t parent = node.number == root_inode ? root_inode : node.place;
    if (node.is_orphan) {
      if (!parts_.salvage_table.orphan_inodes().contains(node.number))
        continue;  // It becomes free.
      links = 0;
      parent = node.parent;
    }
    const bool moves = is_directory && node.parent != parent;
    const bool miscounts = is_directory && node.directory_entries != node.entries;
    if (node.links == links && !moves && !miscounts) continue;
    if (!node.is_new) tell_of_inode(node, links, parent);
    parts_.show_progress("inodes written", parts_.writer.written());
    CO_TRY(Bytes block, co_await parts_.read(format::inode_block(node.number)));
    InodeEditor inode(block);
    inode.links(links);
    if (is_directory) {
      inode.parent(parent);
      inode.directory_entries(node.entries);
    }
    CO_TRY_STATUS(
        co_await parts_.writer.change(format::inode_block(node.number), std::move(block)));
  }
  co_return co_await parts_.writer.sync();
}

Task<Status> TreeRepair::free_inodes() {
  for (const auto& [number, unverified] : parts_.salvage_table.damaged_inodes()) {
    if (number == root_inode) continue;  // It has got a new block.
    const std::uint64_t version =
        std::max(unverified, parts_.salvage_table.floor_of(Unit::inode, number)) + 1;
    Bytes block(format::block_size);
    format::format_block(block, BlockType::inode, number, version);
    CO_TRY_STATUS(co_await parts_.writer.replace(format::inode_block(number), std::move(block)));
  }
  for (const Node& node : parts_.salvage_table.nodes()) {
    if (!node.is_orphan || parts_.salvage_table.orphan_inodes().contains(node.number)) continue;
    parts_.reporter.repaired(
        absl::StrCat(name_of(node), " was deleted and stood in no orphan list: it is free now"));
    CO_TRY(Bytes block, co_await parts_.read(format::inode_block(node.number)));
    const std::uint64_t generation = InodeView(block).generation();
    format::format_block(block, BlockType::inode, node.number, format::version_of(block));
    InodeEditor(block).generation(generation);
    CO_TRY_STATUS(
        co_await parts_.writer.change(format::inode_block(node.number), std::move(block)));
  }
  co_return co_await parts_.writer.sync();
}

// ---- The whole repair ----

// Rewrites only the damaged copies, one at a time, so that an intact one exists at every moment.
Task<Status> restore_superblocks(disk::VirtualDisk& disk, const format::Superblock& superblock,
                                 ReportWriter& reporter, ExclusiveAccess& owner) {
  CO_TRY(const auto damaged, co_await damaged_superblocks(disk, superblock));
  const SharedBytes block(format::encode_superblock(superblock));
  for (const BlockId id : damaged) {
    const Result<bool> was_one_bit = co_await owner.put_flipped_bit_right(id);
    if (was_one_bit.value_or(false)) continue;
    reporter.repaired(absl::StrCat(to_string(id), ": written again"));
    const disk::Address to{disk::Segment{id.segment}, id.offset()};
    CO_TRY_STATUS(co_await disk::write_and_flush(disk, to, block, owner.lease()));
  }
  co_return Status{};
}

Task<Result<VersionCheck>> compare_versions(disk::VirtualDisk& disk, StoreReader& reader) {
  VersionCheck versions(disk);
  CO_TRY_STATUS(co_await versions.see_all(reader));
  co_return versions;
}

// The newer contents of such blocks are gone. The other steps make the old ones fit the rest.
Task<Status> tell_of_lost_writes(disk::VirtualDisk& disk, RepairParts& parts) {
  CO_TRY(const VersionCheck versions, co_await compare_versions(disk, parts.reader));
  for (const auto& [id, what] : versions.lost_writes()) {
    if (id.segment == format::inode_segment || id.segment == format::directory_segment) {
      parts.salvage_table.note_old(id);
      parts.reporter.lost("the last changes of " + what);
    } else if (id.segment == format::account_segment) {
      parts.reporter.lost("any recent change of the limits in " + what);
    } else {
      parts.reporter.repaired(what);
    }
  }
  co_return Status{};
}

Task<Status> repair_access_times(disk::VirtualDisk& disk, RepairParts& parts,
                                 lock::LeaseNumber lease) {
  const World world = parts.world;
  CO_TRY(const auto damaged, co_await damaged_access_pages(world, disk, parts.reader));
  for (const std::uint64_t number : damaged) {
    CO_TRY(const lockd::StoredAccessPage page,
           co_await lockd::read_access_page(world.executor, disk, number, world.clock.wall()));
    CO_TRY_STATUS(co_await lockd::write_access_page(world.executor, disk, page, lease));
    parts.reporter.repaired(access_page_name(number) +
                            (page.has_lost ? ": some files count as read now" : ": from a copy"));
  }
  if (!damaged.empty()) CO_TRY_STATUS(co_await disk.flush());
  co_return Status{};
}

// This comes last, so that mounts refuse old blocks for as long as they could do harm.
Task<Status> correct_version_table(disk::VirtualDisk& disk, RepairParts& parts,
                                   lock::LeaseNumber lease) {
  CO_TRY(const VersionCheck versions, co_await compare_versions(disk, parts.reader));
  const Status written =
      co_await wal::write_versions(parts.world.executor, disk, versions.corrections(), lease);
  if (written) co_return co_await disk.flush();
  if (written.error().code != Errc::no_space) co_return written;
  CO_TRY_STATUS(co_await parts.writer.discard(raw(wal::version_table_segment)));
  co_return co_await parts.writer.sync();
}

Task<Status> repair_with(World world, disk::VirtualDisk& disk, const format::Superblock& superblock,
                         const RepairOptions& options, ReportWriter& reporter,
                         ExclusiveAccess& owner, RepairReport& report) {
  Observer* const observer = options.observer;
  CO_TRY_STATUS(co_await owner.claim());
  // All later steps take what the index lacks for empty.
  CO_TRY(const auto unindexed, co_await disk::repair_index(disk, owner.lease()));
  for (const disk::Segment segment : unindexed) {
    reporter.repaired(
        absl::StrCat("segment ", absl::Hex(raw(segment)), " is in the pool's index again"));
  }
  CO_TRY_STATUS(co_await restore_superblocks(disk, superblock, reporter, owner));
  if (observer != nullptr) observer->progress("logs", 0);
  StoreReader reader(world, disk, superblock.geometry, {});
  CO_TRY_STATUS(co_await owner.take_over_logs(superblock.log_size));
  BlockWriter writer(disk, superblock.geometry, owner.log(), owner.lease(), observer);
  SalvageTable salvage_table(reader, reporter, observer);
  RepairParts parts{world, reader, writer, salvage_table, reporter, observer, superblock.hash_seed};
  parts.uid = options.uid;
  parts.gid = options.gid;
  TreeRepair tree(parts);
  CO_TRY_STATUS(co_await tell_of_lost_writes(disk, parts));
  CO_TRY_STATUS(co_await tree.run(owner));
  CO_TRY_STATUS(co_await repair_access_times(disk, parts, owner.lease()));
  CO_TRY_STATUS(co_await correct_version_table(disk, parts, owner.lease()));
  report.replayed_blocks = owner.replayed_blocks();
  report.found = tree.found();
  co_return co_await owner.leave();
}

}  // namespace

Task<Result<RepairReport>> repair(World world, disk::VirtualDisk& disk, RepairOptions options) {
  CO_TRY(const format::Superblock superblock, co_await read_superblock(disk));
  ReportWriter reporter(std::move(options.tell));
  ExclusiveAccess owner(world, disk, superblock.geometry, reporter, options.is_shared);
  RepairReport report;
  const Status status =
      co_await repair_with(world, disk, superblock, options, reporter, owner, report);
  co_await owner.drain_writes();
  CO_TRY_STATUS(status);
  report.repairs = reporter.repairs();
  report.losses = reporter.losses();
  co_return report;
}

}  // namespace plumeria::fsck
