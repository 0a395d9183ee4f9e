#include "file_system/fsck/repair/repair.h"

#include <absl/strings/str_cat.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <functional>
#include <set>

#include "file_system/fsck/repair/directory_tree.h"
#include "file_system/fsck/repair/test_repair.h"
#include "file_system/fsck/scan/flipped_bit.h"
#include "runtime/base/number.h"
#include "schema/format/log_chunk.h"
#include "schema/format/xattrs.h"
#include "schema/lock/server_end.h"
#include "schema/lock/view.h"

namespace plumeria::fsck {
namespace {

using namespace test_store;
using format::block_size;
using format::BlockId;
using format::InodeEditor;
using format::InodeView;
using format::Unit;
using ::testing::AllOf;
using ::testing::Contains;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::Not;
using ::testing::UnorderedElementsAre;

TEST_F(RepairTest, AWholeStoreIsLeftAsItIs) {
  std::map<BlockId, Bytes> before;
  for (const disk::Segment at : medium.segments()) {
    for (std::uint64_t i = 0; i <= medium.blocks(at).back(); ++i) {
      const BlockId id{static_cast<std::uint64_t>(at), i};
      before.emplace(id, peek(id));
    }
  }
  repair_all();
  EXPECT_THAT(lines, IsEmpty());
  for (const auto& [id, block] : before) EXPECT_EQ(peek(id), block) << to_string(id);
}

TEST_F(RepairTest, WhatIsNoStoreIsLeftAlone) {
  medium.set_image({});
  EXPECT_EQ(try_repair().error().code, Errc::not_a_store);
  EXPECT_EQ(medium.changes(), 0u);
}

TEST_F(RepairTest, ADamagedSuperblockWithoutASpareCannotBeRepaired) {
  fill_with_noise(format::superblock_id);
  const auto report = try_repair();
  ASSERT_FALSE(report);
  EXPECT_EQ(report.error().code, Errc::corrupt);
  EXPECT_EQ(medium.changes(), 0u);
}

TEST_F(RepairTest, OneFlippedBitOfAnyBlockIsPutRight) {
  const BlockId blocks[] = {format::superblock_id,
                            format::alloc_group_block(0),
                            format::inode_block(root),
                            format::inode_block(file),
                            inner,
                            left_leaf,
                            orphan_list};
  for (const BlockId id : blocks) {
    for (const std::uint64_t bit : {0u, 70u, 130u, 200u, 8191u, 8u * 4096u - 1u}) {
      const Bytes whole = peek(id);
      lines.clear();
      flip(id, bit);
      repair_all();
      EXPECT_THAT(lines,
                  ElementsAre(absl::StrCat("repaired: ", to_string(id), ": one bit was wrong")));
      EXPECT_EQ(peek(id), whole);
    }
  }
}

TEST_F(RepairTest, TwoFlippedBitsAreNotTakenForOne) {
  Bytes block = peek(format::inode_block(file));
  block[100] ^= std::byte{1};
  block[3000] ^= std::byte{4};
  EXPECT_FALSE(without_flipped_bit(block, format::inode_block(file)));
}

// Whatever the check can name, the repair can put right.
TEST_F(RepairTest, PutsRightWhatTheCheckNames) {
  const sim::DiskImage whole = medium.image();
  for (const Mistake& one : mistakes()) {
    SCOPED_TRACE(one.problem);
    medium.set_image(whole);
    lines.clear();
    one.make();
    repair_all();
    EXPECT_THAT(lines, Not(IsEmpty()));
  }
}

TEST_F(RepairTest, ADamagedInodeIsFreedAndItsNamesGo) {
  fill_with_noise(format::inode_block(file));
  repair_all();
  EXPECT_THAT(lines, Contains(HasSubstr("lost: inode 2 (bad")));
  EXPECT_THAT(lines, Contains("lost: directory 1, entry \"again\": inode 2 is lost (/again)"));
  EXPECT_THAT(lines, Contains("lost: directory 1, entry \"file\": inode 2 is lost (/file)"));
  EXPECT_TRUE(is_free(file));
  Names left = whole_root;
  left.erase("file");
  left.erase("again");
  EXPECT_EQ(names_in(root), left);
}

TEST_F(RepairTest, AnInodeOfZerosIsLostToo) {
  clear(format::inode_block(small_file));
  repair_all();
  EXPECT_THAT(lines, Contains("lost: inode 6 (nothing is written there)"));
  EXPECT_FALSE(names_in(root).contains("small"));
}

TEST_F(RepairTest, TheDataOfALostInodeComeIntoLostAndFound) {
  fill_with_noise(format::inode_block(large_file));
  repair_all();
  const Names found = lost_and_found();
  ASSERT_EQ(found.size(), 1u);
  const Bytes block = peek(format::inode_block(found.begin()->second));
  EXPECT_EQ(InodeView(block).data_segment(), segment);
  EXPECT_EQ(InodeView(block).size(), block_size);
  EXPECT_EQ(InodeView(block).mode(), 0100600u);
  EXPECT_THAT(medium.segments(), Contains(disk::Segment{segment}));
}

TEST_F(RepairTest, DataThatNobodyCanMissAreDiscarded) {
  edit_inode(large_file, [](InodeEditor& inode) { inode.data_segment(0); });
  repair_all();
  EXPECT_THAT(lines, Contains(HasSubstr("holds data that no file has: discarded")));
  EXPECT_THAT(medium.blocks(disk::Segment{segment}), IsEmpty());
}

TEST_F(RepairTest, ALostNameIsToldWithItsPath) {
  fill_with_noise(format::inode_block(linked));
  repair_all();
  EXPECT_THAT(lines, Contains(HasSubstr("inode 5 is lost (/directory/")));
}

TEST_F(RepairTest, OrWithThatInLostAndFound) {
  fill_with_noise(format::inode_block(linked));
  fill_with_noise(format::inode_block(root));
  repair_all();
  EXPECT_THAT(lines, Contains(HasSubstr("inode 5 is lost (#3/")));
}

TEST_F(RepairTest, VersionsDoNotFallWhereAnInodeWasLost) {
  edit(format::inode_block(file), [](auto block) { format::set_version(block, 77); });
  Bytes block = peek(format::inode_block(file));
  std::fill(block.begin() + 2048, block.end(), std::byte{9});
  medium.poke({disk::Segment{format::inode_segment}, file * block_size}, block);
  repair_all();
  EXPECT_GT(format::version_of(peek(format::inode_block(file))), 77u);
  EXPECT_GT(format::AllocGroupView(peek(format::alloc_group_block(0))).version_floor(), 77u);
}

TEST_F(RepairTest, WhatStoodInALostDirectoryComesIntoLostAndFound) {
  fill_with_noise(format::inode_block(directory));
  repair_all();
  EXPECT_THAT(lines,
              Contains("lost: directory 1, entry \"directory\": inode 3 is lost (/directory)"));
  EXPECT_THAT(lost_and_found(), UnorderedElementsAre(testing::Pair("#5", linked)));
  EXPECT_EQ(links_of(linked), 1u);
}

TEST_F(RepairTest, LostAndFoundIsUsedAgain) {
  fill_with_noise(format::inode_block(directory));
  repair_all();
  edit_inode(root, [](InodeEditor& inode) {
    format::remove_entry(inode.inline_area(), format::cookie_base("small", hash_seed));
    inode.directory_entries(5);
  });
  repair_all();
  EXPECT_THAT(lost_and_found(),
              UnorderedElementsAre(testing::Pair("#5", linked), testing::Pair("#6", small_file)));
}

TEST_F(RepairTest, AFileCalledLostAndFoundIsNoDirectory) {
  edit_inode(root, [](InodeEditor& inode) {
    const std::string name = "lost+found";
    format::insert_entry(inode.inline_area(),
                         {format::cookie_base(name, hash_seed), small_file, 8, name});
    inode.directory_entries(7);
  });
  edit_inode(small_file, [](InodeEditor& inode) { inode.links(2); });
  fill_with_noise(format::inode_block(directory));
  repair_all();
  EXPECT_EQ(names_in(root).at("lost+found"), small_file);
  EXPECT_THAT(names_in(names_in(root).at("lost+found2")),
              UnorderedElementsAre(testing::Pair("#5", linked)));
}

// What comes in may have been hidden by the directories above it.
TEST_F(RepairTest, ALostAndFoundThatOthersMayEnterIsNotUsed) {
  fill_with_noise(format::inode_block(directory));
  repair_all();
  edit_inode(names_in(root).at("lost+found"), [](InodeEditor& inode) { inode.uid(1000); });
  edit_inode(root, [](InodeEditor& inode) {
    format::remove_entry(inode.inline_area(), format::cookie_base("small", hash_seed));
    inode.directory_entries(5);
  });
  repair_all();
  EXPECT_THAT(names_in(names_in(root).at("lost+found2")),
              UnorderedElementsAre(testing::Pair("#6", small_file)));
  EXPECT_THAT(lines, Contains(HasSubstr("is in lost+found2 as #6")));
}

// A mount takes it without reading it, and the replay of that mount's log would refuse it.
TEST_F(RepairTest, NoDamagedBlockIsLeftAmongTheFreeOnes) {
  fill_with_noise(left_leaf);
  repair_all();
  EXPECT_TRUE(format::verify(peek(left_leaf), left_leaf));
}

TEST_F(RepairTest, AnIndexIsMadeAnewFromItsLeaves) {
  const Names before = names_in(directory);
  ASSERT_EQ(before.size(), names);
  const sim::DiskImage whole = medium.image();
  for (const bool zeros : {false, true}) {
    medium.set_image(whole);
    if (zeros) {
      clear(inner);
    } else {
      fill_with_noise(inner);
    }
    lines.clear();
    repair_all();
    EXPECT_THAT(lines, Contains(AllOf(HasSubstr("repaired: directory block 1 "),
                                      HasSubstr("directory 3 is made anew"))));
    EXPECT_THAT(lines, Not(Contains(HasSubstr("lost:"))));
    EXPECT_EQ(names_in(directory), before);
  }
}

TEST_F(RepairTest, OfADamagedLeafOnlyTheOthersNamesAreLeft) {
  fill_with_noise(left_leaf);
  repair_all();
  EXPECT_THAT(lines, Contains(HasSubstr("repaired: directory block 2 (bad")));
  EXPECT_THAT(lines, Contains("lost: 10 names of directory 3 (/directory/)"));
  EXPECT_EQ(names_in(directory).size(), names / 2);
  EXPECT_EQ(links_of(linked), names / 2);
}

TEST_F(RepairTest, WithoutTheRootsInodeEverythingComesIntoLostAndFound) {
  fill_with_noise(format::inode_block(root));
  repair_all();
  EXPECT_THAT(names_in(root), ElementsAre(testing::Key("lost+found")));
  EXPECT_THAT(lost_and_found(),
              UnorderedElementsAre(testing::Pair("#2", file), testing::Pair("#3", directory),
                                   testing::Pair("#4", symlink), testing::Pair("#6", small_file),
                                   testing::Pair("#7", large_file)));
  EXPECT_EQ(names_in(directory).size(), names);
}

TEST_F(RepairTest, OfARootWithAnIndexOnlyTheInodeIsLost) {
  give_root_an_index();
  ASSERT_THAT(problems(), IsEmpty());
  fill_with_noise(format::inode_block(root));
  fill_with_noise(format::inode_block(directory));
  repair_all();
  EXPECT_THAT(lines, Contains("lost: names of directory 1; found are 6 (/)"));
  Names names_left = names_in(root);
  names_left.erase("lost+found");
  Names wanted = whole_root;
  wanted.erase("directory");
  EXPECT_EQ(names_left, wanted);
  EXPECT_THAT(lost_and_found(), UnorderedElementsAre(testing::Pair("#5", linked)));
}

TEST_F(RepairTest, WhatStandsInADeletedDirectoryComesIntoLostAndFound) {
  edit_inode(orphan, [](InodeEditor& inode) {
    inode.mode(directory_mode);
    inode.directory_entries(1);
    const std::string name = "small";
    format::insert_entry(inode.inline_area(),
                         {format::cookie_base(name, hash_seed), small_file, 8, name});
  });
  edit_inode(root, [](InodeEditor& inode) {
    format::remove_entry(inode.inline_area(), format::cookie_base("small", hash_seed));
    inode.directory_entries(5);
  });
  repair_all();
  EXPECT_THAT(lost_and_found(), UnorderedElementsAre(testing::Pair("#6", small_file)));
  EXPECT_EQ(links_of(orphan), 0u);
}

TEST_F(RepairTest, InodeZeroIsNotUsed) {
  edit(format::inode_block(0), [](MutableByteView block) {
    format::format_block(block, format::BlockType::inode, 0, 1);
    InodeEditor(block).mode(file_mode);
    InodeEditor(block).links(1);
  });
  repair_all();
  EXPECT_EQ(names_in(root), whole_root);
}

TEST_F(RepairTest, AnAllocGroupIsMadeAnewFromWhatIsInUse) {
  const Bytes before = peek(format::alloc_group_block(0));
  for (const bool zeros : {false, true}) {
    if (zeros) {
      clear(format::alloc_group_block(0));
    } else {
      fill_with_noise(format::alloc_group_block(0));
    }
    lines.clear();
    repair_all();
    EXPECT_EQ(lines.size(), zeros ? 2u : 1u) << "zeros are also a lost write";
    EXPECT_THAT(lines, testing::Each(HasSubstr("repaired: allocation group 0")));
    const Bytes after = peek(format::alloc_group_block(0));
    EXPECT_TRUE(std::equal(before.begin() + 40, before.end(), after.begin() + 40));
  }
}

TEST_F(RepairTest, WhatStoodInADamagedOrphanListIsFree) {
  fill_with_noise(orphan_list);
  repair_all();
  EXPECT_THAT(lines, Contains(HasSubstr("orphan list of slot 0, block 0 (bad")));
  EXPECT_TRUE(is_free(orphan));
}

TEST_F(RepairTest, AnEntryThatStandsTwiceInAnOrphanListGoes) {
  edit(orphan_list, [](MutableByteView block) {
    format::set_orphan(block, 9, {format::OrphanKind::inode, orphan});
  });
  repair_all();
  EXPECT_THAT(lines, ElementsAre(HasSubstr("an entry that cannot be is gone")));
  EXPECT_EQ(format::orphan_at(peek(orphan_list), 7).number, orphan);
}

TEST_F(RepairTest, OfTwoEntriesWithOneCookieTheGoodOneStays) {
  edit_inode(root, [](InodeEditor& inode) {
    const std::uint64_t cookie = format::cookie_base("file", hash_seed);
    format::insert_entry(inode.inline_area(), {cookie, 100, 8, "ghost"});
    inode.directory_entries(7);
  });
  repair_all();
  EXPECT_THAT(lines, Contains("lost: directory 1, entry \"ghost\": inode 100 is free (/ghost)"));
  EXPECT_EQ(names_in(root), whole_root);
}

TEST_F(RepairTest, ACircleOfDirectoriesComesIntoLostAndFound) {
  make_circle();
  repair_all();
  EXPECT_THAT(lost_and_found(), UnorderedElementsAre(testing::Pair("#3", directory)));
  EXPECT_EQ(names_in(directory).size(), names);
}

TEST_F(RepairTest, OfTwoUsersOfASmallBlockTheOneThatWasChangedLastKeepsIt) {
  const sim::DiskImage whole = medium.image();
  for (const std::uint64_t winner : {linked, small_file}) {
    const std::uint64_t loser = linked + small_file - winner;
    medium.set_image(whole);
    edit_inode(linked, [](InodeEditor& inode) {
      inode.size(4096);
      inode.small(0, 10);
    });
    edit_inode(winner, [](InodeEditor& inode) { inode.ctime(5); });
    lines.clear();
    repair_all();
    EXPECT_THAT(
        lines, ElementsAre(absl::StrCat("lost: inode ", loser, ": small block 10 belongs to inode ",
                                        winner, "; what it had there reads as zeros now")));
    EXPECT_EQ(InodeView(peek(format::inode_block(loser))).small(0), 0u);
    EXPECT_EQ(InodeView(peek(format::inode_block(winner))).small(0), 10u);
  }
}

// Block 5 has an attribute of inode 2.
class XattrRepairTest : public RepairTest {
 protected:
  static constexpr BlockId xattrs = format::directory_block(5), more = format::directory_block(6);

  XattrRepairTest() {
    edit(xattrs, [](MutableByteView block) {
      format::format_block(block, format::BlockType::xattrs, file, 1);
      format::set_xattr_part(block, format::encode_xattrs({{"user.x", Bytes(10)}}));
    });
    edit_inode(file, [](InodeEditor& inode) { inode.xattr_block(xattrs.number); });
    edit_alloc_group([](auto& alloc_group) {
      alloc_group.set_used(Unit::directory_block, xattrs.number, true);
    });
  }
  // They go on in block 6, which the allocation group does not know of.
  void lengthen() {
    const Bytes row = format::encode_xattrs({{"user.x", Bytes(5000)}});
    edit(xattrs, [&row](MutableByteView block) {
      format::set_xattr_part(block, ByteView(row).first(format::xattr_part_max));
      format::set_next_xattr_block(block, more.number);
    });
    edit(more, [&row](MutableByteView block) {
      format::format_block(block, format::BlockType::xattrs, file, 1);
      format::set_xattr_part(block, ByteView(row).subspan(format::xattr_part_max));
    });
  }
};

TEST_F(XattrRepairTest, KeepAllTheirBlocks) {
  lengthen();
  EXPECT_THAT(problems(), Contains(HasSubstr("directory block 6")));
  repair_all();
  EXPECT_THAT(lines, testing::ElementsAre(HasSubstr("1 directory blocks are in use")));
}

TEST_F(XattrRepairTest, GoIfAnyOfTheirBlocksIsDamaged) {
  lengthen();
  fill_with_noise(more);
  repair_all();
  EXPECT_THAT(lines,
              Contains(HasSubstr("lost: extended attributes of inode 2, directory block 6")));
}

TEST_F(XattrRepairTest, ThatLeadInACircleGo) {
  lengthen();
  edit(more, [](MutableByteView block) { format::set_next_xattr_block(block, xattrs.number); });
  repair_all();
  EXPECT_THAT(lines, Contains(HasSubstr("extended attributes without end")));
}

TEST_F(XattrRepairTest, StayWhereTheyAre) {
  repair_all();
  EXPECT_THAT(lines, IsEmpty());
}

TEST_F(XattrRepairTest, ThatAreDamagedGoWithTheGroupsPermissions) {
  fill_with_noise(xattrs);
  repair_all();
  EXPECT_THAT(lines,
              Contains(HasSubstr("lost: extended attributes of inode 2, directory block 5")));
  const Bytes block = peek(format::inode_block(file));
  EXPECT_EQ(InodeView(block).xattr_block(), 0u);
  EXPECT_EQ(InodeView(block).mode(), 0100604u);
}

TEST_F(XattrRepairTest, OfAnotherInodeAreNotShared) {
  edit_inode(linked, [](InodeEditor& inode) { inode.xattr_block(xattrs.number); });
  repair_all();
  EXPECT_EQ(InodeView(peek(format::inode_block(linked))).xattr_block(), 0u);
  EXPECT_EQ(InodeView(peek(format::inode_block(file))).xattr_block(), xattrs.number);
}

TEST_F(XattrRepairTest, EndOfASymlinkIsMissed) {
  edit_inode(symlink, [](InodeEditor& inode) {
    inode.inline_length(format::inline_max);
    inode.size(format::inline_max + 10);
  });
  EXPECT_THAT(problems(), Contains(HasSubstr("inode 4 lacks the end of a symlink")));
  repair_all();
  EXPECT_THAT(lines, Contains(HasSubstr("lost: the last 10 bytes of symlink 4")));
  EXPECT_EQ(InodeView(peek(format::inode_block(symlink))).size(), format::inline_max);
}

TEST_F(XattrRepairTest, ThatCannotBeGo) {
  edit_inode(file, [](InodeEditor& inode) { inode.xattr_block(1ull << 60); });
  EXPECT_THAT(problems(), Contains(HasSubstr("of extended attributes, which cannot be")));
  repair_all();
}

// ---- Logs and leases ----

TEST_F(LoggedRepairTest, LogsAreReplayedFirst) {
  leave_log();
  repair_all();
  EXPECT_THAT(lines,
              ElementsAre("lost: lease 9 of mount host:/mnt is ended, with what that mount has not "
                          "written yet",
                          "repaired: inode 2 had 7 links, counted are 2"));
  EXPECT_THAT(view().leases, IsEmpty());
  EXPECT_GT(view().next_lease, lock::LeaseNumber{20});
  const auto end = wait_for(disk.read_register(lock::server_end_register));
  EXPECT_EQ(*lock::decode_server_end(end->value), lock::ServerEnd::closed);
}

TEST_F(LoggedRepairTest, ADeltaOfABlockWithAFlippedBitIsApplied) {
  leave_log();
  flip(format::inode_block(file), 999);
  repair_all();
  EXPECT_THAT(lines, Contains("repaired: inode 2: one bit was wrong"));
  EXPECT_THAT(lines, Contains("repaired: inode 2 had 7 links, counted are 2"));
}

TEST_F(LoggedRepairTest, AnOldImageDoesNotReplaceANewerBlockWithAFlippedBit) {
  leave_log(/*as_image=*/true);
  edit(format::inode_block(file), [](MutableByteView block) {
    InodeEditor(block).uid(4711);
    format::set_version(block, 100);
  });
  flip(format::inode_block(file), 999);
  repair_all();
  EXPECT_EQ(InodeView(peek(format::inode_block(file))).uid(), 4711u);
}

TEST_F(LoggedRepairTest, TheFirstHeaderOfALogFollowsFromItsFirstChunk) {
  leave_log();
  fill_with_noise(format::log_header_block(slot, 1));
  repair_all();
  EXPECT_THAT(lines, Contains("repaired: log of slot 5, block 1: written again, as its first chunk "
                              "tells it"));
  EXPECT_THAT(lines, Contains("repaired: inode 2 had 7 links, counted are 2"));
}

TEST_F(LoggedRepairTest, ADamagedLogIsGivenUp) {
  leave_log();
  fill_with_noise(format::log_header_block(slot, 0));
  fill_with_noise(format::log_header_block(slot, 1));
  repair_all();
  EXPECT_THAT(lines, Contains(AllOf(HasSubstr("lost: log of slot 5"), HasSubstr("given up"))));
  EXPECT_EQ(links_of(file), 2u) << "nothing of it was applied";
}

TEST_F(LoggedRepairTest, OfALogThatIsDamagedInTheMiddleTheBeginningCounts) {
  leave_log();
  // A header that knows of more than there is.
  const BlockId id = format::log_header_block(slot, 1);
  auto header = format::decode_log_header(peek(id), id);
  ASSERT_TRUE(header);
  header->durable = header->start + 100'000;
  const disk::Address to{disk::Segment{id.segment}, id.offset()};
  medium.poke(to, format::encode_log_header(*header));
  repair_all();
  EXPECT_THAT(lines, Contains(AllOf(HasSubstr("lost: log of slot 5"), HasSubstr("given up"))));
  EXPECT_THAT(lines, Contains("repaired: inode 2 had 7 links, counted are 2"));
}

TEST_F(LoggedRepairTest, ADamagedLogOfNobodyIsEmptied) {
  fill_with_noise(format::log_header_block(2, 0));
  repair_all();
  EXPECT_THAT(lines, ElementsAre(AllOf(HasSubstr("repaired: log of slot 2"), HasSubstr("empt"))));
}

// ---- Interruptions ----

class AbortingObserver final : public Observer {
 public:
  explicit AbortingObserver(std::uint64_t timeout) : timeout_(timeout) {}
  void progress(std::string_view phase, std::uint64_t) override { phases.emplace(phase); }
  bool wants_end() override { return asked_++ >= timeout_; }
  std::set<std::string, std::less<>> phases;

 private:
  const std::uint64_t timeout_;
  std::uint64_t asked_ = 0;
};

TEST_F(RepairTest, CanBeEndedAtAnyWriteAndBegunAgain) {
  fill_with_noise(format::inode_block(directory));
  fill_with_noise(format::inode_block(small_file));
  fill_with_noise(orphan_list);
  const sim::DiskImage damaged = medium.image();
  bool ended = true;
  std::uint64_t timeout = 0;
  for (; ended; ++timeout) {
    medium.set_image(damaged);
    AbortingObserver observer(timeout);
    const auto report = try_repair(&observer);
    ended = !report;
    if (ended) {
      EXPECT_EQ(report.error().code, Errc::interrupted);
    } else {
      EXPECT_TRUE(observer.phases.contains("inodes"));
    }
    EXPECT_TRUE(try_repair());
    EXPECT_THAT(check().problems, IsEmpty());
    EXPECT_THAT(lost_and_found(), UnorderedElementsAre(testing::Pair("#5", linked)));
  }
  EXPECT_GT(timeout, 8u);
}

class InterruptedRepairTest : public RepairTest {
 protected:
  // Ends a repair of the store as it is now at each point in turn, and repairs what is left.
  void after_each_interruption(const std::function<void()>& expect) {
    const sim::DiskImage damaged = medium.image();
    bool ended = true;
    for (std::uint64_t timeout = 0; ended; ++timeout) {
      medium.set_image(damaged);
      AbortingObserver observer(timeout);
      ended = !try_repair(&observer);
      lines.clear();
      repair_all();
      SCOPED_TRACE(timeout);
      expect();
    }
  }
};

TEST_F(InterruptedRepairTest, TheNamesOfALostRootAreFoundWhereverItWasEndedBefore) {
  give_root_an_index();
  fill_with_noise(format::inode_block(root));
  after_each_interruption([this] { EXPECT_EQ(names_in(root), whole_root); });
}

TEST_F(InterruptedRepairTest, ASegmentThatHasGotAFileIsNeverHandedOutAgain) {
  const std::uint64_t left_by_a_crash = segment + 1;
  medium.poke({disk::Segment{left_by_a_crash}, 0}, Bytes(1, std::byte{1}));
  fill_with_noise(format::inode_block(file));
  const sim::DiskImage damaged = medium.image();
  int times_owned = 0;
  bool ended = true;
  for (std::uint64_t timeout = 0; ended; ++timeout) {
    medium.set_image(damaged);
    AbortingObserver observer(timeout);
    ended = !try_repair(&observer);
    if (InodeView(peek(format::inode_block(orphan + 1))).data_segment() == 0) continue;
    ++times_owned;
    EXPECT_EQ(format::AllocGroupView(peek(format::alloc_group_block(0))).next_segment(), 2u)
        << timeout;
  }
  EXPECT_GT(times_owned, 1);
}

TEST_F(InterruptedRepairTest, NamesInFreeLeavesStayRemovedWhereverItWasEndedBefore) {
  // So long that they do not fit into the inode.
  for (char letter = 'a'; letter < 'q'; ++letter) {
    edit(letter % 2 == 0 ? left_leaf : right_leaf, [letter](MutableByteView block) {
      add(format::leaf_area(block), std::string(255, letter), linked, file_mode);
    });
  }
  const Names before = names_in(directory);
  edit(format::directory_block(4), [](MutableByteView block) {
    format::format_leaf(block, directory, 1, 0);
    add(format::leaf_area(block), "removed", file, file_mode);
  });
  edit_alloc_group([](auto& alloc_group) { alloc_group.raise_floor(1); });
  fill_with_noise(inner);
  after_each_interruption([&] {
    EXPECT_EQ(names_in(directory), before);
    EXPECT_THAT(lines, testing::Not(testing::Contains(testing::StartsWith("lost:"))));
  });
}

// ---- Indexes that are made anew ----

TEST(SortEntries, GiveEachNameACookieOfItsOwn) {
  const std::uint64_t base = format::cookie_base("a", 1);
  const SortedEntries sorted = sort_entries({{base, 10, 8, "a"},
                                             {5, 11, 8, "b"},
                                             {base, 12, 8, "a"},
                                             {format::cookie_base("c", 1) + 3, 13, 8, "c"}},
                                            1);
  EXPECT_TRUE(sorted.has_changed);
  ASSERT_EQ(sorted.entries.size(), 3u);
  ASSERT_EQ(sorted.dropped.size(), 1u);
  EXPECT_EQ(sorted.dropped[0].inode, 12u);
  for (std::size_t i = 0; i < 3; ++i) {
    const Entry& entry = sorted.entries[i];
    const std::uint64_t lowest = format::cookie_base(entry.name, 1);
    EXPECT_EQ(entry.cookie, entry.name == "c" ? lowest + 3 : lowest);
    if (i > 0) {
      EXPECT_GT(entry.cookie, sorted.entries[i - 1].cookie);
    }
  }
}

TEST(SortEntries, StayInTheirMemory) {
  std::vector<Entry> entries{{0, 10, 8, "a"}, {0, 11, 8, "b"}, {0, 12, 8, "c"}};
  const Entry* const memory = entries.data();
  EXPECT_EQ(sort_entries(std::move(entries), 1).entries.data(), memory);
}

TEST_F(RepairTest, ATreeOfManyNamesIsWhole) {
  // As many as make two levels above the leaves.
  constexpr std::uint64_t count = 4000;
  std::vector<Entry> entries;
  for (std::uint64_t i = 0; i < count; ++i) {
    entries.push_back({0, linked, file_mode >> 12, absl::StrCat(std::string(200, 'n'), i)});
  }
  const DirectoryTree tree(sort_entries(std::move(entries), hash_seed).entries, format::inline_max);
  ASSERT_EQ(tree.levels(), 3u);
  std::vector<DirectoryTree::Place> places;
  edit_alloc_group([&](format::AllocGroupEditor& alloc_group) {
    for (std::uint64_t i = 0; i < 3; ++i) alloc_group.set_used(Unit::directory_block, 1 + i, false);
    for (std::uint64_t i = 0; i < tree.blocks(); ++i) {
      places.push_back({10 + i, 2});
      alloc_group.set_used(Unit::directory_block, 10 + i, true);
    }
    alloc_group.raise_floor(1);
  });
  for (auto& [id, block] : tree.encode(directory, places)) put(id, block);
  edit_inode(directory, [&](InodeEditor& inode) {
    inode.directory_root(places.back().number);
    inode.directory_levels(3);
    inode.directory_entries(count);
  });
  edit_inode(linked, [](InodeEditor& inode) { inode.links(count); });
  EXPECT_THAT(problems(), IsEmpty());
  EXPECT_EQ(names_in(directory).size(), count);
}

}  // namespace
}  // namespace plumeria::fsck
