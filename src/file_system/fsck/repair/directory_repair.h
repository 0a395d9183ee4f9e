// The step of a repair that handles directories. It removes dangling entries, rebuilds damaged
// indexes, and counts the entries that refer to each inode.
//
// Invariant   The BlockWriter is synced before each call, and again when the call returns.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/container/flat_hash_set.h>

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "file_system/fsck/repair/directory_contents.h"
#include "file_system/fsck/repair/directory_tree.h"
#include "file_system/fsck/repair/repair_parts.h"

namespace plumeria::fsck {

class DirectoryRepair {
 public:
  explicit DirectoryRepair(RepairParts& parts) : parts_(parts) {}

  // Reads all directories and chooses the parent of each (Node::place).
  Task<Status> plan();
  // Repairs every directory. Afterwards `references`, `subdirectories` and `entries` of the nodes
  // are right. Requires: plan() has succeeded.
  Task<Status> repair_all();
  // Adds entries to the directory with this inode number, and rebuilds its index. A name that is
  // already taken gets a numeric suffix. The `references` of the added inodes are not changed.
  Task<Status> add_entries(std::uint64_t directory, std::vector<Entry> entries);

  // The blocks that all the indexes now use.
  const absl::flat_hash_set<std::uint64_t>& blocks() const { return blocks_; }
  // Maps each name in the root directory to its inode number if it names a directory, and else to
  // 0.
  const std::map<std::string, std::uint64_t>& root_names() const { return root_names_; }

 private:
  // What becomes of the entries of one directory.
  struct Verdict {
    std::vector<Entry> kept;
    std::map<std::uint64_t, std::set<std::uint64_t>> dropped;  // cookies, by block
    std::map<std::uint64_t, Entry> retyped;                    // by cookie
  };

  Task<Status> repair(Node& node);
  Verdict judge(Node& node, const DirectoryContents& contents);
  std::string path_of(const Node& directory, const std::string& name) const;
  std::optional<std::string> why_dropped(const Node& directory, const Entry& entry,
                                         const Node* child) const;
  void drop_unsorted(Node& node, const SortedEntries& sorted);
  void count(Node& node, const std::vector<Entry>& entries);
  void tell_of_index(const Node& node, const DirectoryContents& contents);
  Task<Status> edit_lists(Node& node, DirectoryContents before, Verdict verdict);
  Task<Status> make_anew(Node& node, std::vector<Entry> entries);

  RepairParts& parts_;
  absl::flat_hash_set<std::uint64_t> blocks_;
  std::map<std::string, std::uint64_t> root_names_;
  // The names of directories, by parent and inode number.
  absl::flat_hash_map<std::pair<std::uint64_t, std::uint64_t>, std::string> names_;
};

}  // namespace plumeria::fsck
