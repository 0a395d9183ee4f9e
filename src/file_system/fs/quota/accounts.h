// The accounts of quotas, and the records that move amounts between an account and a ledger
// (docs/design/quotas.md). fs/space/shares.h decides when this mount does that.
//
// Locks      An account's lock comes last in the order, and its holder takes log space from the
//            reserve for revokes. So any operation or release may wait for it.
// Threads    The executor's.
// Errors     Errc::corrupt names an account that is damaged or missing.
#pragma once

#include <map>
#include <set>

#include "file_system/fs/quota/ledger.h"
#include "schema/format/superblock.h"

namespace plumeria::fs {

// A copy of an account, which Accounts::save() logs.
struct PinnedAccount : format::Account {
  QuotaId id{};
  Pin pin;
  BlockRef block;
  wal::Reservation reservation;  // for one record, if the pin is exclusive
};

struct AccountsUses {
  World world_;
  disk::VirtualDisk& disk_;
  wal::Log& log_;
  cache::BlockCache& cache_;
  clerk::Clerk& clerk_;
  const format::Superblock& superblock_;
  Lease& lease_;
  TaskScope& tasks_;
  Ledger& ledger_;
};

class Accounts : private AccountsUses {
 public:
  // From now on, every transaction of the cache keeps this mount's ledger up to date.
  explicit Accounts(AccountsUses uses);
  ~Accounts() { cache_.on_inode_edit({}); }
  Accounts(const Accounts&) = delete;
  Accounts& operator=(const Accounts&) = delete;

  // Whether this mount has heard that the store may have quotas.
  bool are_enabled() const { return (superblock_.features & format::feature_accounts) != 0; }

  // The tag for a tree that is counted now. Before `plumeria upgrade`, mounts of version 1.1 may
  // use the store, and those charge no blocks.
  format::QuotaTag tag_for(QuotaId id) const { return {id, charges_blocks()}; }
  // The most that an account can grant. It stands in for a limit of format::no_limit.
  Amount grantable() const;

  // The usage includes the balances of other slots. It leaves no lock here that was not here.
  Task<Result<Quota>> read(QuotaId id);
  // Whether the id belongs to a tree. Files can keep an id beyond the end of its quota.
  Task<Result<bool>> has_tree(QuotaId id);
  // These two pin exclusively. The second returns a blank account for a new tree.
  Task<Result<PinnedAccount>> pin(QuotaId id) { return load_existing(id, Mode::exclusive); }
  Task<Result<PinnedAccount>> pin_vacant();
  // Commits the transaction with the account. Given `spare`, the account grants or takes back so
  // much that this mount has that.
  Status save(Transaction& transaction, PinnedAccount& account, std::optional<Amount> spare = {});
  // Commits the transaction so that `root` is an ordinary directory, and its account has no limits.
  Status end_quota(Transaction& transaction, PinnedAccount& account, const BlockRef& root);

  // Returns what is spare beyond `keep`. After an error it stays in the ledger.
  Task<void> give_back(Ledger& ledger, QuotaId id, Amount keep = {});
  Task<void> give_back_all(Ledger& ledger);
  // Loads a ledger, and returns what its former owner has left. Requires: its slot is pinned.
  Task<Status> adopt(Ledger& ledger);
  // These bracket the taking of a slot's lock and the adoption of its ledger. So whoever is between
  // them knows that a slot which is locked has an owner, and no balance is on its way back.
  Task<Result<Pin>> begin_adoption();
  void end_adoption(Pin held);

  // Writes changed accounts in place, and releases idle locks. To be called twice a second.
  void tend();

 private:
  bool charges_blocks() const {
    return (superblock_.features & format::feature_charged_blocks) != 0;
  }
  Task<void> release(QuotaId id);
  Task<Result<PinnedAccount>> load(QuotaId id, Mode mode);
  Task<Result<PinnedAccount>> load_existing(QuotaId id, Mode mode);
  Task<void> publish(std::vector<format::BlockId> blocks);

  std::map<QuotaId, TimePoint> used_at_;  // of the accounts whose locks may be held
  std::set<format::BlockId> damaged_;     // blocks of ledgers
  bool is_publishing_ = false;
};

}  // namespace plumeria::fs
