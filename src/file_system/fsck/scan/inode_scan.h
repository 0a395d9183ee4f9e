// Collects all inodes in use and what they own, and compares that with the allocation groups.
//
// Feed it in this order: allocation groups, inodes, directory blocks and entries, orphans, data
// segments. The inodes are then passed once more, and conclude() follows. It does no I/O, and
// reports problems to the Findings.
//
// Memory   16 bytes for each inode and each data segment, and one bit for each small block. A
//          directory, and a file with a block of extended attributes, take about 200 bytes.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/container/flat_hash_set.h>
#include <absl/functional/function_ref.h>

#include <bitset>
#include <cstdint>
#include <deque>
#include <map>
#include <set>
#include <utility>
#include <vector>

#include "file_system/fsck/scan/findings.h"
#include "runtime/base/bytes.h"
#include "schema/format/alloc_group.h"
#include "schema/format/block.h"
#include "schema/format/directory.h"
#include "schema/format/geometry.h"
#include "schema/format/inode.h"

namespace plumeria::fsck {

// A directory, or an inode that has or needs a block of extended attributes.
struct InodeInfo {
  std::uint64_t number = 0;
  std::uint64_t parent = 0;  // of a directory
  std::uint64_t xattr_block = 0;
  std::uint64_t directory_root = 0, directory_entries = 0;
  std::uint32_t directory_levels = 0;
  std::uint32_t mode = 0;
  std::uint32_t target_end = 0;      // bytes of a symlink's target that are not in the inode
  std::uint32_t subdirectories = 0;  // entries in it that name directories
  bool reached = false;              // from the root, through directories

  bool is_directory() const { return (mode & 0170000) == 0040000; }
};

class InodeScan {
 public:
  explicit InodeScan(Findings& findings) : findings_(findings) {}

  // These take the blocks of their regions in ascending order, whether intact or not.
  void add_alloc_group(format::BlockId id, ByteView block);
  void add_inode(format::BlockId id, ByteView block, format::Geometry geometry);
  void add_directory_block(format::BlockId id, ByteView block);  // in use or not
  void add_orphan_list(format::BlockId id, ByteView block, std::uint32_t slot);
  // Learns which inodes share a small block, for which add_inode() keeps too little.
  void add_inode_again(format::BlockId id, ByteView block);

  const std::deque<InodeInfo>& detailed_inodes() const { return details_; }
  // The tree of `directory` uses this directory block. False if it was used before.
  bool use_directory_block(std::uint64_t number, std::uint64_t directory);
  void use_entry(std::uint64_t directory, const format::EntryView& entry);
  // Reports a problem if the directory's inode disagrees with the number of entries found in it.
  void count_entries(std::uint64_t directory, std::uint64_t entries);
  // A data segment that holds something.
  void see_segment(std::uint64_t segment);

  void conclude();

  // Each data segment with its inode.
  const std::deque<std::pair<std::uint64_t, std::uint64_t>>& segments() const { return segments_; }
  // Has use_entry() remember what describe() needs for this file.
  void want_path(std::uint64_t inode) { names_.try_emplace(inode); }
  // The path as far as that is known. describe() adds the inode's number.
  std::string path_of(std::uint64_t inode) const;
  std::string describe(std::uint64_t inode) const;
  // Notes that a metadata block of this inode is damaged.
  void see_damage(std::uint64_t inode);
  // The inodes that were passed to see_damage(), if they are the root or an entry names them.
  std::vector<std::uint64_t> named_with_damage() const;

 private:
  using Use = std::pair<std::uint64_t, std::uint64_t>;  // what, by which inode

  struct Counts {
    std::uint64_t number : 60 = 0, type : 4 = 0;  // as in a directory entry
    std::uint32_t links = 0;
    std::uint32_t references = 0;  // entries that name it
  };
  using SmallBlocks = std::bitset<format::units_per_alloc_group(format::Unit::small_block)>;

  Counts* counts_of(std::uint64_t number);
  InodeInfo* find(std::uint64_t number);
  void use_small_block(std::uint64_t number, std::uint64_t inode);
  std::uint64_t floor_of(format::Unit unit, std::uint64_t number) const;
  bool is_marked(format::Unit unit, std::uint64_t number) const;
  void note_data(const format::InodeView& inode);
  void check_marked(format::Unit unit, std::uint64_t number, std::uint64_t inode);
  void check_marks_are_used(format::Unit unit, absl::FunctionRef<bool(std::uint64_t)> is_used);
  void check_segments();
  void sort_segments();
  void follow_directories();
  void check_links(const Counts& inode);

  Findings& findings_;
  std::map<std::uint64_t, Bytes> alloc_groups_;
  // These are reported once. Problems that follow from them are not reported.
  absl::flat_hash_set<std::uint64_t> damaged_alloc_groups_, damaged_inodes_;
  std::set<std::uint64_t> with_damage_;
  std::deque<Counts> inodes_;                          // in use, ascending
  std::deque<InodeInfo> details_;                      // likewise
  std::map<std::uint64_t, SmallBlocks> small_blocks_;  // in use, by allocation group
  // The small blocks that are used twice, each with the inode that was last seen to use it.
  absl::flat_hash_map<std::uint64_t, std::uint64_t> shared_small_blocks_;
  std::deque<Use> segments_;
  absl::flat_hash_map<std::uint64_t, std::uint64_t> owner_of_directory_block_;
  std::vector<std::pair<std::uint64_t, std::uint64_t>> edges_;  // directory, directory in it
  absl::flat_hash_set<std::uint64_t> orphan_inodes_, orphan_segments_;
  bool are_segments_sorted_ = false;
  // The directory and the name of each wanted file, and of all directories if there is one.
  absl::flat_hash_map<std::uint64_t, std::pair<std::uint64_t, std::string>> names_;
  // For the orphan list being read: the block expected next, and the entries seen.
  format::BlockId next_of_list_{};
  std::set<std::pair<format::OrphanKind, std::uint64_t>> listed_;
};

}  // namespace plumeria::fsck
