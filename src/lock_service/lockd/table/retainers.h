// The *retainers* of a file are the leases that have released its lock but keep its data cached.
// This class lists them for as long as those data are known to be valid, so that a later grant can
// tell them not to read the file again (docs/design/file-data.md, "Data that outlast a revoke").
// Does no I/O.
//
// Invariant  Since a retainer was added, every exclusive holder of the lock, or of a range of it,
//            has declared the data unchanged. Only the last may not have; the file is then *in
//            doubt*.
// Memory     About 20 bytes for each retainer. Forgetting one only costs it a read, so all are
//            forgotten when they are too many. That also removes the leases that are gone.
#pragma once

#include <absl/container/btree_set.h>

#include <cstdint>
#include <utility>

#include "schema/lock/messages.h"

namespace plumeria::lockd {

class Retainers {
 public:
  // Records that `from` has not changed the file's data, and adds it as a retainer if the item says
  // so. Requires: `from` has the hold that the item names.
  void unchanged(lock::LeaseNumber from, const lock::Unchanged& item);
  // To be called for every grant. Returns whether `to` has retained valid data, and removes it.
  bool granted(lock::LockName name, lock::LeaseNumber to, lock::Mode mode);
  void clear() { *this = {}; }

 private:
  using Retainer = std::pair<std::uint64_t, lock::LeaseNumber>;  // with the inode's number

  auto first_of(std::uint64_t inode) { return retainers_.lower_bound(Retainer(inode, {})); }
  void forget_if_in_doubt(std::uint64_t inode);

  absl::btree_set<Retainer> retainers_;
  absl::btree_set<std::uint64_t> in_doubt_;  // only inodes that have retainers
};

}  // namespace plumeria::lockd
