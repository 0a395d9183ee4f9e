// Collects all inodes in use and what they own, and compares that with the allocation groups.
//
// Feed it in this order: allocation groups, inodes, directory blocks and entries, orphans, data
// segments. Then call conclude(). It does no I/O, and reports problems to the Findings.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/container/flat_hash_set.h>

#include <cstdint>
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

struct InodeInfo {
  std::uint64_t number = 0;
  std::uint64_t parent = 0;  // of a directory
  std::uint64_t xattr_block = 0;
  std::uint64_t directory_root = 0, directory_entries = 0;
  std::uint32_t directory_levels = 0;
  std::uint32_t mode = 0, links = 0;
  std::uint32_t target_end = 0;      // bytes of a symlink's target that are not in the inode
  std::uint32_t references = 0;      // entries that name it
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

  const std::vector<InodeInfo>& inodes() const { return inodes_; }
  // The tree of `directory` uses this directory block. False if it was used before.
  bool use_directory_block(std::uint64_t number, std::uint64_t directory);
  void use_entry(std::uint64_t directory, const format::EntryView& entry);
  // Reports a problem if the directory's inode disagrees with the number of entries found in it.
  void count_entries(std::uint64_t directory, std::uint64_t entries);
  // A data segment that holds something.
  void see_segment(std::uint64_t segment);

  void conclude();

  // Each data segment with its inode.
  const std::vector<std::pair<std::uint64_t, std::uint64_t>>& segments() const { return segments_; }
  // Has use_entry() remember what describe() needs for this file.
  void want_path(std::uint64_t inode) { names_.try_emplace(inode); }
  // The path as far as that is known. describe() escapes it, and adds the inode's number.
  std::string path_of(std::uint64_t inode) const;
  std::string describe(std::uint64_t inode) const;
  // Notes that a metadata block of this inode is damaged.
  void see_damage(std::uint64_t inode);
  // The inodes that were passed to see_damage(), if they are the root or an entry names them.
  std::vector<std::uint64_t> named_with_damage() const;

 private:
  using Use = std::pair<std::uint64_t, std::uint64_t>;  // what, by which inode

  InodeInfo* find(std::uint64_t number);
  std::uint64_t floor_of(format::Unit unit, std::uint64_t number) const;
  bool is_marked(format::Unit unit, std::uint64_t number) const;
  void note_data(const format::InodeView& inode);
  void check_marks(format::Unit unit, const std::vector<Use>& uses);
  void check_double_use(format::Unit unit, const std::vector<Use>& uses);
  void check_segments();
  void follow_directories();
  void check_links(const InodeInfo& inode);

  Findings& findings_;
  std::map<std::uint64_t, Bytes> alloc_groups_;
  // These are reported once. Problems that follow from them are not reported.
  absl::flat_hash_set<std::uint64_t> damaged_alloc_groups_, damaged_inodes_;
  std::set<std::uint64_t> with_damage_;
  std::vector<InodeInfo> inodes_;  // in use, ascending
  std::vector<Use> small_blocks_, segments_, directory_blocks_;
  absl::flat_hash_map<std::uint64_t, std::uint64_t> owner_of_directory_block_;
  std::vector<std::pair<std::uint64_t, std::uint64_t>> edges_;  // directory, directory in it
  absl::flat_hash_set<std::uint64_t> orphan_inodes_, orphan_segments_;
  std::vector<std::uint64_t> segments_seen_;
  // The directory and the name of each wanted file, and of all directories if there is one.
  absl::flat_hash_map<std::uint64_t, std::pair<std::uint64_t, std::string>> names_;
  // For the orphan list being read: the block expected next, and the entries seen.
  format::BlockId next_of_list_{};
  std::set<std::pair<format::OrphanKind, std::uint64_t>> listed_;
};

}  // namespace plumeria::fsck
