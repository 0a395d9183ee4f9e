// What quotas store (docs/reference/format.md, "Quotas").
//
// Each tree has an account, under the lock account:<id>:
//
//  32  u64 bytes, u64 inodes   the limit
//  48  u64 bytes, u64 inodes   what is granted
//  64  u64 root                inode number; 0: the quota was removed
//  72  u16 length, then the path of the root
//  4080  u64                   the upper half of the bytes that are granted
//  4088  u64 walked            the directory whose walk is unfinished; 0: none
//
// Each slot has a ledger, under the lock slot:<s>. From offset 40 on, its blocks hold balances of
// {u32 id, u32 bits 64 to 95 of the bytes, u64 bytes, u64 inodes}.
//
// Invariant  After every log record, what an account has granted is the sum of the charges of the
//            inodes with its id, and of its balances in all ledgers.
// Threads    Any; this header has only values and pure functions.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string>

#include "runtime/base/number.h"
#include "schema/format/inode.h"

namespace plumeria::format {

// Sparse files can make the sum of sizes exceed 64 bits.
__extension__ using WideBytes = unsigned __int128;

// All operations treat the two members separately. Sums and differences saturate.
struct Amount {
  WideBytes bytes = 0;
  std::uint64_t inodes = 0;

  // For showing. It saturates at 2^64 - 1.
  std::uint64_t narrow_bytes() const {
    return static_cast<std::uint64_t>(std::min<WideBytes>(bytes, UINT64_MAX));
  }
  bool empty() const { return bytes == 0 && inodes == 0; }
  bool fits_in(Amount other) const { return beyond(other).empty(); }
  Amount at_most(Amount other) const {
    return {std::min(bytes, other.bytes), std::min(inodes, other.inodes)};
  }
  Amount beyond(Amount other) const {
    return {bytes - at_most(other).bytes, inodes - at_most(other).inodes};
  }
  friend Amount operator+(Amount a, Amount b) {
    return {a.bytes + std::min(b.bytes, ~a.bytes), a.inodes + std::min(b.inodes, ~a.inodes)};
  }
  friend bool operator==(const Amount&, const Amount&) = default;
};

// As a limit, this value stands for none.
constexpr std::uint64_t no_limit = 1ull << 60;
constexpr Amount unlimited{no_limit, no_limit};
constexpr std::uint64_t quota_id_limit = 1ull << 24;

// A regular file is charged its size in whole pages, and every inode at least one page.
inline Amount charge_of_size(std::uint64_t size) {
  return {std::max(block_size, (size + block_size - 1) / block_size * block_size), 1};
}
// The charge that the inode would have with this tag, and with `more_blocks` further blocks of
// entries or extended attributes. The page of an inode that is no regular file covers one block.
Amount charge_of(const InodeView& inode, QuotaTag tag, std::uint64_t more_blocks = 0);
inline Amount charge_of(const InodeView& inode) { return charge_of(inode, inode.quota_tag()); }
// What so many further blocks add to an inode's charge.
inline Amount charge_of_blocks(const InodeView& inode, std::uint64_t more_blocks) {
  return charge_of(inode, inode.quota_tag(), more_blocks).beyond(charge_of(inode));
}
// The charge of a new inode that has so many blocks of extended attributes.
Amount charge_of_new(QuotaTag tag, bool is_regular, std::uint64_t blocks);
// What a change of a file's size adds to its charge.
inline Amount charge_of_growth(std::uint64_t from, std::uint64_t to) {
  return charge_of_size(to).beyond(charge_of_size(from));
}

constexpr std::size_t account_path_max = 4000;  // bytes; the rest of a path is not stored

struct Account {
  Amount limit = unlimited, granted;
  std::uint64_t root = 0;    // It may have been removed since.
  std::string path;          // where the root was last seen; only for people
  std::uint64_t walked = 0;  // the root, also a former one, until its walk has ended; else 0

  // No inode and no ledger has the id of a vacant account, so a new tree may take it.
  bool is_vacant() const { return granted.empty(); }
};

constexpr BlockId account_block(QuotaId id) { return {account_segment, raw(id)}; }
// Requires: the block passed check_account(), or is all zeros and thus vacant.
Account account_of(ByteView block);
// Formats the block, and keeps its version.
void set_account(MutableByteView block, QuotaId id, const Account& account);

struct Balance {
  QuotaId id{};  // none: the entry is free
  Amount amount;
};
constexpr std::size_t balances_at = 40, balance_size = 24;
constexpr std::size_t balances_per_block = (block_size - balances_at) / balance_size;

constexpr BlockId ledger_block(std::uint32_t slot, std::uint64_t index) {
  return {ledger_segment(slot), index};
}
Balance balance_at(ByteView block, std::size_t index);
void set_balance(MutableByteView block, std::size_t index, Balance balance);

// These return Errc::corrupt with what is wrong. Requires: the block passed verify().
Status check_account(ByteView block, BlockId id);
Status check_ledger(ByteView block, BlockId id);

}  // namespace plumeria::format
