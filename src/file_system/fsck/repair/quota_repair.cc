#include "file_system/fsck/repair/quota_repair.h"

#include <absl/strings/str_cat.h>

#include "file_system/fsck/scan/quota_scan.h"

namespace plumeria::fsck {
namespace {

using format::BlockId;
using format::QuotaId;

// Makes the inode an ordinary member of its tree, or of none if its id is impossible.
Task<Status> clear_quota_flags(RepairParts& parts, std::uint64_t number) {
  CO_TRY(Bytes block, co_await parts.read(format::inode_block(number)));
  const format::InodeView inode(block);
  format::InodeEditor editor(block);
  if (raw(inode.quota_id()) >= format::quota_id_limit) editor.quota_id(QuotaId::none);
  if (!inode.is_directory()) editor.is_unfinished(false);
  editor.is_quota_root(false);
  co_return co_await parts.writer.change(format::inode_block(number), std::move(block));
}

// An account that names none of the tree's roots gets no limits. They may be those of a former
// tree, and without a root nobody could lift them.
format::Account derive_account(const QuotaScan::Tree& tree) {
  format::Account account = tree.account.value_or(format::Account());
  if (!tree.roots.contains(account.root)) {
    account = {.root = tree.roots.empty() ? 0 : *tree.roots.begin()};
  }
  account.granted = tree.charges;
  return account;
}

Task<Status> repair_account(RepairParts& parts, QuotaId quota, const QuotaScan::Tree& tree) {
  const BlockId id = format::account_block(quota);
  const format::Account before = tree.account.value_or(format::Account());
  const format::Account after = derive_account(tree);
  for (const std::uint64_t root : tree.roots) {
    if (root == before.root) continue;
    parts.reporter.lost(
        absl::StrCat("the limits of directory ", root, "; run `plumeria quota set` again"));
    if (root != after.root) CO_TRY_STATUS(co_await clear_quota_flags(parts, root));
  }
  if (tree.roots.empty() && before.limit != after.limit && !after.is_vacant()) {
    parts.reporter.lost(absl::StrCat("the quota of ", before.path, ", whose directory is gone"));
  }
  if (!tree.account && after.is_vacant()) {  // Its number may be one that no account can have.
    const disk::Address to{disk::Segment{id.segment}, id.offset()};
    co_return co_await parts.writer.write_data(to, Bytes(format::block_size));
  }
  if (before.granted == after.granted && before.root == after.root) co_return Status();
  CO_TRY(Bytes block, co_await parts.read(id));
  if (!tree.account) format::set_version(block, unverified_version(block) + 1);
  format::set_account(block, quota, after);
  if (!tree.account) co_return co_await parts.writer.replace(id, std::move(block));
  co_return co_await parts.writer.change(id, std::move(block));
}

}  // namespace

Task<Status> repair_quotas(RepairParts& parts) {
  QuotaScan scan;
  const auto see = [&scan](BlockId id, ByteView block) { scan.see(id, block); };
  CO_TRY_STATUS(co_await parts.reader.each_block(format::inode_segment, see));
  CO_TRY_STATUS(co_await parts.reader.each_quota_block(see));
  const std::vector<std::string> problems = scan.problems();
  if (problems.empty()) co_return Status();
  for (const std::string& problem : problems) parts.reporter.repaired(problem + ": counted anew");

  const std::uint64_t base = format::ledger_segment_base;
  CO_TRY(const auto ledgers, co_await parts.reader.segments(base, base + format::slot_limit));
  for (const std::uint64_t ledger : ledgers) CO_TRY_STATUS(co_await parts.writer.discard(ledger));
  CO_TRY_STATUS(co_await parts.writer.sync());
  for (const std::uint64_t inode : scan.impossible_inodes()) {
    CO_TRY_STATUS(co_await clear_quota_flags(parts, inode));
  }
  for (const auto& tree : scan.trees()) {
    CO_TRY_STATUS(co_await repair_account(parts, tree.first, tree.second));
  }
  co_return co_await parts.writer.sync();
}

}  // namespace plumeria::fsck
