#include "file_system/fsck/scan/quota_scan.h"

#include <absl/strings/str_cat.h>

#include <utility>

namespace plumeria::fsck {
namespace {

using format::BlockId;
using format::QuotaId;

std::string amount_text(format::Amount amount) {
  return absl::StrCat(amount.narrow_bytes(), " bytes and ", amount.inodes, " inodes");
}

}  // namespace

bool has_impossible_quota(const format::InodeView& inode) {
  if (raw(inode.quota_id()) >= format::quota_id_limit) return true;
  if (!inode.is_directory()) return inode.is_quota_root() || inode.is_unfinished();
  return inode.is_quota_root() && inode.quota_id() == QuotaId::none;
}

void QuotaScan::see(BlockId id, ByteView block) {
  const Status good = id.segment == format::inode_segment     ? see_inode(id, block)
                      : id.segment == format::account_segment ? see_account(id, block)
                                                              : see_ledger(id, block);
  if (!good) damage_.push_back(good.error().what);
}

Status QuotaScan::see_inode(BlockId id, ByteView block) {
  const format::InodeView inode(block);
  if (inode.quota_id() == QuotaId::none && !has_impossible_quota(inode)) return {};
  if (!format::verify(block, id) || !format::check_inode_strictly(block, id.number)) return {};
  if (inode.quota_id() != QuotaId::none && raw(inode.quota_id()) < format::quota_id_limit) {
    Tree& tree = trees_[inode.quota_id()];
    tree.charges = tree.charges + format::charge_of(inode);
    if (inode.is_directory() && inode.is_quota_root()) tree.roots.insert(id.number);
  }
  if (!has_impossible_quota(inode)) return {};
  impossible_inodes_.push_back(id.number);
  return fail(Errc::corrupt, to_string(id) + " (impossible quota id or flags)");
}

Status QuotaScan::see_account(BlockId id, ByteView block) {
  Status good = format::verify(block, id);
  if (good) good = format::check_account(block, id);
  Tree& tree = trees_[QuotaId{id.number}];
  if (good) tree.account = format::account_of(block);
  tree.is_account_damaged = !good;
  return good;
}

Status QuotaScan::see_ledger(BlockId id, ByteView block) {
  if (id.segment != next_of_ledger_.segment) {
    next_of_ledger_ = {id.segment, 0};
    listed_.clear();
  }
  const BlockId expected = std::exchange(next_of_ledger_, {id.segment, id.number + 1});
  if (id != expected) {
    return fail(Errc::corrupt, to_string(expected) + " is empty, but the ledger goes on");
  }
  TRY_STATUS(format::verify(block, id));
  TRY_STATUS(format::check_ledger(block, id));
  for (std::size_t index = 0; index < format::balances_per_block; ++index) {
    const format::Balance balance = format::balance_at(block, index);
    if (balance.id == QuotaId::none) continue;
    if (!listed_.insert(balance.id).second) {
      return fail(Errc::corrupt, to_string(id) + " repeats an entry of its ledger");
    }
    Tree& tree = trees_[balance.id];
    tree.balances = tree.balances + balance.amount;
  }
  return {};
}

std::vector<std::string> QuotaScan::problems() const {
  std::vector<std::string> all = damage_;
  for (const auto& [id, tree] : trees_) {
    if (tree.is_account_damaged) continue;
    const std::string name = to_string(format::account_block(id));
    const format::Account account = tree.account.value_or(format::Account());
    if (account.granted != tree.charges + tree.balances) {
      all.push_back(absl::StrCat(name, " has granted ", amount_text(account.granted),
                                 " of its quota, but files use ", amount_text(tree.charges),
                                 ", and ledgers hold ", amount_text(tree.balances)));
    }
    for (const std::uint64_t root : tree.roots) {
      if (root == account.root) continue;
      all.push_back(absl::StrCat("directory ", root, " has a quota, but ", name, " is not for it"));
    }
  }
  return all;
}

}  // namespace plumeria::fsck
