// What survives in a damaged store: the intact inodes, the lost ones, the owner of each block and
// segment, and the free space.
//
// An inode is *lost* if it is damaged or was never written, and may have been in use. A block is
// *old* if it is intact but has lost a write, as the version table shows. A number is *marked* if
// the bitmap of its allocation group has it as used.
//
// Order       scan() reads the store, reports what is wrong, and remembers the corrections.
//             write_back() writes them. Nothing else may be written in between.
// Memory      About 150 bytes for each inode, 40 for each small block, 16 for each directory leaf,
//             and 4 KiB for each allocation group.
// Ownership   Borrows the reader, the report writer and the observer.
// Threads     Every call comes from the executor's thread.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/container/flat_hash_set.h>

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "file_system/fsck/repair/block_writer.h"
#include "file_system/fsck/repair/repair_report.h"
#include "file_system/fsck/scan/observer.h"
#include "file_system/fsck/scan/store_reader.h"
#include "file_system/recovery/replay.h"
#include "runtime/base/bytes.h"
#include "runtime/base/coro/task.h"
#include "schema/format/alloc_group.h"
#include "schema/format/block.h"
#include "schema/format/inode.h"

namespace plumeria::fsck {

// Returns the version in a block that may be damaged. Returns 0 if it has none, or one so high that
// it must come from damage: counting on from there could overflow.
std::uint64_t unverified_version(ByteView block);

// An inode in use.
struct Node {
  std::uint64_t number = 0;
  // As the disk has them.
  std::uint64_t parent = 0, directory_root = 0, directory_entries = 0;  // of a directory
  std::uint32_t directory_levels = 0;
  std::uint32_t mode = 0, links = 0;
  bool is_for_root_alone = false;  // owned by root, with no permissions for group and others
  bool is_new = false;             // created by the repair, so corrections to it are not reported
  bool index_is_lost = false;      // The directory's inode was made anew; its leaves may survive.

  // As they should be. `place` is the directory chosen as this directory's parent (tree_plan.h).
  std::uint64_t place = 0;
  std::uint64_t entries = 0, entries_gone = 0;  // how many the repair has kept, and removed
  std::uint32_t references = 0;                 // surviving entries that refer to it
  std::uint32_t subdirectories = 0;             // its surviving entries that refer to directories
  bool is_orphan = false;                       // deleted, to be freed
  bool is_found = false;                        // unreachable, so it goes into lost+found

  bool is_directory() const { return (mode & 0170000) == 0040000; }
};

class SalvageTable {
 public:
  SalvageTable(StoreReader& reader, ReportWriter& reporter, Observer* observer)
      : reader_(reader), reporter_(reporter), observer_(observer) {}

  Task<Status> scan();
  // Writes the file data from a damaged log, for those files whose inode still has the version that
  // the log gave it last. Every file that had data in the log is reported as a loss.
  Task<Status> restore(const recovery::DoubtfulData& data, BlockWriter& writer);
  // Writes the blocks whose flipped bit was corrected, and the inodes that must drop references to
  // data that are unreadable or belong to another inode.
  Task<Status> write_back(BlockWriter& writer);

  std::vector<Node>& nodes() { return nodes_; }  // ascending
  Node* find(std::uint64_t number);              // null if the inode is free or lost
  bool is_lost(std::uint64_t number) const { return lost_.contains(number); }
  // Whether an inode is lost or old, so that a data segment without an owner may hold the data of a
  // file. An old inode counts because its lost write may have given it its segment.
  bool is_any_lost() const {
    return !lost_.empty() || (!old_.empty() && old_.begin()->segment == format::inode_segment);
  }
  // Inodes and directory blocks that have lost a write.
  void note_old(format::BlockId id) { old_.insert(id); }
  bool is_old(format::BlockId id) const { return old_.contains(id); }
  // Maps each inode whose block is damaged to its unverified_version().
  const std::map<std::uint64_t, std::uint64_t>& damaged_inodes() const { return damaged_inodes_; }

  // The blocks of the intact allocation groups, by number.
  const std::map<std::uint64_t, Bytes>& alloc_groups() const { return alloc_groups_; }
  // Maps each allocation group whose block is damaged to its unverified_version().
  const std::map<std::uint64_t, std::uint64_t>& damaged_alloc_groups() const {
    return damaged_alloc_groups_;
  }
  // False also if the allocation group of `number` is damaged or missing.
  bool is_marked(format::Unit unit, std::uint64_t number) const;
  // The version floor of the allocation group that has `number`; 0 if that is damaged or missing.
  std::uint64_t floor_of(format::Unit unit, std::uint64_t number) const;

  // The leaves that name this directory as their owner and are marked as used.
  std::vector<std::uint64_t> leaves_of(std::uint64_t directory) const;
  // The chain of extended-attribute blocks that begins at `first`, if it is intact and has more
  // than one block. Otherwise, and before write_back(), the result is empty.
  std::span<const std::uint64_t> xattr_chain(std::uint64_t first) const;

  // The entries of the intact orphan lists.
  const absl::flat_hash_set<std::uint64_t>& orphan_inodes() const { return orphan_inodes_; }
  const absl::flat_hash_set<std::uint64_t>& orphan_segments() const { return orphan_segments_; }
  bool is_owned_segment(std::uint64_t segment) const { return segments_.contains(segment); }

  // Keeps take() from allocating this block. Directory indexes are added as they are read.
  void use_directory_block(std::uint64_t number) { used_directory_blocks_.insert(number); }
  // Allocates and marks the number of an inode or a directory block that nothing uses and no
  // allocation group has marked. It never returns a number twice, nor a block that still holds a
  // former directory leaf. Errc::no_space if there is none.
  Result<std::uint64_t> take(format::Unit unit);
  // Marks a data segment without an owner as allocated. A crash may have undone its mark.
  void take_segment(std::uint64_t segment);
  // Makes the new marks durable, and syncs the writer. Call it before anything refers to what was
  // taken, so that a mount of a half-repaired store cannot allocate it again.
  Task<Status> write_marks(BlockWriter& writer);
  // Adds an inode that the repair has made. Pointers to other nodes become invalid.
  void add_node(Node node);

 private:
  // Who uses a small block or a data segment.
  struct User {
    std::uint64_t inode = 0;
    std::int64_t ctime = 0;
    std::uint32_t page = 0;  // no_page: it is a segment
  };
  static constexpr std::uint32_t no_page = ~std::uint32_t{0};
  using Places = absl::flat_hash_map<std::uint64_t, User>;
  struct InodeChange {
    std::uint32_t pages = 0;  // bit i: small block i is dropped
    bool segment_goes = false, inline_is_cut = false, xattrs_go = false;
    bool target_is_cut = false;  // of a symlink
  };

  void show_progress(std::string_view phase, std::uint64_t done);
  // Returns the block if it is intact, or its corrected content if one bit is flipped.
  Result<ByteView> whole(format::BlockId id, ByteView block);
  void see_alloc_group(format::BlockId id, ByteView block);
  void see_inode(format::BlockId id, ByteView block);
  void see_directory_block(format::BlockId id, ByteView block);
  void see_orphan_list(format::BlockId id, ByteView block, std::uint32_t slot);
  void take_place(Places& places, std::uint64_t place, User user);
  void look_at_data(const format::InodeView& inode);
  void find_empty_inodes();
  Task<Status> look_at_xattrs();
  Task<Status> scan_orphans();

  StoreReader& reader_;
  ReportWriter& reporter_;
  Observer* const observer_;
  std::vector<Node> nodes_;
  std::set<format::BlockId> old_;
  std::map<std::uint64_t, std::uint64_t> damaged_inodes_, damaged_alloc_groups_;
  absl::flat_hash_set<std::uint64_t> lost_, free_inodes_;
  std::map<std::uint64_t, Bytes> alloc_groups_;
  std::vector<std::pair<std::uint64_t, std::uint64_t>> leaves_;  // directory, block; ascending
  Places small_blocks_, segments_;
  std::vector<std::pair<std::uint64_t, std::uint64_t>> xattr_blocks_;  // inode, block
  std::map<std::uint64_t, std::vector<std::uint64_t>> xattr_chains_;   // by their first block
  std::map<std::uint64_t, std::uint64_t> target_ends_;  // symlink, bytes that are not in the inode
  absl::flat_hash_set<std::uint64_t> used_directory_blocks_;
  absl::flat_hash_set<std::uint64_t> orphan_inodes_, orphan_segments_;
  std::map<format::BlockId, Bytes> put_right_;
  std::uint64_t attempts_ = 0;                         // searches for a flipped bit
  std::map<std::uint64_t, InodeChange> changes_;       // by inode
  std::uint64_t untouched_alloc_group_ = 0;            // it and all later ones are empty
  std::map<format::Unit, std::uint64_t> next_;         // where take() looks first
  std::map<std::uint64_t, bool> marked_alloc_groups_;  // not written yet; whether they are new
};

}  // namespace plumeria::fsck
