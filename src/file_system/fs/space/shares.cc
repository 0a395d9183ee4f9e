#include "file_system/fs/space/shares.h"

namespace plumeria::fs {
namespace {

// A share is returned when it has not been used for this long. Until then, the metrics and df(1) on
// other mounts count it as used.
constexpr Duration share_idle_max = 3s;
// Beyond the need of its call, a share is at most the tree's free room divided by this number. So
// shares get smaller as a tree fills up, and recalls stay rare.
constexpr std::uint64_t share_divisor = 16;
// How long a mount waits for its removed files to be freed. A revoke may have to wait twice this
// long, which must still be shorter than the revoke deadline of the lock server.
constexpr Duration freeing_for_quota_max = 10s;
// While calls keep failing in a full tree, ledgers without an owner are looked for only this often.
constexpr Duration adoption_pause = 1s;
// The longest time for which a tentative reservation is safe from a recall.
constexpr Duration tentative_timeout_max = 2s;
// A denial is forgotten after this long if its request has not been repeated.
constexpr Duration denial_kept_for = 60s;

}  // namespace

Task<Result<Pin>> Shares::pin(QuotaId id, Mode mode) {
  Result<Pin> held = co_await clerk_.acquire(share_lock(id), mode);
  trees_[id].used_at = world_.clock.now();
  co_return std::move(held);
}

Task<Result<bool>> Shares::is_either_a_tree(QuotaId one, QuotaId other) {
  CO_TRY(const bool is_first, co_await accounts_.has_tree(one));
  if (is_first || one == other) co_return is_first;
  co_return co_await accounts_.has_tree(other);
}

// ---- Taking ----

// Tries to get what the demand lacks in three ways, each more expensive than the one before:
//
//   1. It takes a share from what the account has not granted yet.
//   2. It recalls the shares of all other mounts, by pinning the share lock exclusively.
//   3. It also returns the balances that dead mounts have left, and frees removed files.
//
// If all three fail, it records the denial and still succeeds, as obtain() explains.
Task<Status> Shares::find_share(QuotaDemand& demand, Limit limit) {
  if (const auto earlier = denials_.extract(demand.request_)) {
    demand.denied_ = earlier.mapped().need;
  }
  if (demand.lacking_ == demand.denied_) co_return fail(Errc::quota);
  // These calls have succeeded already, and their share went back with the lease.
  if (lease_.is_redoing()) limit = Limit::ignored;
  CO_TRY(bool is_taken, co_await take(demand, Mode::shared, limit));
  if (!is_taken) {
    CO_TRY(is_taken, co_await take(demand, Mode::exclusive, limit));
  }
  if (!is_taken) {
    co_await adopt_unless_recent(demand.lacking_->first);
    co_await free_orphans(demand.lacking_->first);
    CO_TRY(is_taken, co_await take(demand, Mode::exclusive, limit));
  }
  if (!is_taken) {
    demand.denied_ = demand.lacking_;
    if (demand.request_ != 0) denials_[demand.request_] = {*demand.lacking_, world_.clock.now()};
  }
  demand.lacking_.reset();
  co_return Status();
}

// Pins the share lock in `mode`, takes a share, and reserves the demand's need tentatively. Returns
// false if the need does not fit. The reservation is made while the lock is still pinned. Otherwise
// a recall could take the new share away before the call has had a turn to use it.
Task<Result<bool>> Shares::take(QuotaDemand& demand, Mode mode, Limit limit) {
  const QuotaId id = demand.lacking_->first;
  const Amount need = demand.lacking_->second;
  CO_TRY(const Pin held, co_await pin(id, mode));
  CO_TRY(PinnedAccount account, co_await accounts_.pin(id));
  if (demand.cover(id, need)) {  // Another call has taken a share meanwhile.
    reserve_tentatively(demand, demand.take());
    co_return true;
  }
  // `used` consists of all charges, this mount's reservations, and the balances of other mounts.
  const Amount spare = ledger_.spare(id), used = account.granted.beyond(spare);
  Amount ceiling = account.limit;
  if (ceiling.bytes == format::no_limit) ceiling.bytes = Accounts::grantable().bytes;
  const Amount most = limit == Limit::obeyed ? ceiling : Accounts::grantable();
  if (!need.fits_in(most.beyond(used))) co_return false;

  const Amount free = ceiling.beyond(used + need);
  const Amount part{page_down(free.narrow_bytes() / share_divisor), free.inodes / share_divisor};
  Amount& share = trees_[id].share;
  Transaction transaction(cache_);
  CO_TRY_STATUS(accounts_.save(transaction, account, need + share.at_most(part)));
  reserve_tentatively(demand, QuotaReservation(ledger_, id, need));
  if (need.bytes > spare.bytes) share.bytes = std::min(2 * share.bytes, share_max.bytes);
  if (need.inodes > spare.inodes) share.inodes = std::min(2 * share.inodes, share_max.inodes);
  // If the tree is above its limit, calls must not use the spare balance by themselves. Removals
  // add to that balance, and using it again would keep the tree above the limit.
  const Amount excess = account.granted.beyond(ceiling);
  ledger_.allow(
      id, {excess.bytes > 0 ? 0 : format::no_limit, excess.inodes > 0 ? 0 : format::no_limit});
  co_return true;
}

// Gives the demand its tentative reservation. Each further one of the same call is safe for twice
// as long. Otherwise slow mounts could cancel each other's reservations for ever, and no call would
// get to use one.
void Shares::reserve_tentatively(QuotaDemand& demand, QuotaReservation reservation) {
  std::vector<Tentative>& tentative = trees_[reservation.id()].tentative;
  std::erase_if(tentative, [](const Tentative& one) { return one.reservation.expired(); });
  demand.tentative_ = std::make_shared<QuotaReservation>(std::move(reservation));
  tentative.push_back({demand.tentative_, world_.clock.now() + demand.tentative_timeout_});
  demand.tentative_timeout_ = std::min(2 * demand.tentative_timeout_, tentative_timeout_max);
  demand.denied_.reset();
}

// Returns the balances in ledgers that have no owner to their accounts. That is skipped if it was
// done within the last second, and under the same grant of the share lock. A new grant may have
// waited for the recovery of a dead mount, whose ledger has only now lost its owner.
Task<void> Shares::adopt_unless_recent(QuotaId id) {
  const std::uint64_t fence = clerk_.fence(share_lock(id));
  const bool is_same_grant = fence != 0 && fence == trees_[id].adopted_under;
  if (is_same_grant && world_.clock.now() - trees_[id].adopted_at < adoption_pause) co_return;
  co_await orphans_.adopt_foreign_lists();
  trees_[id].adopted_under = fence;
  trees_[id].adopted_at = world_.clock.now();
}

// Waits for a limited time until the files that this mount has removed are freed, which ends their
// charges.
Task<void> Shares::free_orphans(QuotaId id) {
  const TimePoint until = world_.clock.now() + freeing_for_quota_max;
  co_await orphans_.catch_up(until);
  if (!orphans_.trees().contains(id)) co_return;
  // The tree's remaining orphans were still in use when they were last tried. They may have been
  // closed since, so they are tried again now.
  orphans_.look_at_tree(id);
  co_await orphans_.catch_up(until);
  // Their holder may be dead. A later call then gets their room.
  if (orphans_.trees().contains(id) && !lease_.is_stopping()) clerk_.end_silent_leases();
}

// Takes the share lock for a tree in which this mount has removed files that are not freed yet. The
// pin is dropped at once, but the clerk keeps the lock, so the next recall reaches this mount.
Task<void> Shares::hold_for_orphans(QuotaId id) {
  if (lease_.is_stopping() || !awaited_.insert(id).second) co_return;
  (void)co_await pin(id, Mode::shared);
  awaited_.erase(id);
}

// ---- Administration ----

Task<Result<std::vector<Quota>>> Shares::recall(std::vector<QuotaId> ids) {
  const bool recalls = !lease_.is_read_only() && !ids.empty();
  if (recalls) {
    // If a mount has died with one of these locks, this waits for its recovery. Only then can its
    // ledger be adopted, so the locks are taken once before the adoption and once after it.
    for (const QuotaId id : ids) CO_TRY_STATUS(co_await pin(id, Mode::exclusive));
    co_await orphans_.adopt_foreign_lists();
    co_await orphans_.catch_up(world_.clock.now() + freeing_for_quota_max);
  }
  std::vector<Quota> quotas;
  for (const QuotaId id : ids) {
    Pin held;
    if (recalls) {
      if (orphans_.trees().contains(id)) co_await free_orphans(id);
      CO_TRY(held, co_await pin(id, Mode::exclusive));
    }
    CO_TRY(quotas.emplace_back(), co_await accounts_.read(id));
  }
  co_return quotas;
}

Task<Status> Shares::set_limits(QuotaId id, InodeNumber root, QuotaLimits limits) {
  CO_TRY(const Pin held, co_await pin(id, Mode::exclusive));
  CO_TRY(PinnedAccount account, co_await accounts_.pin(id));
  if (account.root != raw(root)) co_return Status();
  account.limit = with_limits(account.limit, limits);
  ledger_.allow(id, {});
  Transaction transaction(cache_);
  co_return accounts_.save(transaction, account, Amount());
}

// ---- Returning ----

// Waits until each tentative reservation in the tree has been used, or is no longer safe, and then
// cancels those that are left. A recall must not count them as usage, because a call may need less
// at its next attempt. If it did, this could happen to an empty file in a tree with 10 MiB of room:
//
//     mount A, writing up to 6 MiB              mount B, writing up to 8 MiB
//     lacks 6 MiB, and reserves them            lacks 8 MiB, and recalls
//     returns only its spare balance            finds 4 MiB of room, and is denied
//                                               still lacks 8 MiB: EDQUOT
//
// Yet both writes fit, since together they need only 8 MiB. With the wait, A extends the file
// first, and B then needs 2 MiB. The wait is limited, because A's call may be waiting for a lock
// that B holds. A's reservation is then cancelled, B extends the file, and A needs nothing.
Task<void> Shares::cancel_tentative(QuotaId id) {
  const std::vector<Tentative> tentative = std::exchange(trees_[id].tentative, {});
  for (const Tentative& one : tentative) {
    while (!one.reservation.expired() && world_.clock.now() < one.safe_until) {
      co_await sleep_for(world_, 1ms);
    }
    if (const auto reservation = one.reservation.lock()) reservation->cut_to({});
  }
}

Task<void> Shares::prepare_release(QuotaId id, Mode keep) {
  if (keep != Mode::none) co_return;
  co_await cancel_tentative(id);
  ledger_.allow(id, {});
  trees_[id].share = share_min;
  if (orphans_.trees().contains(id)) co_await free_orphans(id);
  if (orphans_.trees().contains(id)) tasks_.spawn(hold_for_orphans(id));
  co_await accounts_.give_back(ledger_, id);
}

void Shares::tend() {
  const auto is_held = [this](QuotaId id) { return clerk_.held(share_lock(id)) != Mode::none; };
  std::erase_if(trees_,
                [&](const auto& one) { return !is_held(one.first) && !one.second.is_returning; });
  ledger_.drop_empty_entries();
  const TimePoint now = world_.clock.now();
  std::erase_if(denials_, [now](const auto& one) { return now - one.second.at > denial_kept_for; });
  for (const QuotaId id : ledger_.ids()) {
    Tree& tree = trees_[id];
    if (ledger_.take_was_used(id)) tree.used_at = now;
    // A mount that holds the share lock keeps at most one share. Without the lock it keeps nothing,
    // for example of the reservation of a call that has failed after a recall.
    const bool keeps = is_held(id) && now - tree.used_at < share_idle_max;
    if (!tree.is_returning) tasks_.spawn(return_excess(id, keeps ? tree.share : Amount()));
  }
  for (const QuotaId id : orphans_.trees()) tasks_.spawn(hold_for_orphans(id));
  for (const auto& [id, tree] : trees_) {
    const bool is_idle = now - tree.used_at >= share_idle_max;
    if (is_idle && ledger_.spare(id).fits_in(Amount())) clerk_.give_back(share_lock(id));
  }
}

Task<void> Shares::return_excess(QuotaId id, Amount keep) {
  trees_[id].is_returning = true;
  // What a recall can reach is not worth a silent mount's lease.
  bool is_due = !ledger_.spare(id).fits_in(keep);
  if (is_due && clerk_.held(share_lock(id)) != Mode::none) {
    is_due = co_await accounts_.try_lock(id, Mode::exclusive);
  }
  if (is_due) co_await accounts_.give_back(ledger_, id, keep);
  trees_[id].is_returning = false;
}

}  // namespace plumeria::fs
