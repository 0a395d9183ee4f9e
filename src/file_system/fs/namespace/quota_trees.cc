#include "file_system/fs/namespace/quota_trees.h"

#include <algorithm>
#include <set>

#include "file_system/fs/namespace/names.h"
#include "file_system/fs/quota/stored_accounts.h"

namespace plumeria::fs {

// Returns a copy of the inode's block. No pin is kept, so the inode may change at once. A number
// that no inode can have, such as 0, yields a free inode.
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
  if (!limits.detaches && !InodeView(seen).is_quota_root()) {
    CO_TRY(const QuotaId outer, co_await tree_around(directory));
    CO_TRY_STATUS(co_await check_may_detach(outer));
  }
  // The limits are set before the walk. If the walk is interrupted, they then hold at least for the
  // inodes that it has reached.
  CO_TRY(const QuotaId id, co_await make_root(directory, limits));
  CO_TRY_STATUS(co_await shares_.set_limits(id, directory, limits));
  Names names;
  Quota begun{id, directory, with_limits(format::unlimited, limits)};
  CO_TRY_STATUS(co_await update_path(begun, names));
  CO_TRY_STATUS(co_await finish_walk(directory, id));
  // The walk has ignored the limits, so the tree may be above them now, and other mounts must not
  // go on using their shares. find() recalls those.
  CO_TRY(const std::optional<Quota> quota, co_await find(directory));
  // If the quota is gone, another command has removed it meanwhile. This call then succeeds as if
  // it had ended just before that removal.
  const bool is_there = quota && quota->root == directory && !quota->is_removed;
  co_return is_there ? *quota : begun;
}

// Walks the tree below `directory`, which has just become a root or ceased to be one, and makes the
// result durable. The account `id`, if there is one, shows monitors that the walk is unfinished. So
// it is written in place before the walk, and again after its mark has been cleared.
Task<Status> QuotaTrees::finish_walk(InodeNumber directory, QuotaId id) {
  if (id != QuotaId::none) CO_TRY_STATUS(co_await cache_.write_back(account_lock(id)));
  CO_TRY_STATUS(co_await walk_.finish(directory));
  if (id != QuotaId::none) {
    CO_TRY(const QuotaWalk::Step step, co_await walk_.begin_step(directory, directory));
    CO_TRY(PinnedAccount account, co_await accounts_.pin(id));
    if (account.walked == raw(directory) && !InodeView(step.child.bytes()).is_unfinished()) {
      account.walked = 0;
      Transaction transaction(cache_);
      CO_TRY_STATUS(accounts_.save(transaction, account));
    }
  }
  CO_TRY_STATUS(co_await log_.sync_all());
  // list() and the monitors read the accounts from the disk.
  if (id != QuotaId::none) CO_TRY_STATUS(co_await cache_.write_back(account_lock(id)));
  co_return Status();
}

// Returns the id of the nearest root above the directory, or none. It follows the parents, because
// the directory's own id is out of date if a walk has yet to reach it.
Task<Result<QuotaId>> QuotaTrees::tree_around(InodeNumber directory) {
  for (std::size_t depth = 0; depth < directory_depth_max; ++depth) {
    CO_TRY(const Bytes copy, co_await copy_of(directory));
    const InodeView view(copy);
    if (depth > 0 && view.is_quota_root()) co_return view.quota_id();
    if (directory == root_inode || !view.is_directory()) break;
    directory = InodeNumber{view.parent()};
  }
  co_return QuotaId::none;
}

// Quotas do not nest, so a new quota takes its directory out of the tree `outer`. Fails if that
// would let the directory escape a limit.
Task<Status> QuotaTrees::check_may_detach(QuotaId outer) {
  if (outer == QuotaId::none) co_return Status();
  CO_TRY(const Quota quota, co_await accounts_.read(outer));
  if (quota.is_removed || quota.limit == format::unlimited) co_return Status();
  co_return fail_because(
      Errc::not_permitted,
      absl::StrCat("a quota of its own would take it out of the limit of ", quota.path,
                   "; lift that limit, or use `plumeria quota set --detach`"));
}

// Makes the directory the root of a new tree, unless it is a root already. Returns the tree's id.
Task<Result<QuotaId>> QuotaTrees::make_root(InodeNumber directory, QuotaLimits limits) {
  CO_TRY(const QuotaWalk::Step step, co_await walk_.begin_step(directory, directory));
  CO_TRY_STATUS(check_parent(step.child.bytes()));
  const InodeView view(step.child.bytes());
  if (view.is_quota_root()) co_return view.quota_id();
  if (!limits.detaches) CO_TRY_STATUS(co_await check_may_detach(view.quota_id()));
  CO_TRY(const Pin share, co_await shares_.pin_to_remove(view.quota_id()));
  CO_TRY(PinnedAccount account, co_await accounts_.pin_vacant());
  account.root = account.walked = raw(directory);
  account.limit = with_limits(format::unlimited, limits);
  Transaction transaction(cache_);
  assign_quota(transaction.edit(step.child), {account.id, /*charges_blocks=*/true});
  InodeEditor(transaction.edit(step.child)).is_quota_root(true);
  // The account grants exactly the directory's own charge, which the same record uses up.
  CO_TRY_STATUS(accounts_.save(transaction, account, format::charge_of(view)));
  co_return account.id;
}

Task<Status> QuotaTrees::remove(InodeNumber directory) {
  CO_TRY_STATUS(clerk_.check_mode(Mode::exclusive));
  QuotaId ended{};
  CO_TRY(const QuotaId outer, co_await end_root(directory, ended));
  CO_TRY_STATUS(co_await finish_walk(directory, ended));
  if (outer != QuotaId::none) {
    // The enclosing tree may be above its limit now. The recall keeps other mounts from going on
    // with the shares that they have.
    std::vector<QuotaId> ids(1, outer);
    CO_TRY_STATUS(co_await shares_.recall(std::move(ids)));
  }
  co_return co_await log_.sync_all();
}

// Makes a root an ordinary directory with the tag of its parent, and returns the parent's id. Sets
// `ended` to the id of the quota that has ended.
Task<Result<QuotaId>> QuotaTrees::end_root(InodeNumber directory, QuotaId& ended) {
  for (QuotaDemand demand = shares_.demand();;) {
    CO_TRY_STATUS(co_await shares_.obtain(demand, Shares::Limit::ignored));
    CO_TRY(const Bytes copy, co_await copy_of(directory));
    CO_TRY_STATUS(check_parent(copy));
    const InodeView seen(copy);
    if (!seen.is_quota_root()) {
      // An earlier call may have been interrupted.
      CO_TRY(const StoredAccounts stored, co_await read_stored_accounts(disk_));
      // An earlier call may have ended the quota, and have been interrupted during its walk. Then
      // an account still names the directory, or the directory is unfinished.
      for (const auto& [id, account] : stored) {
        if (account.walked == raw(directory)) ended = id;
      }
      if (seen.is_unfinished() || ended != QuotaId::none) co_return seen.quota_id();
      co_return fail_because(Errc::no_data, "it has no quota of its own");
    }
    const InodeNumber parent{seen.parent()};
    CO_TRY(const QuotaWalk::Step step, co_await walk_.begin_step(parent, directory));
    const InodeView view(step.child.bytes());
    if (!view.is_quota_root() || view.links() == 0 || view.parent() != raw(parent)) continue;
    const format::QuotaTag outer =
        directory == root_inode ? format::QuotaTag() : InodeView(step.parent.bytes()).quota_tag();
    if (!demand.cover(outer.id, format::charge_of(view, outer))) continue;
    ended = view.quota_id();
    CO_TRY(PinnedAccount account, co_await accounts_.pin(ended));
    account.walked = raw(directory);
    Transaction transaction(cache_);
    assign_quota(transaction.edit(step.child), outer);
    CO_TRY_STATUS(accounts_.end_quota(transaction, account, step.child));
    demand.charged();
    co_return outer.id;
  }
}

// ---- Questions ----

// In a store without quotas, statfs(2) must not wait for a lock. So an inode that is not cached is
// read only if the store has had a quota.
Task<Result<std::optional<Quota>>> QuotaTrees::estimate(InodeNumber inode) {
  QuotaId id{};
  if (const BlockRef cached = inodes_.cached(inode)) {
    id = InodeView(cached.bytes()).quota_id();
  } else {
    const bool has_quotas = co_await accounts_.exist();
    if (!has_quotas) co_return std::nullopt;
    CO_TRY(const Bytes copy, co_await copy_of(inode));
    id = InodeView(copy).quota_id();
  }
  if (id == QuotaId::none) co_return std::nullopt;
  CO_TRY(const Quota quota, co_await accounts_.read(id, /*spares_silent=*/true));
  if (quota.is_removed) co_return std::nullopt;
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

// Returns the quotas of these ids with their exact usage and present path, sorted by path. It
// leaves out a quota whose root has been deleted. A quota that has been removed is shown only while
// the walk of its removal is unfinished.
Task<Result<std::vector<Quota>>> QuotaTrees::describe(std::vector<QuotaId> ids) {
  CO_TRY(std::vector<Quota> all, co_await shares_.recall(std::move(ids)));
  std::vector<Quota> quotas;
  Names names;
  for (Quota& quota : all) {
    CO_TRY(const Bytes copy, co_await copy_of(quota.root));
    const InodeView root(copy);
    const bool is_its_root = root.is_quota_root() && root.quota_id() == quota.id;
    const bool is_being_removed = quota.is_removed && !root.is_quota_root() && root.is_unfinished();
    if ((!is_its_root && !is_being_removed) || root.links() == 0) continue;
    quota.is_unfinished = root.is_unfinished();
    CO_TRY_STATUS(co_await update_path(quota, names));
    quotas.push_back(std::move(quota));
  }
  std::ranges::sort(quotas, {}, &Quota::path);
  co_return quotas;
}

// Finds the present path of the quota's root by following its parents, and puts it into `quota` and
// into the account. If a concurrent rename breaks the chain, both keep the former path.
Task<Status> QuotaTrees::update_path(Quota& quota, Names& names) {
  std::string path = quota.root == root_inode ? "/" : "";
  std::set<InodeNumber> visited;
  for (InodeNumber at = quota.root; at != root_inode;) {
    CO_TRY(const Bytes copy, co_await copy_of(at));
    const InodeNumber parent{InodeView(copy).parent()};
    if (!is_inode_number(parent) || !visited.insert(at).second ||
        visited.size() > directory_depth_max) {
      co_return Status();
    }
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

// Adds the names of all subdirectories of `parent` to `names`. The pin is dropped between batches,
// so that a large directory does not hold up its writers.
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
