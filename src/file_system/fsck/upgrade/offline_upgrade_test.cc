// The upgrade of a store as release 1.1 has left it, also when the power fails at any write.
#include "file_system/fsck/upgrade/offline_upgrade.h"

#include "file_system/fsck/repair/test_repair.h"
#include "file_system/fsck/scan/superblocks.h"
#include "schema/format/expected_data.h"
#include "schema/format/quota.h"

namespace plumeria::fsck::test_store {
namespace {

// A store with an unreplayed log, and with a tree whose limit is exactly its usage. It has more
// files than one record can change.
class OldStore final : public LoggedRepairTest {
 public:
  static constexpr format::QuotaId tree{2};
  static constexpr std::uint64_t first_added = 40, added = 70;
  static constexpr format::Amount old_usage{(2 + added) * block_size, 2 + added};

  OldStore() {
    const Bytes superblock = format::encode_superblock(
        {.features = format::feature_long_links | format::feature_logged_data,
         .log_size = wal::log_size_min,
         .lease_milliseconds = 10000,
         .hash_seed = hash_seed,
         .has_spare = true});
    medium.poke({disk::Segment{format::superblock_segment}, 0}, superblock);
    medium.poke({disk::Segment{format::spare_superblock_segment}, 0}, superblock);
    for (std::uint64_t number = first_added; number < first_added + added; ++number) {
      add_file(number);
    }
    edit_inode(linked, [](InodeEditor& inode) { inode.quota_id(tree); });
    edit_inode(directory, [](InodeEditor& inode) {
      inode.quota_id(tree);
      inode.is_quota_root(true);
      inode.segment_bytes(3 * block_size);
      inode.directory_entries(names + added);
    });
    edit(format::account_block(tree), [](MutableByteView block) {
      format::set_version(block, 1);
      format::set_account(block, tree, {old_usage, old_usage, directory, "/directory"});
    });
    leave_log();
    // The record of the log changes the inode's links, and so makes this right.
    edit_inode(root, [](InodeEditor& inode) {
      for (const char* name : {"3", "4", "5", "6", "7"}) {
        add(inode.inline_area(), name, file, file_mode);
      }
      inode.directory_entries(11);
    });
  }

  // Returns nothing if the power fails meanwhile.
  std::optional<Status> upgrade() {
    if (!medium.power_is_on()) medium.power_on();
    sim::Node& process = simulation.add_node(absl::StrCat("upgrade ", ++attempts_));
    const auto opened = medium.open(process);
    std::optional<Status> outcome =
        simulation.try_run(process, upgrade_on(process.world(), *opened));
    medium.never_cut_power();
    return outcome;
  }

  // Works after a power cut too, which has ended the machine's own process.
  Report check_anew() {
    if (!medium.power_is_on()) medium.power_on();
    sim::Node& process = simulation.add_node(absl::StrCat("check ", ++attempts_));
    const auto opened = medium.open(process);
    return simulation.run(process, run(process.world(), *opened, {})).value();
  }

  ReleaseNumber release() {
    return lock::decode_view(medium.peek_register(lock::view_register)->value)->release;
  }
  format::Superblock superblock() {
    return *format::decode_superblock(peek(format::superblock_id));
  }
  format::Account account() { return format::account_of(peek(format::account_block(tree))); }
  format::ExpectedData expected(std::uint64_t number) {
    return format::ExpectedData::of(InodeView(peek(format::inode_block(number))));
  }
  bool has_any_expected_data() { return !expected(small_file).empty(); }

  void expect_upgraded() {
    EXPECT_EQ(release(), own_release);
    EXPECT_FALSE(may_have_old_files(superblock()));
    EXPECT_THAT(check_anew().problems, IsEmpty());
    EXPECT_EQ(links_of(file), 7U);
    EXPECT_EQ(expected(small_file).sentinel(0), block_size - 1);
    EXPECT_THAT(expected(large_file).ranges(),
                ::testing::ElementsAre(format::ExpectedData::Range{0, block_size}));
    for (std::uint64_t number = first_added; number < first_added + added; ++number) {
      EXPECT_EQ(expected(number).sentinel(0), 99U) << number;
      EXPECT_TRUE(InodeView(peek(format::inode_block(number))).quota_tag().charges_blocks);
    }
    EXPECT_EQ(account().granted, (old_usage + format::Amount{2 * block_size, 0}));
    EXPECT_EQ(account().limit, old_usage);
  }

  using LoggedRepairTest::fill_with_noise;

 private:
  void TestBody() override {}

  static Task<Status> upgrade_on(World own, disk::VirtualDisk& opened) {
    CO_TRY(const format::Superblock found, co_await read_superblock(opened));
    OfflineUpgrade offline(own, opened, found, /*is_shared=*/false, nullptr);
    const Status begun = co_await offline.begin();
    co_return co_await offline.finish(begun);
  }

  // The file has 100 bytes, and the rest of its block is not zero either.
  void add_file(std::uint64_t number) {
    edit(format::inode_block(number), [number](MutableByteView block) {
      format::format_block(block, format::BlockType::inode, number, 1);
      InodeEditor inode(block);
      inode.mode(file_mode);
      inode.links(1);
      inode.size(100);
      inode.small(0, number);
      inode.quota_id(tree);
    });
    medium.poke({small_segment, number * block_size}, Bytes(block_size, std::byte{3}));
    edit_alloc_group([number](format::AllocGroupEditor& group) {
      group.set_used(Unit::inode, number, true);
      group.set_used(Unit::small_block, number, true);
    });
    const std::string name = absl::StrCat(number);
    const bool is_left =
        format::cookie_base(name, hash_seed) < format::low_cookie(peek(right_leaf));
    edit(is_left ? left_leaf : right_leaf,
         [&](MutableByteView block) { add(format::leaf_area(block), name, number, file_mode); });
  }

  int attempts_ = 0;
};

TEST(OfflineUpgrade, FilesGetExpectedDataAndAQuotaIsChargedBeyondItsLimit) {
  OldStore store;
  ASSERT_EQ(store.release(), ReleaseNumber::older);
  ASSERT_THAT(store.check_anew().problems, IsEmpty());
  for (int round = 0; round < 2; ++round) {
    ASSERT_TRUE(store.upgrade().value());
    store.expect_upgraded();
  }
}

TEST(OfflineUpgrade, SurvivesPowerCutAtEveryWrite) {
  int writes = 0;
  for (;; ++writes) {
    SCOPED_TRACE(writes);
    OldStore store;
    store.medium.cut_power_after(writes);
    if (const std::optional<Status> outcome = store.upgrade()) {
      ASSERT_TRUE(*outcome) << outcome->error().message();
      break;
    }
    if (store.release() == own_release) store.expect_upgraded();
    // A program of release 1.1 would leave expected data untrue.
    if (store.has_any_expected_data()) {
      EXPECT_NE(store.superblock().features & format::feature_expected_data, 0U);
    }
    // The two copies of the superblock are written one after the other.
    EXPECT_THAT(store.check_anew().problems, ::testing::Each(::testing::HasSubstr("superblock")));
    ASSERT_TRUE(store.upgrade().value());
    store.expect_upgraded();
  }
  EXPECT_GT(writes, static_cast<int>(OldStore::added));
}

TEST(OfflineUpgrade, ADamagedLogIsLeftToARepair) {
  OldStore store;
  store.fill_with_noise(format::log_header_block(5, 0));
  store.fill_with_noise(format::log_header_block(5, 1));
  const Status outcome = store.upgrade().value();
  ASSERT_FALSE(outcome);
  EXPECT_EQ(outcome.error().code, Errc::corrupt);
  EXPECT_EQ(store.release(), ReleaseNumber::older);
  EXPECT_EQ(store.superblock().features & format::feature_expected_data, 0U);
}

TEST(OfflineUpgrade, AnUnreadableInodeDoesNotKeepTheStoreClosed) {
  OldStore store;
  store.medium.decay({disk::Segment{format::inode_segment}, OldStore::first_added * block_size});
  ASSERT_TRUE(store.upgrade().value());
  EXPECT_EQ(store.release(), own_release);
  EXPECT_TRUE(may_have_old_files(store.superblock()));
}

TEST(OfflineUpgrade, DamageOfSomeFilesDoesNotKeepTheOthersBack) {
  OldStore store;
  store.fill_with_noise(format::inode_block(OldStore::first_added));
  store.fill_with_noise(format::account_block(OldStore::tree));
  store.medium.decay({small_segment, (OldStore::first_added + 1) * block_size});
  const Bytes damaged = store.peek(format::account_block(OldStore::tree));
  ASSERT_TRUE(store.upgrade().value());
  EXPECT_EQ(store.release(), own_release);
  EXPECT_EQ(store.peek(format::account_block(OldStore::tree)), damaged);
  EXPECT_TRUE(store.expected(OldStore::first_added + 1).empty());
  EXPECT_FALSE(store.expected(OldStore::first_added + 2).empty());
}

}  // namespace
}  // namespace plumeria::fsck::test_store
