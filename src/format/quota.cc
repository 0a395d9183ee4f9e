#include "format/quota.h"

#include "base/check.h"

namespace plumeria::format {
namespace {

Amount load_amount(const std::byte* at) {
  return {load<std::uint64_t>(at), load<std::uint64_t>(at + 8)};
}

}  // namespace

Account account_of(ByteView block) {
  if (type_of(block) == BlockType::none) return {};
  return {.limit = load_amount(&block[32]),
          .granted = load_amount(&block[48]),
          .root = load<std::uint64_t>(&block[64]),
          .path = std::string(as_text(block.subspan(74, load<std::uint16_t>(&block[72]))))};
}

void set_account(MutableByteView block, QuotaId id, const Account& account) {
  format_block(block, BlockType::account, raw(id), version_of(block));
  store(&block[32], account.limit);
  store(&block[48], account.granted);
  store(&block[64], account.root);
  const std::size_t length = std::min(account.path.size(), account_path_max);
  store(&block[72], static_cast<std::uint16_t>(length));
  std::ranges::copy(as_bytes(account.path).first(length), &block[74]);
}

Balance balance_at(ByteView block, std::size_t index) {
  CHECK(index < balances_per_block);
  const std::byte* const at = &block[balances_at + index * sizeof(Balance)];
  return {load<QuotaId>(at), load_amount(at + 8)};
}

void set_balance(MutableByteView block, std::size_t index, Balance balance) {
  CHECK(index < balances_per_block);
  store(&block[balances_at + index * sizeof(Balance)], balance);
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
