// Damage that is easily passed over: the check must name it, and the repair tell what it costs.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "file_system/fsck/repair/test_repair.h"
#include "schema/format/contents.h"
#include "schema/format/log_chunk.h"
#include "virtual_disk/disk/forwarding_disk.h"

namespace plumeria::fsck {
namespace {

using namespace test_store;
using format::OrphanKind;
using ::testing::Contains;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::Not;

TEST_F(LoggedRepairTest, AnImageThatIsOlderThanTheDamagedBlockIsALoss) {
  leave_log(/*as_image=*/true);
  edit(format::inode_block(file), [](auto block) { format::set_version(block, 100); });
  for (const int bit : {9000, 9999}) flip(format::inode_block(file), bit);
  repair_all();
  EXPECT_THAT(lines, Contains(HasSubstr("lost: the last changes of inode 2")));
}

TEST_F(LoggedRepairTest, AnImageOfATornBlockIsNoLoss) {
  leave_log(/*as_image=*/true);
  for (const int bit : {9000, 9999}) flip(format::inode_block(file), bit);
  repair_all();
  EXPECT_THAT(lines, Not(Contains(HasSubstr("the last changes"))));
}

TEST_F(RepairTest, AnOrphanListThatWouldDiscardMetadataIsDamaged) {
  for (const auto kind : {OrphanKind::segment, OrphanKind::pending_segment, OrphanKind{9}}) {
    edit(orphan_list,
         [kind](auto block) { format::set_orphan(block, 0, {kind, format::inode_segment}); });
    EXPECT_FALSE(format::check_contents(peek(orphan_list), orphan_list)) << "a mount takes it";
    EXPECT_THAT(problems(), Contains(HasSubstr("block 0 (impossible entry)")));
    repair_all();
  }
}

// As when the write of the inner block was lost after a leaf was split.
TEST_F(RepairTest, NamesInALeafThatAWholeIndexLacksAreKept) {
  const Names before = names_in(directory);
  edit(inner, [](auto block) { format::inner_remove(block, 1); });
  repair_all();
  EXPECT_EQ(names_in(directory), before);
  EXPECT_THAT(lines, Not(Contains(HasSubstr("lost:"))));
}

// As when a repair was ended before it had freed the old index.
TEST_F(RepairTest, ALeafThatNobodyMissesBringsNoNamesBack) {
  edit(format::directory_block(4), [](MutableByteView block) {
    format::format_leaf(block, root, 1, 0);
    add(format::leaf_area(block), "removed", file, file_mode);
  });
  edit_alloc_group([](auto& alloc_group) { alloc_group.set_used(Unit::directory_block, 4, true); });
  fill_with_noise(format::inode_block(directory));  // The root loses a name, and gets one.
  repair_all();
  EXPECT_FALSE(names_in(root).contains("removed"));
}

TEST_F(RepairTest, ADamagedFreeDirectoryBlockIsNamed) {
  fill_with_noise(format::directory_block(9));
  EXPECT_THAT(problems(), ElementsAre(HasSubstr("directory block 9 (bad magic)")));
  repair_all();
  EXPECT_THAT(lines, Contains("repaired: directory block 9 was damaged, and is free"));
}

// The log has data for the first page of inode 6, and its end is lost.
class DamagedDataLogTest : public LoggedRepairTest {
 protected:
  void damage_and_repair() {
    record.add_data(page.number, logged);
    leave_log();
    const BlockId id = format::log_header_block(slot, 1);
    format::LogHeader header = format::decode_log_header(peek(id), id).value();
    header.durable = header.start + 100'000;  // more than there is
    put(id, format::encode_log_header(header));
    repair_all();
  }

  static constexpr BlockId page{format::small_segment, 10}, owner = format::inode_block(6);
  const Bytes logged = Bytes(block_size, std::byte{0x5a});
};

TEST_F(DamagedDataLogTest, AFileThatMayHaveChangedSinceIsOnlyNamed) {
  damage_and_repair();
  EXPECT_NE(peek(page), logged);
  EXPECT_THAT(lines, Contains(HasSubstr("lost: inode 6: its page at byte 0 was in a damaged log")));
}

TEST_F(DamagedDataLogTest, AFileThatIsAsTheLogLeftItGetsItsData) {
  Bytes inode = peek(owner);
  format::set_version(inode, format::version_of(inode) + 1);
  record.add_image(owner, inode);
  damage_and_repair();
  EXPECT_EQ(peek(page), logged);
  EXPECT_THAT(lines, Contains(HasSubstr("lost: inode 6: its last writes were in a damaged log")));
}

class DiskWithABadSector final : public disk::ForwardingDisk {
 public:
  using ForwardingDisk::ForwardingDisk;
  Task<Result<Bytes>> read(disk::Address from, std::uint64_t length) override {
    constexpr BlockId bad = format::inode_block(linked);
    const bool covers = from.offset <= bad.offset() && bad.offset() < from.offset + length;
    if (from.segment == disk::Segment{bad.segment} && covers) co_return fail(Errc::io, "read");
    co_return co_await ForwardingDisk::read(from, length);
  }
};

TEST_F(RepairTest, ABlockThatCannotBeReadIsNamed) {
  DiskWithABadSector bad(disk);
  const auto report = wait_for(run(world, bad, {}));
  ASSERT_FALSE(report);
  EXPECT_EQ(report.error().code, Errc::io);
  EXPECT_EQ(report.error().what, "inode 5 at byte 20480 (read)");
}

TEST_F(RepairTest, AFlippedBitIsPutRightAfterAnyAmountOfNoise) {
  const BlockId first =
      format::directory_block(format::units_per_alloc_group(Unit::directory_block));
  medium.poke({disk::Segment{first.segment}, first.offset()},
              Bytes(10'000 * block_size, std::byte{0xaa}));
  flip(orphan_list, 999);
  ASSERT_TRUE(try_repair());
  EXPECT_THAT(lines, ElementsAre(HasSubstr("one bit was wrong")));
}

// A hole over all of it may be durable before the record that counts its space anew.
TEST_F(RepairTest, ASegmentMayHoldNothingAlthoughItsFileCountsSpace) {
  edit_inode(large_file, [](auto& inode) { inode.segment_bytes(block_size); });
  erase(disk::Segment{segment});
  EXPECT_THAT(problems(), IsEmpty());
}

TEST_F(RepairTest, AnEntryThatStandsTwiceInOneOrphanListIsNamed) {
  const auto list_again = [this](std::uint32_t slot, std::uint64_t number) {
    edit(format::orphan_block(slot, number), [slot](auto block) {
      format::format_block(block, format::BlockType::orphan_list, slot, 1);
      format::set_orphan(block, 0, {OrphanKind::inode, orphan});
    });
  };
  list_again(1, 0);
  EXPECT_THAT(problems(), IsEmpty()) << "two lists may have the same hint";
  list_again(0, 1);
  EXPECT_THAT(problems(), ElementsAre(HasSubstr("slot 0, block 1 repeats an entry")));
  repair_all();
}

TEST_F(RepairTest, AGapInAnOrphanListIsNamed) {
  put(format::orphan_block(0, 1), peek(orphan_list));
  clear(orphan_list);
  EXPECT_THAT(problems(), ElementsAre(HasSubstr("slot 0, block 0 is empty, but the list goes on")));
  repair_all();
}

TEST_F(RepairTest, OnlyRegularFilesHavePlacesForData) {
  edit_inode(symlink, [](auto& inode) { inode.small(0, 10); });
  edit_inode(directory, [](auto& inode) { inode.data_segment(segment); });
  EXPECT_THAT(problems(), ElementsAre(HasSubstr("inode 3 is no regular file"),
                                      HasSubstr("inode 4 is no regular file")));
  repair_all();
  EXPECT_THAT(lines, ElementsAre(HasSubstr("repaired: inode 3"), HasSubstr("repaired: inode 4")));
}

TEST_F(RepairTest, AnImpossibleFileTypeIsNamed) {
  edit_inode(orphan, [](auto& inode) { inode.mode(0030644); });
  EXPECT_THAT(problems(), ElementsAre(HasSubstr("inode 8 (impossible type)")));
  repair_all();
}

TEST_F(RepairTest, ADeletedDirectoryWithEntriesIsNamed) {
  edit_inode(orphan, [](InodeEditor& inode) {
    inode.mode(directory_mode);
    inode.directory_entries(1);
    add(inode.inline_area(), "third", file, file_mode);
  });
  edit_inode(file, [](auto& inode) { inode.links(3); });
  EXPECT_THAT(problems(), ElementsAre("directory 8 has no links, but 1 entries stand in it"));
  repair_all();
}

}  // namespace
}  // namespace plumeria::fsck
