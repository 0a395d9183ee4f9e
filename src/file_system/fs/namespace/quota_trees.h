// Sets, removes and lists quotas: the work behind `plumeria quota` (docs/design/quotas.md).
//
// A *tree* is a directory with a quota, its *root*, together with all that is below it. The tree
// has an id, which all of its inodes carry, and an account, which holds its limit and usage
// (fs/quota/accounts.h). Setting or removing a quota first changes the id of the root. A *walk*
// then carries that id down to the other inodes (fs/namespace/quota_walk.h). If a call is
// interrupted during its walk, repeating the call on any mount finishes it.
//
// Invariant  One transaction makes a directory a root and gives it its account, and one transaction
//            undoes both. So a crash never leaves a root without an account.
// Locks      Callers have nothing pinned.
// Ownership  Borrows all of QuotaTreesUses.
// Threads    The executor's.
// Errors     Errc::shut_down: the mount ended during a walk. Errors of the clerk, the log and the
//            disk are passed on.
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

  // Gives the directory a quota, or changes the limits of the one that it has. Returns the quota
  // when the whole tree is counted and the change is durable. Errc::not_permitted: a new quota
  // would take the directory out of the limit of an enclosing tree, and `limits.detaches` is false.
  Task<Result<Quota>> set(InodeNumber directory, QuotaLimits limits);
  // Ends the directory's quota, durably. Its files then count for the enclosing tree if there is
  // one, even beyond that tree's limit. Errc::no_data: the directory is not a root, and no
  // interrupted removal is left to finish.
  Task<Status> remove(InodeNumber directory);
  // The quota of the tree that the inode is in, or nothing. It recalls the shares of other mounts
  // (fs/space/shares.h), so the usage is exact unless this mount is read-only.
  Task<Result<std::optional<Quota>>> find(InodeNumber inode);
  // All quotas of the store, sorted by path, and as exact as those of find().
  Task<Result<std::vector<Quota>>> list();
  // A cheap find() for statfs(2), which reads only the account. The shares of other mounts count as
  // used, and the path may be out of date.
  Task<Result<std::optional<Quota>>> estimate(InodeNumber inode);

 private:
  // A cache of the names of directories, keyed by the inode numbers of parent and child. Many roots
  // usually have the same parent, which then has to be listed only once.
  using Names = std::map<std::pair<InodeNumber, InodeNumber>, std::string>;

  Task<Result<Bytes>> copy_of(InodeNumber inode);
  Task<Result<QuotaId>> make_root(InodeNumber directory, QuotaLimits limits);
  Task<Result<QuotaId>> tree_around(InodeNumber directory);
  Task<Status> check_may_detach(QuotaId outer);
  Task<Result<QuotaId>> end_root(InodeNumber directory, QuotaId& ended);
  Task<Status> finish_walk(InodeNumber directory, QuotaId id);
  Task<Result<std::vector<Quota>>> describe(std::vector<QuotaId> ids);
  Task<Status> update_path(Quota& quota, Names& names);
  Task<Status> read_names(InodeNumber parent, Names& names);
};

}  // namespace plumeria::fs
