// What the check finds in the accounts and ledgers of quotas, and what the repair makes of it.
#include "file_system/fsck/repair/test_repair.h"
#include "schema/format/quota.h"

namespace plumeria::fsck::test_store {
namespace {

using ::testing::Contains;
using ::testing::HasSubstr;
using ::testing::Not;

// The tree has three inodes of one page, among them an orphan, and a file of 1 MiB.
class QuotaRepairTest : public RepairTest {
 protected:
  static constexpr format::QuotaId tree{2};
  static constexpr BlockId account = format::account_block(tree),
                           ledger = format::ledger_block(3, 0);
  static constexpr format::Amount limit{1u << 30, 100}, charges{(1u << 20) + 3 * 4096, 4},
      balance{8192, 7};

  QuotaRepairTest() {
    for (const std::uint64_t number : {directory, linked, large_file, orphan}) {
      edit_inode(number, [](InodeEditor& inode) { inode.quota_id(tree); });
    }
    edit_inode(directory, [](InodeEditor& inode) { inode.is_quota_root(true); });
    grant(charges + balance);
    edit(ledger, [](MutableByteView block) {
      format::format_block(block, format::BlockType::ledger, 3, 1);
      format::set_balance(block, 5, {tree, balance});
    });
  }
  void grant(format::Amount granted) {
    edit(account, [&](MutableByteView block) {
      format::set_version(block, 1);
      format::set_account(block, tree, {limit, granted, directory, "/directory"});
    });
  }
  format::Account stored() { return format::account_of(peek(account)); }
};

TEST_F(QuotaRepairTest, ABalanceThatACrashHasLeftIsNoDamage) {
  EXPECT_THAT(problems(), IsEmpty());
  repair_all();
  EXPECT_THAT(lines, IsEmpty());
  EXPECT_EQ(stored().granted, charges + balance);
}

TEST_F(QuotaRepairTest, EachMistakeIsNamedAndTheUsageIsCountedAnew) {
  const Mistake all[] = {
      {[&] { grant(charges + balance + format::Amount{4096, 0}); },
       "account 2 has granted 1073152 bytes and 11 inodes of its quota, but files use 1060864 "
       "bytes and 4 inodes, and ledgers hold 8192 bytes and 7 inodes"},
      {[&] { grant(charges + balance.beyond({0, 1})); }, "and 10 inodes of its quota"},
      {[&] { clear(ledger); }, "ledgers hold 0 bytes"},
      {[&] { fill_with_noise(ledger); }, "ledger of slot 3, block 0"},
      {[&] { put(format::ledger_block(3, 2), peek(ledger)); }, "block 1 is empty"},
      {[&] { put(format::ledger_block(3, 1), peek(ledger)); }, "block 1 repeats an entry"},
      {[&] { fill_with_noise({format::account_segment, 0}); }, "account 0"},
      {[&] { edit_inode(file, [](auto& inode) { inode.quota_id(format::QuotaId{9}); }); },
       "account 9 has granted 0 bytes"},
      {[&] { edit_inode(file, [](auto& inode) { inode.quota_id(format::QuotaId{~0ull}); }); },
       "inode 2 (impossible quota"},
      {[&] { edit_inode(linked, [](auto& inode) { inode.is_quota_root(true); }); },
       "inode 5 (impossible quota"},
  };
  const sim::DiskImage sound = medium.image();
  for (const Mistake& mistake : all) {
    SCOPED_TRACE(mistake.problem);
    medium.set_image(sound);
    mistake.make();
    EXPECT_THAT(problems(), Contains(HasSubstr(mistake.problem)));
    repair_all();
    EXPECT_THAT(lines, Not(Contains(HasSubstr("lost:"))));
    EXPECT_EQ(stored().granted, charges);
    EXPECT_EQ(stored().limit, limit);
  }
}

TEST_F(QuotaRepairTest, AFlippedBitCostsNothing) {
  flip(account, 32 * 8);
  repair_all();
  EXPECT_THAT(lines, testing::ElementsAre("repaired: account 2: one bit was wrong"));
  EXPECT_EQ(stored().limit, limit);
}

TEST_F(QuotaRepairTest, AScrubNamesADamagedAccountAndTheRepairLiftsItsLimits) {
  fill_with_noise(account);
  EXPECT_THAT(wait_for(run(world, disk, {.scrub = ScrubOptions()})).value().problems,
              testing::ElementsAre(HasSubstr("account 2")));
  repair_all();
  EXPECT_THAT(lines, Contains(HasSubstr("lost: the limits of directory 3")));
  EXPECT_EQ(stored().limit, format::unlimited);
  EXPECT_EQ(stored().granted, charges);
  EXPECT_EQ(stored().root, directory);
}

TEST_F(QuotaRepairTest, TheFilesOfALostRootHaveNoLimits) {
  fill_with_noise(format::inode_block(directory));
  repair_all();
  EXPECT_THAT(lines, Contains(HasSubstr("lost: the quota of /directory")));
  EXPECT_EQ(stored().limit, format::unlimited);
}

TEST_F(QuotaRepairTest, OfTwoRootsTheOneThatTheAccountNamesStays) {
  edit_inode(root, [](InodeEditor& inode) {
    inode.quota_id(tree);
    inode.is_quota_root(true);
  });
  EXPECT_THAT(problems(), Contains("directory 1 has a quota, but account 2 is not for it"));
  repair_all();
  EXPECT_EQ(stored().root, directory);
  EXPECT_EQ(stored().limit, limit);
}

}  // namespace
}  // namespace plumeria::fsck::test_store
