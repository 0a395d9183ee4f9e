// The arithmetic of quotas, and the two kinds of block that they keep on the disk
// (docs/reference/format.md, "Quotas"; docs/design/quotas.md).
//
// A *tree* is a directory with a quota, together with all that is below it. Every inode in a tree
// carries the tree's id, and counts against its limit with an amount that is called the inode's
// *charge*. The tree's *account* holds the limit, and the total that has been *granted* out of it.
// Mounts are granted amounts before they need them. What a mount has been granted, and has not
// turned into charges yet, is its *balance*. The balances of a mount are in the *ledger* of its
// slot.
//
// An account is one block, under the lock account:<id>. After the block's header it has:
//
//      32  u64 bytes, u64 inodes   the limit
//      48  u64 bytes, u64 inodes   what is granted; of the bytes, the lower 64 bits
//      64  u64 root                inode number of the top directory; 0: the quota was removed
//      72  u16 length, then text   the path of the root
//    4080  u64                     the upper 64 bits of the bytes that are granted
//    4088  u64 walked              see Account::walked
//
// A ledger is a sequence of blocks, under the lock slot:<s>. From offset 40 on, each block is an
// array of {u32 id, u32 bits 64 to 95 of the bytes, u64 lower 64 bits of the bytes, u64 inodes}.
//
// Invariant  After every log record, granted = charges + balances for each id: the sum runs over
//            all inodes and over all ledgers.
// Threads    Any; this header has only values and pure functions.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string>

#include "runtime/base/number.h"
#include "schema/format/inode.h"

namespace plumeria::format {

// A sum of file sizes. A few huge sparse files can make it exceed 64 bits.
__extension__ using WideBytes = unsigned __int128;

// A quantity of the two things that a quota limits. Every operation treats bytes and inodes
// separately. Nothing wraps around: a sum stops at the largest value, and a difference at zero.
struct Amount {
  WideBytes bytes = 0;
  std::uint64_t inodes = 0;

  // The bytes in 64 bits, or 2^64 - 1 if they are more.
  std::uint64_t narrow_bytes() const {
    return static_cast<std::uint64_t>(std::min<WideBytes>(bytes, UINT64_MAX));
  }
  bool empty() const { return bytes == 0 && inodes == 0; }
  // Whether neither the bytes nor the inodes exceed those of `other`.
  bool fits_in(Amount other) const { return beyond(other).empty(); }
  // The smaller number of bytes, and the smaller number of inodes.
  Amount at_most(Amount other) const {
    return {std::min(bytes, other.bytes), std::min(inodes, other.inodes)};
  }
  // This amount minus `other`. A member that would be negative is zero.
  Amount beyond(Amount other) const {
    return {bytes - at_most(other).bytes, inodes - at_most(other).inodes};
  }
  friend Amount operator+(Amount a, Amount b) {
    return {a.bytes + std::min(b.bytes, ~a.bytes), a.inodes + std::min(b.inodes, ~a.inodes)};
  }
  friend bool operator==(const Amount&, const Amount&) = default;
};

// As a limit of bytes or of inodes, this value means that there is no limit.
constexpr std::uint64_t no_limit = 1ull << 60;
constexpr Amount unlimited{no_limit, no_limit};
constexpr std::uint64_t quota_id_limit = 1ull << 24;  // The ids of trees are from 1 to below this.

// The charge of a regular file of `size` bytes without blocks of extended attributes: one inode,
// and the size rounded up to whole pages of 4 KiB, but at least one page.
inline Amount charge_of_size(std::uint64_t size) {
  return {std::max(block_size, (size + block_size - 1) / block_size * block_size), 1};
}
// The charge that the inode would have if it had this tag, and `more_blocks` further blocks of
// directory entries or extended attributes. It is zero for a free inode.
//
// Each such block adds one page if the tag has `charges_blocks`. An inode that is not a regular
// file is charged one page in any case, and that page pays for its first block.
Amount charge_of(const InodeView& inode, QuotaTag tag, std::uint64_t more_blocks = 0);
// The charge that the inode has now.
inline Amount charge_of(const InodeView& inode) { return charge_of(inode, inode.quota_tag()); }
// By how much the inode's charge rises if it gets `more_blocks` further blocks.
inline Amount charge_of_blocks(const InodeView& inode, std::uint64_t more_blocks) {
  return charge_of(inode, inode.quota_tag(), more_blocks).beyond(charge_of(inode));
}
// The charge of an empty new inode that starts with `blocks` blocks of extended attributes.
Amount charge_of_new(QuotaTag tag, bool is_regular, std::uint64_t blocks);
// By how much a file's charge rises if its size changes from `from` to `to` bytes. It is zero if
// the file shrinks.
inline Amount charge_of_growth(std::uint64_t from, std::uint64_t to) {
  return charge_of_size(to).beyond(charge_of_size(from));
}

constexpr std::size_t account_path_max = 4000;  // bytes; the rest of a path is not stored

struct Account {
  Amount limit = unlimited, granted;
  // The inode number of the tree's top directory, or 0 if the quota was removed. The directory
  // itself may have been removed, and not be freed yet.
  std::uint64_t root = 0;
  // Where the root was last seen, from the root of the store. It is only shown to people.
  std::string path;
  // While the quota is being set or removed, a walk changes the ids of the inodes below the top
  // directory (fs/namespace/quota_walk.h). This is that directory until the walk ends, and else 0.
  std::uint64_t walked = 0;

  // If an account has granted nothing, then no inode and no ledger has its id. A new tree may
  // therefore take the account and the id.
  bool is_vacant() const { return granted.empty(); }
};

constexpr BlockId account_block(QuotaId id) { return {account_segment, raw(id)}; }
// Decodes an account. Requires: the block has passed check_account(), or is all zeros. A block of
// zeros yields a vacant account.
Account account_of(ByteView block);
// Overwrites the block with the account. Only the block's version is kept.
void set_account(MutableByteView block, QuotaId id, const Account& account);

// One entry of a ledger.
struct Balance {
  QuotaId id{};  // none: the entry is free
  Amount amount;
};
constexpr std::size_t balances_at = 40, balance_size = 24;
constexpr std::size_t balances_per_block = (block_size - balances_at) / balance_size;

constexpr BlockId ledger_block(std::uint32_t slot, std::uint64_t index) {
  return {ledger_segment(slot), index};
}
// These two read and write one entry of a block of a ledger. Requires: index < balances_per_block.
Balance balance_at(ByteView block, std::size_t index);
void set_balance(MutableByteView block, std::size_t index, Balance balance);

// These two check that the block is the one named by `id`, and that its values are possible.
// Otherwise they return Errc::corrupt, and say what is wrong. Requires: the block has passed
// verify().
Status check_account(ByteView block, BlockId id);
Status check_ledger(ByteView block, BlockId id);

}  // namespace plumeria::format
