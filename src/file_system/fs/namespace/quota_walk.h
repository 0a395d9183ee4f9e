// Gives all that is below a directory the directory's quota id, while the tree is in use
// (docs/design/quotas.md, "The walk"). Each step is one transaction, and the inodes' flags record
// the progress. So walks may overlap, and any mount can resume one.
//
// Invariant  A directory is unfinished from the change of its id until all its entries have been
//            visited since. What gets a name in it meanwhile has its id already.
// Threads    The executor's.
// Errors     An inode that cannot be read is passed over, with a warning. Any other error ends the
//            walk. It ignores limits.
#pragma once

#include <utility>
#include <vector>

#include "file_system/fs/data/commit/committer.h"
#include "file_system/fs/lease.h"
#include "file_system/fs/space/shares.h"

namespace plumeria::fs {

// Sets the quota tag of an inode in a transaction. A directory becomes unfinished.
void assign_quota(MutableByteView inode, format::QuotaTag tag);

struct QuotaWalkUses {
  World world_;
  cache::BlockCache& cache_;
  clerk::Clerk& clerk_;
  Inodes& inodes_;
  Directories& directories_;
  LookAhead& look_ahead_;
  ChangeGate& change_gate_;
  Committer& committer_;
  Shares& shares_;
  Lease& lease_;
  TaskScope& tasks_;
};

class QuotaWalk : private QuotaWalkUses {
 public:
  // What a change of `child` holds. Either inode may be free, or another file by now.
  struct Step {
    ChangeGate::Change change;
    std::vector<Pin> pins;
    BlockRef parent, child;
  };

  explicit QuotaWalk(QuotaWalkUses uses) : QuotaWalkUses(uses) {}

  // Returns when the directory is finished or gone.
  Task<Status> finish(InodeNumber top);
  // The same for a caller that does not wait, and needs no result.
  void finish_later(InodeNumber top) { tasks_.spawn(finish_quietly(top)); }
  // From now on, walks fail with Errc::shut_down.
  void stop() { is_stopped_ = true; }
  // Pins `parent` shared and `child` exclusively. They may be the same.
  Task<Result<Step>> begin_step(InodeNumber parent, InodeNumber child);

 private:
  struct Level {
    InodeNumber directory{};
    std::pair<std::uint64_t, std::uint32_t> epoch{};  // generation and quota epoch, for `cookie`
    std::uint64_t cookie = 0;                         // of the last name that was listed
    std::vector<ListedName> names;                    // listed, and not visited yet
  };

  Task<void> finish_quietly(InodeNumber top);
  Task<bool> is_unreadable(InodeNumber inode);
  Task<Status> list_or_finish(Level& level);
  Task<void> prefetch(const Level& level);
  Task<Result<bool>> visit(InodeNumber directory, const ListedName& entry, QuotaDemand& demand);

  bool is_stopped_ = false;
};

}  // namespace plumeria::fs
