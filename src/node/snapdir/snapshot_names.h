// Decides whether .snapshots exists, and which snapshot each name in it leads to.
//
// Invariant  No answer is older than its call. A snapshot that was deleted is not found, and one
//            that was made again under its name is found by its new id.
// Threads    The executor's.
// Ownership  Borrows the store.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "node/snapdir/snapshot_store.h"

namespace plumeria::snapdir {

class SnapshotNames {
 public:
  explicit SnapshotNames(SnapshotStore& store) : store_(store) {}

  // The directory appears with the store's first snapshot. Until then its name is free, so that a
  // tree which has that name can be copied into a new store. It then stays for the life of this
  // object, even if it is empty.
  Task<Result<bool>> has_directory();
  // Oldest first, without those whose id is too large for an inode number.
  Task<Result<std::vector<disk::Snapshot>>> list();
  // Returns nothing if there is no snapshot of that name.
  Task<Result<std::optional<disk::SnapshotId>>> find(std::string name);

 private:
  std::optional<disk::SnapshotId> last_listed(const std::string& name) const;

  SnapshotStore& store_;
  std::map<std::string, disk::SnapshotId> last_list_;
  bool has_appeared_ = false;
};

}  // namespace plumeria::snapdir
