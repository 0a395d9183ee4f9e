// Decides when this mount takes a part of a quota for itself, and when it gives that back
// (docs/design/quotas.md, "Shares").
//
// A *share* is an amount that moves from the account of a tree to this mount's balance
// (fs/quota/ledger.h). Calls then reserve from the balance without a message. A share is larger
// than the need of the call that takes it, so several mounts may hold quota that they do not use.
// Before a call fails for lack of quota, its mount therefore *recalls* the shares of all others.
//
// A recall works through the tree's *share lock*. Every mount that is active in the tree holds that
// lock shared. The recalling mount takes it exclusively, and each of the others returns its spare
// balance to the account before it releases the lock.
//
// Invariant  This mount reserves quota in a tree, or removes files from it, only while it holds the
//            tree's share lock. Before it releases the lock, it frees the files that it has
//            removed, and returns its spare balance. So an exclusive holder finds the true usage in
//            the account. A removed file that is still open cannot be freed yet. Its remover then
//            takes the lock again, so that the next recall makes it look at the file once more.
// Locks      Only pin_to_remove() and is_either_a_tree() may be called while inodes are pinned. The
//            other methods may have to free removed files, which needs the locks of their inodes.
//            They wait for that only for a limited time, so there is no deadlock if the revoke of
//            such a lock is waiting for their caller.
// Ownership  Borrows all of SharesUses.
// Threads    The executor's.
// Errors     Errc::quota: the tree has no room. Other errors are as in fs/quota/accounts.h.
#pragma once

#include <map>
#include <memory>
#include <set>
#include <type_traits>
#include <vector>

#include "file_system/fs/orphans/orphans.h"

namespace plumeria::fs {

// Returns the limits `before` with `changes` applied. A value above format::no_limit becomes that.
inline Amount with_limits(Amount before, const QuotaLimits& changes) {
  return format::unlimited.at_most(
      {changes.bytes.value_or(before.narrow_bytes()), changes.inodes.value_or(before.inodes)});
}

struct SharesUses {
  World world_;
  cache::BlockCache& cache_;
  clerk::Clerk& clerk_;
  Lease& lease_;
  TaskScope& tasks_;
  Ledger& ledger_;
  Accounts& accounts_;
  Orphans& orphans_;
};

class Shares : private SharesUses {
 public:
  // Whether a share has to fit below the tree's limit. The limit is ignored when existing files are
  // counted for a tree, because that must succeed even if they are too large for it.
  enum class Limit : std::uint8_t { obeyed, ignored };

  explicit Shares(SharesUses uses) : SharesUses(uses) {}

  // Whether at least one of the two ids belongs to a quota that has not been removed. If neither
  // does, a link or a rename between them crosses no border of a tree.
  Task<Result<bool>> is_either_a_tree(QuotaId one, QuotaId other);

  // Makes the demand for one call. A call that can end with Errc::again, and is then repeated from
  // its start, passes the number of its request. Otherwise `request` is 0.
  //
  // The number lets the repetition learn that its need has been denied already. Looking for room
  // can itself cause the revoke that ends the call with Errc::again. Without the number, each
  // repetition would look for room again, be turned away again, and never reach Errc::quota.
  QuotaDemand demand(std::uint64_t request = 0) const { return {ledger_, request}; }
  // If the demand's last cover() has failed, takes a share and reserves what was lacking for the
  // caller's next attempt. Otherwise it does nothing.
  //
  // If the quota has no room, obtain() still succeeds once, and the caller tries again. Another
  // writer may have extended the file meanwhile, so that this write needs no more room. If the
  // second attempt lacks the same amount, obtain() returns Errc::quota.
  Task<Status> obtain(QuotaDemand& demand, Limit limit = Limit::obeyed) {
    return demand.lacking_ ? find_share(demand, limit) : Task<Status>::ready();
  }
  // Calls `attempt(demand)`, which returns a task, and returns that task's result. If a cover() has
  // failed in the attempt, its result is dropped instead, and the attempt is repeated after
  // obtain(). Such an attempt must have changed nothing, and should return Errc::needs_share.
  template <class Attempt>
  std::invoke_result_t<Attempt, QuotaDemand&> with_demand(std::uint64_t request, Attempt attempt,
                                                          Limit limit = Limit::obeyed) {
    for (QuotaDemand own = demand(request);;) {
      auto result = co_await attempt(own);
      if (!own.lacking_) co_return std::move(result);
      CO_TRY_STATUS(co_await find_share(own, limit));
    }
  }
  // Pins the tree's share lock shared, for a call that lowers a charge or puts an inode on the
  // orphan list. Holding the lock makes the next recall ask this mount for the room that the call
  // has made. For QuotaId::none the pin is empty.
  Task<Result<Pin>> pin_to_remove(QuotaId id) {
    if (id == QuotaId::none) return Task<Result<Pin>>::ready(Pin());
    return pin(id, Mode::shared);
  }

  // Recalls the shares of these trees, and returns their quotas with the exact usage, in the order
  // of `ids`. A read-only mount cannot recall, so there the balances of other mounts count as used.
  Task<Result<std::vector<Quota>>> recall(std::vector<QuotaId> ids);
  // Recalls the shares, and logs the new limits. It does nothing if the account no longer belongs
  // to `root`, because the quota was removed meanwhile.
  Task<Status> set_limits(QuotaId id, InodeNumber root, QuotaLimits limits);

  // To be awaited before the tree's share lock is released, or downgraded to `keep`. For a release
  // it does what the invariant above demands. A downgrade needs nothing.
  Task<void> prepare_release(QuotaId id, Mode keep);
  // Starts to release the share locks that have been idle for three seconds. Also returns to each
  // account what removals have added to the balance beyond the size of one share. To be called
  // twice a second.
  void tend();

 private:
  // The first share in a tree, and the largest that doubling can reach. Both are in addition to the
  // need of the call that takes the share.
  static constexpr Amount share_min{1u << 20, 256}, share_max{1u << 30, 1u << 16};

  // Keeps track of a tentative reservation, which is made for the next attempt of a call and is
  // owned by its QuotaDemand.
  struct Tentative {
    std::weak_ptr<QuotaReservation> reservation;  // expires when the call uses it, or ends
    TimePoint safe_until{};                       // A recall does not cancel it before this time.
  };
  // A need for which the tree had no room, kept for the repetition of its request.
  struct Denial {
    QuotaDemand::Need need;
    TimePoint at{};
  };
  // What this mount remembers about one tree. tend() may erase it, so a reference to it must not be
  // kept across a wait.
  struct Tree {
    Amount share = share_min;           // the size of the next share
    TimePoint used_at{}, adopted_at{};  // the last use of the lock, and the last adoption
    std::uint64_t adopted_under = 0;    // the fence number of the share lock at `adopted_at`
    bool is_returning = false;          // return_excess() is running
    std::vector<Tentative> tentative;
  };

  Task<Result<Pin>> pin(QuotaId id, Mode mode);
  Task<Status> find_share(QuotaDemand& demand, Limit limit);
  Task<Result<bool>> take(QuotaDemand& demand, Mode mode, Limit limit);
  void reserve_tentatively(QuotaDemand& demand, QuotaReservation reservation);
  Task<void> cancel_tentative(QuotaId id);
  Task<void> adopt_unless_recent(QuotaId id);
  Task<void> free_orphans(QuotaId id);
  Task<void> hold_for_orphans(QuotaId id);
  Task<void> return_excess(QuotaId id, Amount keep);

  std::map<QuotaId, Tree> trees_;
  std::map<std::uint64_t, Denial> denials_;  // by the number of the request
  std::set<QuotaId> awaited_;                // trees for whose lock hold_for_orphans() is waiting
};

}  // namespace plumeria::fs
