// Checks the invariant of format/quota.h: each account has granted exactly what its inodes are
// charged and the ledgers hold. Each root of a tree must also be the one that its account names.
//
// It does not compare an inode's quota id with that of its directory. Old hard links, a walk that
// was interrupted and lost+found all make them differ.
//
// Memory   About 200 bytes for each tree.
// Threads  Any. It does no I/O.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "schema/format/quota.h"

namespace plumeria::fsck {

// Whether no mount would have written the inode's quota id and flags.
bool has_impossible_quota(const format::InodeView& inode);

class QuotaScan {
 public:
  struct Tree {
    std::optional<format::Account> account;  // if its block is intact
    bool is_account_damaged = false;
    format::Amount charges, balances;
    std::set<std::uint64_t> roots;  // the inodes that say so
  };

  // Takes each block of inodes, accounts and ledgers that is not all zeros, in ascending order.
  // A damaged inode is left out, because InodeScan reports it.
  void see(format::BlockId id, ByteView block);

  std::vector<std::string> problems() const;
  const std::map<format::QuotaId, Tree>& trees() const { return trees_; }
  const std::vector<std::uint64_t>& impossible_inodes() const { return impossible_inodes_; }

 private:
  Status see_inode(format::BlockId id, ByteView block);
  Status see_account(format::BlockId id, ByteView block);
  Status see_ledger(format::BlockId id, ByteView block);

  std::map<format::QuotaId, Tree> trees_;
  std::vector<std::uint64_t> impossible_inodes_;
  std::vector<std::string> damage_;
  // For the ledger being read: the block expected next, and the accounts seen.
  format::BlockId next_of_ledger_;
  std::set<format::QuotaId> listed_;
};

}  // namespace plumeria::fsck
