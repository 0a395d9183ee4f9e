#include "schema/format/quota.h"

#include "runtime/base/check.h"

namespace plumeria::format {
namespace {

constexpr std::size_t granted_upper_at = 4080, walked_at = 4088;
static_assert(74 + account_path_max <= granted_upper_at);

Amount load_amount(const std::byte* at, std::uint64_t upper = 0) {
  return {WideBytes{upper} << 64 | load<std::uint64_t>(at), load<std::uint64_t>(at + 8)};
}

// Stores the lower 64 bits of the bytes, and the inodes. Returns the upper 64 bits of the bytes,
// which accounts and ledgers keep in different places.
std::uint64_t store_amount(std::byte* at, Amount amount) {
  store(at, static_cast<std::uint64_t>(amount.bytes));
  store(at + 8, amount.inodes);
  return static_cast<std::uint64_t>(amount.bytes >> 64);
}

}  // namespace

Amount charge_of_new(QuotaTag tag, bool is_regular, std::uint64_t blocks) {
  const std::uint64_t pages = (tag.charges_blocks ? blocks : 0) + (is_regular ? 1 : 0);
  return {WideBytes{std::max<std::uint64_t>(pages, 1)} * block_size, 1};
}

Amount charge_of(const InodeView& inode, QuotaTag tag, std::uint64_t more_blocks) {
  if (inode.is_free()) return {};
  std::uint64_t blocks = more_blocks;
  if (inode.xattr_block() != 0) blocks += 1 + std::uint64_t{inode.more_xattr_blocks()};
  if (inode.is_directory()) blocks += inode.segment_bytes() / block_size;
  // The first term has the first page of a regular file, and the second has its other pages.
  return charge_of_new(tag, inode.is_regular(), blocks) +
         charge_of_growth(0, inode.is_regular() ? inode.size() : 0);
}

Account account_of(ByteView block) {
  if (type_of(block) == BlockType::none) return {};
  return {.limit = load_amount(&block[32]),
          .granted = load_amount(&block[48], load<std::uint64_t>(&block[granted_upper_at])),
          .root = load<std::uint64_t>(&block[64]),
          .path = std::string(as_text(block.subspan(74, load<std::uint16_t>(&block[72])))),
          .walked = load<std::uint64_t>(&block[walked_at])};
}

void set_account(MutableByteView block, QuotaId id, const Account& account) {
  format_block(block, BlockType::account, raw(id), version_of(block));
  store_amount(&block[32], account.limit);
  store(&block[granted_upper_at], store_amount(&block[48], account.granted));
  store(&block[walked_at], account.walked);
  store(&block[64], account.root);
  const std::size_t length = std::min(account.path.size(), account_path_max);
  store(&block[72], static_cast<std::uint16_t>(length));
  std::ranges::copy(as_bytes(account.path).first(length), &block[74]);
}

Balance balance_at(ByteView block, std::size_t index) {
  CHECK(index < balances_per_block);
  const std::byte* const at = &block[balances_at + index * balance_size];
  return {QuotaId{load<std::uint32_t>(at)}, load_amount(at + 8, load<std::uint32_t>(at + 4))};
}

void set_balance(MutableByteView block, std::size_t index, Balance balance) {
  CHECK(index < balances_per_block);
  std::byte* const at = &block[balances_at + index * balance_size];
  store(at, static_cast<std::uint32_t>(balance.id));
  store(at + 4, static_cast<std::uint32_t>(store_amount(at + 8, balance.amount)));
}

Status check_account(ByteView block, BlockId id) {
  if (type_of(block) != BlockType::account || owner_of(block) != id.number) {
    return fail(Errc::corrupt, to_string(id) + " (is another block)");
  }
  if (id.number == 0 || id.number >= quota_id_limit ||
      load<std::uint16_t>(&block[72]) > account_path_max ||
      !account_of(block).limit.fits_in(unlimited)) {
    return fail(Errc::corrupt, to_string(id) + " (impossible values)");
  }
  return {};
}

Status check_ledger(ByteView block, BlockId id) {
  if (type_of(block) != BlockType::ledger || owner_of(block) != id.segment - ledger_segment_base) {
    return fail(Errc::corrupt, to_string(id) + " (is another block)");
  }
  for (std::size_t index = 0; index < balances_per_block; ++index) {
    if (raw(balance_at(block, index).id) >= quota_id_limit) {
      return fail(Errc::corrupt, to_string(id) + " (impossible account)");
    }
  }
  return {};
}

}  // namespace plumeria::format
