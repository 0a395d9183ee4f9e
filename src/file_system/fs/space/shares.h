// Takes shares of quotas for this mount, returns them, and recalls those of other mounts before a
// call is refused (docs/design/quotas.md, "Shares").
//
// Invariant  This mount reserves in a tree, or removes from it, only while it holds the tree's
//            share lock. Before it releases that, it frees what it has removed, and returns what is
//            spare. So an exclusive holder finds the usage in the account. While a removed file is
//            still held, it takes the lock again, so that the next recall reaches it too.
// Locks      Only pin_to_remove() may be called with pins. The others wait for an inode's lock only
//            through Orphans and for a limited time, so a revoke may wait for their callers.
// Threads    The executor's.
// Errors     Errc::quota, or those of fs/quota/accounts.h.
#pragma once

#include <map>
#include <memory>
#include <set>
#include <type_traits>
#include <vector>

#include "file_system/fs/orphans/orphans.h"

namespace plumeria::fs {

// The limits of an account after a change.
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
  enum class Limit : std::uint8_t { obeyed, ignored };

  explicit Shares(SharesUses uses) : SharesUses(uses) {}

  bool are_enabled() const { return accounts_.are_enabled(); }
  // Whether a name that leads from one of these ids to the other crosses the border of a tree.
  // Unlike the other calls, it may be made with pins.
  Task<Result<bool>> is_either_a_tree(QuotaId one, QuotaId other);

  // A call that can end with Errc::again names its request, so that a denial holds for its
  // repetition. The search may itself cause the revoke that turns the call away, each time.
  QuotaDemand demand(std::uint64_t request = 0) const { return {ledger_, request}; }
  // Gives the demand what its last cover() has lacked, if anything. Errc::quota comes only when the
  // same is lacking again after a denial, because another call may have made the need vanish.
  Task<Status> obtain(QuotaDemand& demand, Limit limit = Limit::obeyed) {
    return demand.lacking_ ? find_share(demand, limit) : Task<Status>::ready();
  }
  // Repeats `attempt(demand)` until it has not failed to cover its demand.
  template <class Attempt>
  std::invoke_result_t<Attempt, QuotaDemand&> with_demand(std::uint64_t request, Attempt attempt,
                                                          Limit limit = Limit::obeyed) {
    for (QuotaDemand own = demand(request);;) {
      auto result = co_await attempt(own);
      if (!own.lacking_) co_return std::move(result);
      CO_TRY_STATUS(co_await find_share(own, limit));
    }
  }
  // For a call that lowers a charge, or makes an orphan. Outside trees the pin is empty.
  Task<Result<Pin>> pin_to_remove(QuotaId id) {
    if (id == QuotaId::none) return Task<Result<Pin>>::ready(Pin());
    return pin(id, Mode::shared);
  }

  // The exact usage of these trees. A read-only mount can recall nothing, and may get more.
  Task<Result<std::vector<Quota>>> recall(std::vector<QuotaId> ids);
  // Does nothing if the account no longer belongs to `root`.
  Task<Status> set_limits(QuotaId id, InodeNumber root, QuotaLimits limits);

  // The step of a revoke of a share lock.
  Task<void> prepare_release(QuotaId id, Mode keep);
  // Returns idle shares, and what removals have added. To be called twice a second.
  void tend();

 private:
  static constexpr Amount share_min{1u << 20, 256}, share_max{1u << 30, 1u << 16};

  struct Tentative {
    std::weak_ptr<QuotaReservation> reservation;  // It expires when its call uses it, or ends.
    TimePoint safe_until{};
  };
  struct Denial {
    QuotaDemand::Need need;
    TimePoint at{};
  };
  // A reference to one is not kept across a wait.
  struct Tree {
    Amount share = share_min;  // the next one
    TimePoint used_at{}, adopted_at{};
    std::uint64_t adopted_under = 0;  // the fence number of the share lock at that time
    bool is_returning = false;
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
  std::map<std::uint64_t, Denial> denials_;  // by request
  std::set<QuotaId> awaited_;                // by hold_for_orphans()
};

}  // namespace plumeria::fs
