#include "fs/namespace/quota_trees.h"

#include <algorithm>
#include <set>

#include "fs/namespace/names.h"
#include "fs/quota/stored_accounts.h"

namespace plumeria::fs {

// The inode's block as it was a moment ago. An impossible number yields a free inode.
Task<Result<Bytes>> QuotaTrees::copy_of(InodeNumber inode) {
  if (!is_inode_number(inode)) co_return Bytes(format::block_size);
  CO_TRY(const Pin pin, co_await clerk_.acquire(inode_lock(inode), Mode::shared));
  CO_TRY(const BlockRef block, co_await inodes_.read(inode));
  co_return to_bytes(block.bytes());
}

// ---- Changes ----

Task<Result<Quota>> QuotaTrees::set(InodeNumber directory, QuotaLimits limits) {
  CO_TRY_STATUS(clerk_.check_mode(Mode::exclusive));
  CO_TRY(const Bytes seen, co_await copy_of(directory));
  CO_TRY_STATUS(check_parent(seen));
  if (!accounts_.are_enabled()) {
    co_return fail_because(Errc::version, "the store has no quotas before `plumeria upgrade`");
  }
  CO_TRY(const QuotaId id, co_await make_root(directory));
  Names names;
  Quota begun{id, directory};
  CO_TRY_STATUS(co_await update_path(begun, names));
  CO_TRY_STATUS(co_await walk_.finish(directory));
  CO_TRY_STATUS(co_await shares_.set_limits(id, directory, limits));
  CO_TRY_STATUS(co_await log_.sync_all());
  CO_TRY_STATUS(co_await cache_.write_back(account_lock(id)));  // so that list() finds it
  CO_TRY(const std::optional<Quota> quota, co_await find(directory));
  if (!quota) co_return fail(Errc::no_entry);
  co_return *quota;
}

Task<Result<QuotaId>> QuotaTrees::make_root(InodeNumber directory) {
  CO_TRY(const QuotaWalk::Step step, co_await walk_.begin_step(directory, directory));
  CO_TRY_STATUS(check_parent(step.child.bytes()));
  const InodeView view(step.child.bytes());
  if (view.is_quota_root()) co_return view.quota_id();
  CO_TRY(const Pin share, co_await shares_.pin_to_remove(view.quota_id()));
  CO_TRY(PinnedAccount account, co_await accounts_.pin_vacant());
  account.root = raw(directory);
  Transaction transaction(cache_);
  assign_quota(transaction.edit(step.child), account.id);
  InodeEditor(transaction.edit(step.child)).is_quota_root(true);
  CO_TRY_STATUS(accounts_.save(transaction, account, format::charge_of(view)));
  co_return account.id;
}

Task<Status> QuotaTrees::remove(InodeNumber directory) {
  CO_TRY_STATUS(clerk_.check_mode(Mode::exclusive));
  CO_TRY(const QuotaId outer, co_await end_root(directory));
  CO_TRY_STATUS(co_await walk_.finish(directory));
  if (outer != QuotaId::none) {
    // The enclosing tree may be above its limit now, and then no share must be left.
    std::vector<QuotaId> ids(1, outer);
    CO_TRY_STATUS(co_await shares_.recall(std::move(ids)));
  }
  co_return co_await log_.sync_all();
}

// Gives a root the id of its parent, and returns that.
Task<Result<QuotaId>> QuotaTrees::end_root(InodeNumber directory) {
  for (QuotaClaim claim = shares_.claim();;) {
    CO_TRY_STATUS(co_await shares_.obtain(claim, Shares::Limit::ignored));
    CO_TRY(const Bytes copy, co_await copy_of(directory));
    CO_TRY_STATUS(check_parent(copy));
    const InodeView seen(copy);
    if (!seen.is_quota_root()) {
      if (seen.is_unfinished()) co_return seen.quota_id();  // An earlier call was interrupted.
      co_return fail_because(Errc::no_data, "it has no quota of its own");
    }
    const InodeNumber parent{seen.parent()};
    CO_TRY(const QuotaWalk::Step step, co_await walk_.begin_step(parent, directory));
    const InodeView view(step.child.bytes());
    if (!view.is_quota_root() || view.links() == 0 || view.parent() != raw(parent)) continue;
    const QuotaId outer =
        directory == root_inode ? QuotaId::none : InodeView(step.parent.bytes()).quota_id();
    if (!claim.cover(outer, format::charge_of(view))) continue;
    CO_TRY(PinnedAccount account, co_await accounts_.pin(view.quota_id()));
    Transaction transaction(cache_);
    assign_quota(transaction.edit(step.child), outer);
    CO_TRY_STATUS(accounts_.end_quota(transaction, account, step.child));
    claim.charged();
    co_return outer;
  }
}

// ---- Questions ----

// In a store without quotas, statfs(2) must not wait for a lock.
Task<Result<std::optional<Quota>>> QuotaTrees::estimate(InodeNumber inode) {
  QuotaId id{};
  if (const BlockRef cached = inodes_.cached(inode)) {
    id = InodeView(cached.bytes()).quota_id();
  } else if (accounts_.are_enabled()) {
    CO_TRY(const Bytes copy, co_await copy_of(inode));
    id = InodeView(copy).quota_id();
  }
  if (id == QuotaId::none) co_return std::nullopt;
  CO_TRY(const Quota quota, co_await accounts_.read(id));
  if (raw(quota.root) == 0) co_return std::nullopt;
  co_return quota;
}

Task<Result<std::optional<Quota>>> QuotaTrees::find(InodeNumber inode) {
  CO_TRY(const Bytes copy, co_await copy_of(inode));
  std::vector<QuotaId> ids(1, InodeView(copy).quota_id());
  if (ids.front() == QuotaId::none) co_return std::nullopt;
  CO_TRY(const std::vector<Quota> quotas, co_await describe(std::move(ids)));
  if (quotas.empty()) co_return std::nullopt;
  co_return quotas.front();
}

Task<Result<std::vector<Quota>>> QuotaTrees::list() {
  CO_TRY(const StoredAccounts stored, co_await read_stored_accounts(disk_));
  std::vector<QuotaId> ids;
  for (const auto& [id, account] : stored) ids.push_back(id);
  co_return co_await describe(std::move(ids));
}

// Leaves out the accounts that have no root any more.
Task<Result<std::vector<Quota>>> QuotaTrees::describe(std::vector<QuotaId> ids) {
  CO_TRY(std::vector<Quota> all, co_await shares_.recall(std::move(ids)));
  std::vector<Quota> quotas;
  Names names;
  for (Quota& quota : all) {
    CO_TRY(const Bytes copy, co_await copy_of(quota.root));
    const InodeView root(copy);
    if (!root.is_quota_root() || root.quota_id() != quota.id || root.links() == 0) continue;
    quota.is_unfinished = root.is_unfinished();
    CO_TRY_STATUS(co_await update_path(quota, names));
    quotas.push_back(std::move(quota));
  }
  std::ranges::sort(quotas, {}, &Quota::path);
  co_return quotas;
}

// Finds the path of the root, and stores it. If a rename interferes, the former path stays.
Task<Status> QuotaTrees::update_path(Quota& quota, Names& names) {
  std::string path = quota.root == root_inode ? "/" : "";
  std::set<InodeNumber> visited;
  for (InodeNumber at = quota.root; at != root_inode;) {
    CO_TRY(const Bytes copy, co_await copy_of(at));
    const InodeNumber parent{InodeView(copy).parent()};
    if (!is_inode_number(parent) || !visited.insert(at).second) co_return Status();
    const std::pair key(parent, std::exchange(at, parent));
    if (!names.contains(key)) CO_TRY_STATUS(co_await read_names(parent, names));
    if (!names.contains(key)) co_return Status();
    path = absl::StrCat("/", names[key], path);
  }
  if (std::exchange(quota.path, path) == path || lease_.is_read_only()) co_return Status();
  CO_TRY(PinnedAccount account, co_await accounts_.pin(quota.id));
  if (account.root != raw(quota.root)) co_return Status();
  account.path = path;
  Transaction transaction(cache_);
  co_return accounts_.save(transaction, account);
}

Task<Status> QuotaTrees::read_names(InodeNumber parent, Names& names) {
  constexpr std::size_t names_per_pin = 4096;
  for (std::uint64_t cookie = 0;;) {
    CO_TRY(const Pin pin, co_await clerk_.acquire(inode_lock(parent), Mode::shared));
    CO_TRY(const BlockRef block, co_await inodes_.read(parent));
    if (!check_parent(block.bytes())) co_return Status();
    CO_TRY(const auto some, co_await directories_.list_names(block, cookie, names_per_pin));
    for (const ListedName& one : some) {
      if (one.found.type == entry_type(S_IFDIR)) names[{parent, one.found.inode}] = one.name;
    }
    if (some.size() < names_per_pin) co_return Status();
    cookie = some.back().found.cookie;
  }
}

}  // namespace plumeria::fs
