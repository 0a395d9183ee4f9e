// The ledger of one slot, and the reservations that are made out of it (docs/design/quotas.md).
//
// A *balance* is what a tree's account has granted to the slot, and no inode is charged yet. Growth
// is *reserved* out of it before a call is answered. The rest of the balance is *spare*.
//
// Invariant  Every record that raises a charge is backed by a reservation, so no commit can fail
//            for lack of quota.
// Ownership  A ledger outlives its reservations and demands.
// Threads    The executor's. Only load() waits.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "file_system/fs/lease.h"

namespace plumeria::fs {

using format::Amount;
using format::QuotaId;

class Ledger {
 public:
  Ledger(cache::BlockCache& cache, std::uint32_t slot) : cache_(cache), slot_(slot) {}

  // Reads all blocks, and keeps them in memory. A damaged one is skipped, and is logged unless it
  // is in `damaged` already. Requires: the slot's lock stays pinned from now on.
  Task<Status> load(std::set<format::BlockId>& damaged);

  std::vector<QuotaId> ids() const;
  Amount spare(QuotaId id) const;
  // The same transaction must change the account by as much.
  void set_spare(Transaction& transaction, QuotaId id, Amount new_spare);
  // Takes the change of an inode's charge out of the balances.
  void follow(Transaction& transaction, const InodeView& before, const InodeView& after);

  // Sets the most that a demand may take from the spare by itself. At first that is nothing.
  void allow(QuotaId id, Amount most) { entries_[id].allowed = most; }
  // Whether anything was reserved since the last call.
  bool take_was_used(QuotaId id) { return std::exchange(entries_[id].was_used, false); }
  void drop_empty_entries();

 private:
  friend class QuotaReservation;
  friend class QuotaDemand;
  struct Entry {
    std::optional<std::size_t> place;  // counted through all blocks
    Amount reserved, allowed;
    bool was_used = false;
  };

  Amount balance(const Entry& entry) const;
  void change(Transaction& transaction, QuotaId id, Amount added, Amount taken);
  void add_block(BlockRef block);

  cache::BlockCache& cache_;
  const std::uint32_t slot_;
  std::vector<BlockRef> blocks_;  // empty: damaged
  std::set<std::size_t> free_places_;
  std::map<QuotaId, Entry> entries_;
};

// A part of a balance that is set aside. It must be cut or destroyed right after the record that
// has charged it. Otherwise its end makes it spare again.
class QuotaReservation {
 public:
  QuotaReservation() = default;
  // Requires: so much is spare.
  QuotaReservation(Ledger& ledger, QuotaId id, Amount amount);
  QuotaReservation(QuotaReservation&& other) noexcept { absorb(std::move(other)); }
  QuotaReservation& operator=(QuotaReservation&& other) noexcept {
    cut_to({});
    absorb(std::move(other));
    return *this;
  }
  ~QuotaReservation() { cut_to({}); }

  QuotaId id() const { return id_; }
  Amount amount() const { return amount_; }
  void cut_to(Amount most);
  // Adds the other reservation to this one. If it is for another tree, it replaces this one.
  void absorb(QuotaReservation&& other);

 private:
  Ledger* ledger_ = nullptr;
  QuotaId id_{};
  Amount amount_;
};

// What one call needs of a quota. The need is known only under the inode's pin, but a share is
// never waited for there. So the demand lasts through the call's attempts:
//
//   for (QuotaDemand demand = shares.demand();;) {
//     CO_TRY_STATUS(co_await shares.obtain(demand));  // does nothing the first time
//     ... pin and read ...
//     if (!demand.cover(id, need)) continue;
class QuotaDemand {
 public:
  QuotaDemand(Ledger& ledger, std::uint64_t request) : ledger_(ledger), request_(request) {}

  // Makes the demand's reservation exactly `need`. If the balance does not allow that, it notes
  // the need and returns false. Outside trees it always succeeds.
  [[nodiscard]] bool cover(QuotaId id, Amount need);
  // The same for a file of `size` bytes that is to reach at least to `end`.
  [[nodiscard]] bool cover_growth(const BlockRef& inode, std::uint64_t size, std::uint64_t end) {
    return cover(InodeView(inode.bytes()).quota_id(), format::charge_of_growth(size, end));
  }
  // The same for an inode that is to get so many further blocks of metadata.
  [[nodiscard]] bool cover_blocks(const InodeView& inode, std::uint64_t more_blocks) {
    return cover(inode.quota_id(), format::charge_of_blocks(inode, more_blocks));
  }

  QuotaReservation take() { return std::move(reservation_); }
  void charged() { reservation_.cut_to({}); }

 private:
  friend class Shares;
  using Need = std::pair<QuotaId, Amount>;

  Ledger& ledger_;
  const std::uint64_t request_;
  QuotaReservation reservation_;
  // What was obtained for the next cover(). Until then a recall may take it back.
  std::shared_ptr<QuotaReservation> tentative_;
  Duration tentative_timeout_ = 50ms;  // for which a recall waits before it does that
  std::optional<Need> lacking_, denied_;
};

}  // namespace plumeria::fs
