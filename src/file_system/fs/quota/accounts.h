// Reads and changes the accounts of quotas (docs/design/quotas.md).
//
// Each tree with a quota has one *account*, a block that holds its limit and the total that it has
// *granted* to mounts. A mount keeps what it has been granted and has not used as a *balance* in
// its *ledger* (fs/quota/ledger.h). This class logs the records that move an amount between an
// account and a ledger. fs/space/shares.h decides when to do that, and how much to move.
//
// Invariant  One record changes both the account and the ledger, so a crash loses no amount.
// Locks      An account's lock is the last in the order of locks, and its holder takes log space
//            from the reserve for revokes. The holder thus waits for no other lock, and any
//            operation or any release of a lock may wait for an account without a deadlock.
// Ownership  Borrows all of AccountsUses.
// Threads    The executor's.
// Errors     Errc::corrupt names an account that is damaged or missing. Errors of the clerk, the
//            log and the disk are passed on.
#pragma once

#include <map>
#include <set>

#include "file_system/fs/quota/ledger.h"

namespace plumeria::fs {

// A copy of an account, with a pin of its lock. Changes of the copy take effect only when
// Accounts::save() logs them.
struct PinnedAccount : format::Account {
  QuotaId id{};
  Pin pin;
  BlockRef block;
  wal::Reservation reservation;  // log space for one record, if the pin is exclusive
};

struct AccountsUses {
  World world_;
  disk::VirtualDisk& disk_;
  wal::Log& log_;
  cache::BlockCache& cache_;
  clerk::Clerk& clerk_;
  Lease& lease_;
  TaskScope& tasks_;
  Ledger& ledger_;  // of this mount's slot
};

class Accounts : private AccountsUses {
 public:
  // Installs a hook in the cache. Until the destructor, every transaction that changes the charge
  // of an inode also changes this mount's ledger, by Ledger::follow().
  explicit Accounts(AccountsUses uses);
  ~Accounts() { cache_.on_inode_edit({}); }
  Accounts(const Accounts&) = delete;
  Accounts& operator=(const Accounts&) = delete;

  // Whether the store has ever had a quota. It takes no lock, but asks the disk until the answer is
  // yes: the first account is written in place before its tree is walked. An error counts as yes.
  Task<bool> exist();
  bool are_known_to_exist() const { return are_known_to_exist_; }  // from an earlier exist()

  // The most that an account can grant before its sums could overflow. This is the real bound of a
  // tree that has no limit, and of a walk, which ignores limits.
  static Amount grantable();

  // Returns the quota as its account has it, without recalling anything. The usage is what the
  // account has granted minus this mount's spare balance, so the balances of other mounts count as
  // used. If this mount did not hold the account's lock before, it releases the lock again.
  // With `spares_silent`, it reads the disk's older copy rather than end a silent lease.
  Task<Result<Quota>> read(QuotaId id, bool spares_silent = false);
  // Gets the account's lock, unless a silent lease is in the way. Returns whether it has it.
  Task<bool> try_lock(QuotaId id, Mode mode);
  // Whether `id` belongs to a quota that has not been removed. An inode can keep the id of a
  // removed quota, for example until a walk reaches it. A damaged account counts as not removed.
  Task<Result<bool>> has_tree(QuotaId id);
  // Pins an existing account exclusively.
  Task<Result<PinnedAccount>> pin(QuotaId id) { return load_existing(id, Mode::exclusive); }
  // Finds an unused id for a new tree, and pins its account exclusively. The account is blank and
  // has no limits. Errc::no_space: all ids are in use.
  Task<Result<PinnedAccount>> pin_vacant();
  // Adds the account to the transaction, and commits it. If `spare` is given, the same record moves
  // an amount between the account and this mount's ledger, in either direction, so that exactly
  // `spare` is spare. The limit is not checked. Requires: the account is pinned exclusively.
  Status save(Transaction& transaction, PinnedAccount& account, std::optional<Amount> spare = {});
  // Ends a quota, and commits the transaction: `root` becomes an ordinary directory, and the
  // account loses its root and its limits. The account stays in use until no inode or ledger has
  // its id.
  Status end_quota(Transaction& transaction, PinnedAccount& account, const BlockRef& root);

  // Returns the ledger's spare balance for one tree to the account, except for `keep`. It does
  // nothing while the mount stops. After an error, the balance simply stays in the ledger.
  Task<void> give_back(Ledger& ledger, QuotaId id, Amount keep = {});
  // Calls give_back() for every tree in the ledger, and keeps nothing.
  Task<void> give_back_all(Ledger& ledger);
  // Loads the ledger of a slot whose former owner has ended or died, and returns its balances to
  // their accounts. Requires: the slot's lock is pinned.
  Task<Status> adopt(Ledger& ledger);
  // A mount calls these two before it takes the lock of a slot, and after it has adopted that
  // slot's ledger. They take and release one store-wide lock, so adoptions run one at a time.
  // Without it:
  //
  //     mount A                               mount B, which finds a tree full
  //     locks the slot of a dead mount
  //                                           tries that slot's lock, and takes A for its owner
  //                                           counts the dead mount's balance as used: EDQUOT
  //     returns the balance to the account
  //
  // In a store without quotas the pin is empty.
  Task<Result<Pin>> begin_adoption();
  void end_adoption(Pin held);

  // Starts to write changed accounts in place, for those who read them without a lock
  // (fs/quota/stored_accounts.h). Also releases the locks of accounts that have not been used for a
  // second. To be called twice a second.
  void tend();

 private:
  Task<void> release(QuotaId id);
  Task<Result<PinnedAccount>> load(QuotaId id, Mode mode);
  Task<Result<PinnedAccount>> load_existing(QuotaId id, Mode mode);
  Task<void> publish(std::vector<format::BlockId> blocks);

  bool are_known_to_exist_ = false;
  std::map<QuotaId, TimePoint> used_at_;  // the last use of each account whose lock may be held
  std::set<format::BlockId> damaged_;     // blocks of ledgers whose damage has been logged
  bool is_publishing_ = false;
};

}  // namespace plumeria::fs
