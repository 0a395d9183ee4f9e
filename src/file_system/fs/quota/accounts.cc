#include "file_system/fs/quota/accounts.h"

#include "file_system/fs/quota/stored_accounts.h"
#include "runtime/base/testing/fault.h"

namespace plumeria::fs {
namespace {

// An account's lock is released when it has not been used for this long. If a mount dies with that
// lock, no other mount can take a share of the tree until the dead one has been recovered.
constexpr Duration account_idle_max = 1s;

// Makes the ledger's spare balance equal to `spare`, and changes what the account has granted by
// the same amount. The caller still has to put the account into the transaction.
void transfer_spare(Transaction& transaction, PinnedAccount& account, Ledger& ledger,
                    Amount spare) {
  account.granted = account.granted.beyond(ledger.spare(account.id)) + spare;
  ledger.set_spare(transaction, account.id, spare);
}

}  // namespace

Accounts::Accounts(AccountsUses uses) : AccountsUses(uses) {
  cache_.on_inode_edit([this](Transaction& transaction, ByteView before, ByteView after) {
    ledger_.follow(transaction, InodeView(before), InodeView(after));
  });
}

Task<Result<PinnedAccount>> Accounts::load(QuotaId id, Mode mode) {
  CO_TRY(Pin held, co_await clerk_.acquire(account_lock(id), mode));
  used_at_[id] = world_.clock.now();
  CO_TRY(BlockRef block, co_await cache_.get(format::account_block(id), account_lock(id)));
  PinnedAccount account{format::account_of(block.bytes()), id, std::move(held), std::move(block)};
  if (mode == Mode::exclusive) {
    CO_TRY(account.reservation, co_await log_.reserve(operation_log_bytes, /*for_revoke=*/true));
  }
  co_return std::move(account);
}

Task<Result<PinnedAccount>> Accounts::load_existing(QuotaId id, Mode mode) {
  Result<PinnedAccount> account = co_await load(id, mode);
  if (!account || !account->block->never_written()) co_return std::move(account);
  co_return fail(Errc::corrupt, to_string(format::account_block(id)) + " (missing)");
}

// A balance is stored in 96 bits. Only billions of files of the largest size could reach this.
Amount Accounts::grantable() { return {format::WideBytes{1} << 95, format::no_limit}; }

Task<bool> Accounts::exist() {
  if (are_known_to_exist_) co_return true;
  const auto first = co_await disk_.next_extent(disk::Segment{format::account_segment}, 0);
  if (first && first->has_value()) are_known_to_exist_ = true;
  co_return are_known_to_exist_ || !first;
}

Task<bool> Accounts::try_lock(QuotaId id, Mode mode) {
  const std::vector<LockName> names(1, account_lock(id));
  const std::size_t granted = co_await clerk_.prefetch(names, mode, clerk::Take::if_free);
  co_return granted > 0;
}

Task<Result<Quota>> Accounts::read(QuotaId id, bool spares_silent) {
  const bool was_held = clerk_.held(account_lock(id)) != Mode::none;
  bool is_locked = true;
  if (spares_silent && !was_held) is_locked = co_await try_lock(id, Mode::shared);
  PinnedAccount account;
  if (is_locked) {
    CO_TRY(account, co_await load_existing(id, Mode::shared));
  } else {
    CO_TRY(const StoredAccounts stored, co_await read_stored_accounts(disk_));
    if (stored.contains(id)) static_cast<format::Account&>(account) = stored.at(id);
  }
  const Amount used = account.granted.beyond(ledger_.spare(id));
  const bool is_removed = account.root == 0;
  Quota quota{id,
              InodeNumber{is_removed ? account.walked : account.root},
              account.limit,
              used,
              account.path,
              account.walked != 0,
              is_removed};
  account.pin = Pin();
  if (!was_held || lease_.is_read_only()) co_await release(id);
  co_return quota;
}

// Releases the account's lock, and gives the release time to be sent before the caller goes on. A
// mount that has only looked at a quota should not keep its lock: if that mount died, all writers
// in the tree would have to wait for its lease to end.
Task<void> Accounts::release(QuotaId id) {
  // A reader has nothing to write back, so the release needs only a few turns of the executor.
  constexpr int turns_max = 16;
  clerk_.give_back(account_lock(id));
  for (int turns = 0; turns < turns_max && clerk_.revoking(account_lock(id)); ++turns) {
    co_await yield_to(world_.executor);
  }
  co_await yield_to(world_.executor);
}

Task<Result<bool>> Accounts::has_tree(QuotaId id) {
  if (id == QuotaId::none) co_return false;
  const Result<Quota> quota = co_await read(id);
  if (!quota && quota.error().code != Errc::corrupt) co_return fail(quota.error());
  co_return !quota || !quota->is_removed;
}

Task<Result<PinnedAccount>> Accounts::pin_vacant() {
  CO_TRY(const StoredAccounts in_use, co_await read_stored_accounts(disk_));
  for (QuotaId id{1}; raw(id) < format::quota_id_limit; id = QuotaId{raw(id) + 1}) {
    // The list from the disk may be out of date, so an id that it lacks is checked under its lock.
    if (in_use.contains(id)) continue;
    Result<PinnedAccount> account = co_await load(id, Mode::exclusive);
    if (account ? !account->is_vacant() : account.error().code == Errc::corrupt) continue;
    if (account) static_cast<format::Account&>(*account) = format::Account();
    co_return std::move(account);
  }
  co_return fail_because(Errc::no_space, "the store cannot have more quotas");
}

Status Accounts::save(Transaction& transaction, PinnedAccount& account,
                      std::optional<Amount> spare) {
  if (spare) transfer_spare(transaction, account, ledger_, *spare);
  format::set_account(transaction.edit(account.block), account.id, account);
  TRY_STATUS(transaction.commit(account.reservation));
  return {};
}

Status Accounts::end_quota(Transaction& transaction, PinnedAccount& account, const BlockRef& root) {
  account.root = 0;
  account.limit = format::unlimited;
  InodeEditor(transaction.edit(root)).is_quota_root(false);
  return save(transaction, account);
}

// If the account is damaged, the balance stays in the ledger. `fsck --repair` counts the tree anew.
Task<void> Accounts::give_back(Ledger& ledger, QuotaId id, Amount keep) {
  if (ledger.spare(id).fits_in(keep) || lease_.is_stopping()) co_return;
  Result<PinnedAccount> account = co_await pin(id);
  // The mount may have begun to stop during the wait, and its log may then be closed.
  if (!account || lease_.is_stopping()) co_return;
  Transaction transaction(cache_);
  transfer_spare(transaction, *account, ledger, ledger.spare(id).at_most(keep));
  if (planted(Fault::quota_balance_in_own_record)) {
    (void)transaction.commit(account->reservation);
    (void)co_await log_.sync_all();
    Transaction second(cache_);
    co_return (void) save(second, *account);
  }
  (void)save(transaction, *account);
}

Task<void> Accounts::give_back_all(Ledger& ledger) {
  const std::vector<QuotaId> ids = ledger.ids();
  for (const QuotaId id : ids) co_await give_back(ledger, id);
}

Task<Status> Accounts::adopt(Ledger& ledger) {
  CO_TRY_STATUS(co_await ledger.load(damaged_));
  co_await give_back_all(ledger);
  co_return Status();
}

Task<Result<Pin>> Accounts::begin_adoption() {
  const bool is_needed = co_await exist();
  if (!is_needed) co_return Pin();
  co_return co_await clerk_.acquire(ledgers_lock, Mode::exclusive);
}

void Accounts::end_adoption(Pin held) {
  if (!held) return;
  held.drop();
  clerk_.give_back(ledgers_lock);
}

void Accounts::tend() {
  std::erase_if(used_at_, [this](const auto& one) {
    return clerk_.held(account_lock(one.first)) == Mode::none;
  });
  std::vector<format::BlockId> changed;
  for (const auto& [id, used_at] : used_at_) {
    if (cache_.is_dirty(account_lock(id))) changed.push_back(format::account_block(id));
    if (world_.clock.now() - used_at >= account_idle_max) clerk_.give_back(account_lock(id));
  }
  if (!changed.empty() && !is_publishing_) tasks_.spawn(publish(std::move(changed)));
}

Task<void> Accounts::publish(std::vector<format::BlockId> blocks) {
  is_publishing_ = true;
  // An error can be ignored here, because the next checkpoint meets it again and reports it.
  (void)co_await cache_.write_once(blocks);
  is_publishing_ = false;
}

}  // namespace plumeria::fs
