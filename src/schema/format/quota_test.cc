#include "schema/format/quota.h"

#include <gtest/gtest.h>

#include "schema/format/contents.h"

namespace plumeria::format {
namespace {

TEST(QuotaFormat, AFileIsChargedWholePagesAndAtLeastOne) {
  EXPECT_EQ(charge_of_size(0), (Amount{4096, 1}));
  EXPECT_EQ(charge_of_size(4096), (Amount{4096, 1}));
  EXPECT_EQ(charge_of_size(4097), (Amount{8192, 1}));
  EXPECT_EQ(charge_of_growth(0, 4097), (Amount{4096, 0}));
  EXPECT_TRUE(charge_of_growth(9000, 1).empty());
}

TEST(QuotaFormat, TheChargesOfTheLargestFilesDoNotWrapAround) {
  const Amount largest = charge_of_size((1ull << 63) - 1);
  EXPECT_FALSE((largest + largest).fits_in(unlimited));
}

TEST(QuotaFormat, AnAccountKeepsItsVersionAndTheStartOfALongPath) {
  Bytes block(block_size);
  EXPECT_TRUE(account_of(block).is_vacant());
  set_version(block, 7);
  set_account(block, QuotaId{3}, {{1, 2}, {3, 4}, 5, std::string(5000, 'p')});
  ASSERT_TRUE(check_contents(block, account_block(QuotaId{3})));
  EXPECT_FALSE(check_contents(block, account_block(QuotaId{4})));
  EXPECT_EQ(version_of(block), 7u);
  EXPECT_EQ(account_of(block).limit, (Amount{1, 2}));
  EXPECT_EQ(account_of(block).granted, (Amount{3, 4}));
  EXPECT_EQ(account_of(block).path, std::string(account_path_max, 'p'));
  store(&block[72], std::uint16_t{5000});
  EXPECT_FALSE(check_contents(block, account_block(QuotaId{3})));
}

TEST(QuotaFormat, ALedgerOfAnotherSlotOrWithAnImpossibleIdIsDamaged) {
  Bytes block(block_size);
  format_block(block, BlockType::ledger, 2, 1);
  set_balance(block, balances_per_block - 1, {QuotaId{9}, {4096, 1}});
  EXPECT_EQ(balance_at(block, balances_per_block - 1).amount, (Amount{4096, 1}));
  EXPECT_TRUE(check_contents(block, ledger_block(2, 0)));
  EXPECT_FALSE(check_contents(block, ledger_block(1, 0)));
  set_balance(block, 0, {QuotaId{quota_id_limit}, {}});
  EXPECT_FALSE(check_contents(block, ledger_block(2, 0)));
}

}  // namespace
}  // namespace plumeria::format
