// Makes, removes and describes the trees that have quotas (docs/design/quotas.md).
//
// Invariant  One transaction gives a directory its account and makes it a root, or undoes both.
// Threads    The executor's.
// Errors     As the methods for quotas in mount/mount.h.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "file_system/fs/namespace/quota_walk.h"

namespace plumeria::fs {

struct QuotaTreesUses {
  disk::VirtualDisk& disk_;
  wal::Log& log_;
  cache::BlockCache& cache_;
  clerk::Clerk& clerk_;
  Lease& lease_;
  Accounts& accounts_;
  Inodes& inodes_;
  Directories& directories_;
  Shares& shares_;
  QuotaWalk& walk_;
};

class QuotaTrees : private QuotaTreesUses {
 public:
  explicit QuotaTrees(QuotaTreesUses uses) : QuotaTreesUses(uses) {}

  Task<Result<Quota>> set(InodeNumber directory, QuotaLimits limits);
  Task<Status> remove(InodeNumber directory);
  // Has all trees charge their blocks of metadata. Requires: the store has feature_full_charges.
  Task<Status> upgrade();
  Task<Result<std::optional<Quota>>> find(InodeNumber inode);
  Task<Result<std::vector<Quota>>> list();
  Task<Result<std::optional<Quota>>> estimate(InodeNumber inode);  // See Operations::quota_of().

 private:
  // The names of directories, by parent and own number. Many roots usually have one parent.
  using Names = std::map<std::pair<InodeNumber, InodeNumber>, std::string>;

  Task<Result<Bytes>> copy_of(InodeNumber inode);
  Task<Result<QuotaId>> make_root(InodeNumber directory, QuotaLimits limits);
  Task<Result<QuotaId>> tree_around(InodeNumber directory);
  Task<Status> check_may_detach(QuotaId outer);
  Task<Status> recount(InodeNumber root, QuotaId id, QuotaDemand& demand);
  Task<Result<QuotaId>> end_root(InodeNumber directory, QuotaId& ended);
  Task<Status> finish_walk(InodeNumber directory, QuotaId id);
  Task<Result<std::vector<Quota>>> describe(std::vector<QuotaId> ids);
  Task<Status> update_path(Quota& quota, Names& names);
  Task<Status> read_names(InodeNumber parent, Names& names);
};

}  // namespace plumeria::fs
