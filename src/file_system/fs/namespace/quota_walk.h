// Gives every inode below a directory the quota tag of that directory, while applications go on
// using the tree (docs/design/quotas.md, "The walk"). The tag says for which quota an inode counts.
// A walk is needed when a quota is set on existing files, or is removed.
//
// A directory whose tag changes is marked as *unfinished*. The walk visits each of its entries,
// gives it the directory's tag in a transaction of its own, and descends into subdirectories. Then
// it clears the mark. All progress is thus recorded in the inodes. So several walks may run at
// once, and any mount can resume one that was interrupted.
//
// A walk does not enter the root of another quota. It ignores limits, so it may leave a tree above
// its limit.
//
// Invariant  A directory is unfinished from the change of its tag until all its entries have been
//            visited after that change. An inode that gets a name in it meanwhile is given the tag
//            by that call, so the walk cannot miss it.
// Ownership  Borrows all of QuotaWalkUses.
// Threads    The executor's.
// Errors     An inode that cannot be read is skipped with a warning, and keeps its tag. Any other
//            error ends the walk.
#pragma once

#include <list>
#include <utility>
#include <vector>

#include "file_system/fs/data/commit/committer.h"
#include "file_system/fs/lease.h"
#include "file_system/fs/space/free_space.h"
#include "file_system/fs/space/shares.h"

namespace plumeria::fs {

// Sets the quota tag in the block of an inode, which a transaction is editing. A directory also
// becomes unfinished, and its quota epoch rises, which makes running walks list it anew.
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
  FreeSpace& free_space_;
  Shares& shares_;
  Lease& lease_;
  TaskScope& tasks_;
};

class QuotaWalk : private QuotaWalkUses {
 public:
  // All that is needed to change `child` in one transaction: log space, pins, and the blocks of
  // both inodes. The holder must check them, since either may have been freed or reused before the
  // pin.
  struct Step {
    ChangeGate::Change change;
    std::vector<Pin> pins;
    BlockRef parent, child;
  };

  explicit QuotaWalk(QuotaWalkUses uses) : QuotaWalkUses(uses) {}

  // Walks the tree below `top`. Returns when `top` is no longer unfinished, or no longer exists.
  // Errc::quota: the tree exceeds Accounts::grantable(). Requires: no lock is pinned.
  Task<Status> finish(InodeNumber top);
  // Runs finish() in the background, and ignores its result. The caller may have locks pinned.
  void finish_later(InodeNumber top) { tasks_.spawn(finish_quietly(top)); }
  // These two are about the walks that are running below `top`: how many names the furthest has
  // visited, and to make them fail with Errc::interrupted at their next step.
  std::uint64_t visited(InodeNumber top) const;
  void interrupt(InodeNumber top);
  // Makes running and future walks fail with Errc::shut_down at their next step.
  void stop() { is_stopped_ = true; }
  // Reserves log space, pins `parent` shared and `child` exclusively, and reads both. To change a
  // single inode, pass it as both.
  Task<Result<Step>> begin_step(InodeNumber parent, InodeNumber child);

 private:
  // The position of a walk in one directory. A walk has a stack of these, one for each depth.
  struct Level {
    InodeNumber directory{};
    // The directory's generation and quota epoch at the last listing. If either has changed since,
    // `cookie` is void and the listing starts over.
    std::pair<std::uint64_t, std::uint32_t> epoch{};
    std::uint64_t cookie = 0;       // of the last name that was listed
    std::vector<ListedName> names;  // listed, and not visited yet
  };

  struct Running {
    InodeNumber top{};
    std::uint64_t visited = 0;
    bool is_interrupted = false;
  };

  Task<Status> walk(Running& running);
  Task<void> finish_quietly(InodeNumber top);
  Task<bool> is_unreadable(InodeNumber inode);
  Task<Status> list_or_finish(Level& level);
  Task<void> prefetch(const Level& level);
  Task<Result<bool>> visit(InodeNumber directory, const ListedName& entry, QuotaDemand& demand);

  bool is_stopped_ = false;
  std::list<Running> running_;
};

}  // namespace plumeria::fs
