#include "node/fuse/watchdog/cache_register.h"

#include <absl/strings/str_cat.h>
#include <fcntl.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <signal.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstdio>
#include <map>
#include <random>
#include <set>

#include "node/fuse/events/ghosts.h"
#include "node/fuse/protocol/encode.h"
#include "node/fuse/protocol/wire.h"
#include "node/fuse/timeouts.h"
#include "node/fuse/watchdog/register_keeper.h"

namespace plumeria::fuse::cache_register_test {
namespace {

ByteView view_of(const auto& value) { return std::as_bytes(std::span(&value, 1)); }

TEST(CacheRegisterTest, OpenFilesComeFirstUnlessTheyMayBeDirtyAndClosedOnesShowNoPages) {
  CacheRegister shared = CacheRegister::map().value();
  shared.replying({FUSE_CREATE, 1}, view_of(fuse_entry_out{.nodeid = 2}));
  shared.replying({FUSE_SYMLINK, 1}, view_of(fuse_entry_out{.nodeid = 3}));
  shared.replying({.opcode = FUSE_TMPFILE, .node = 1, .open_flags = O_RDWR},
                  view_of(fuse_entry_out{.nodeid = 4}));
  shared.replying({FUSE_OPEN, 4}, view_of(fuse_open_out{}));
  for (const std::uint64_t node : {2, 4}) shared.heard(FUSE_RELEASE, node, Arguments(ByteView()));
  shared.replying({FUSE_LOOKUP, 1}, view_of(fuse_entry_out{.nodeid = 5}));
  shared.replying({FUSE_OPEN, 5}, view_of(fuse_open_out{}));
  EXPECT_EQ(shared.nodes().front().node, 5u);
  EXPECT_EQ(shared.nodes().back().node, 4u);
  EXPECT_THAT(shared.nodes(),
              testing::UnorderedElementsAre(CachedNode{2, false}, CachedNode{3, true},
                                            CachedNode{4, true}, CachedNode{5, true}));
}

TEST(CacheRegisterTest, ItHasTheInodesThatHaveLookups) {
  CacheRegister shared = CacheRegister::map().value();
  std::map<std::uint64_t, std::uint64_t> lookups;
  std::mt19937 random(1);
  for (int step = 0; step < 5000; ++step) {
    const std::uint64_t node = random() % 100;
    if (lookups.contains(node) && random() % 4 != 0) {
      const std::uint64_t count = 1 + random() % lookups[node];
      const struct {
        fuse_batch_forget_in in;
        fuse_forget_one one;
      } batch{{.count = 1}, {node, count}};
      if (step % 2 == 0) shared.heard(FUSE_BATCH_FORGET, 0, Arguments(view_of(batch)));
      if (step % 2 == 1) shared.heard(FUSE_FORGET, node, Arguments(view_of(count)));
      if ((lookups[node] -= count) == 0) lookups.erase(node);
    } else if (step % 2 == 0) {
      shared.replying({FUSE_LOOKUP, 1}, view_of(fuse_entry_out{.nodeid = node}));
      ++lookups[node];
    } else {
      Bytes listing;
      append_entry_plus(listing, {.name = ".."}, {.nodeid = 1000});
      for (const std::uint64_t named : {node, node / 2}) {
        append_entry_plus(listing, {.name = std::string(1 + random() % 20, 'n')},
                          {.nodeid = named});
        ++lookups[named];
      }
      shared.replying({FUSE_READDIRPLUS, 1}, listing);
    }
    lookups.erase(0);
    ASSERT_EQ(shared.nodes().size(), lookups.size());
    for (const CachedNode& one : shared.nodes()) ASSERT_TRUE(lookups.contains(one.node));
  }
}

// A complete register, and the replies of a daemon to it.
class CompleteRegisterTest : public testing::Test {
 protected:
  CompleteRegisterTest() { prepare(shared_); }

  static void prepare(CacheRegister& shared) {
    shared.add_inode(root, 1, 0, S_IFDIR);
    shared.risks().renew({.lost = mount::Risks()});
  }
  static fuse_entry_out entry(std::uint64_t node, std::uint32_t mode = S_IFREG,
                              Duration timeout = 1s) {
    const fs::Attributes file{.inode = fs::InodeNumber{node}, .generation = 7, .mode = mode};
    return encode_entry(file, {.name = timeout});
  }
  void look_up(std::uint64_t parent, const std::string& name, const fuse_entry_out& found) {
    const Arguments arguments(as_bytes(std::string_view(name.c_str(), name.size() + 1)));
    shared_.replying({.opcode = FUSE_LOOKUP, .node = parent, .arguments = arguments},
                     view_of(found));
  }
  void rename(const std::string& from, std::uint64_t new_parent, const std::string& to,
              std::uint32_t flags = 0) {
    const fuse_rename2_in in{new_parent, flags};
    const std::string bytes = std::string(as_text(view_of(in))) + from + '\0' + to + '\0';
    shared_.replying(
        {.opcode = FUSE_RENAME2, .node = root, .arguments = Arguments(as_bytes(bytes))}, {});
  }
  void open(std::uint64_t node, std::uint64_t handle, std::uint64_t unique) {
    shared_.replying({FUSE_OPEN, node, unique, O_RDWR}, view_of(fuse_open_out{.fh = handle}));
  }
  SavedSession save() const { return shared_.save(device_, /*is_snapshot=*/false).value(); }
  // Each is "PARENT/TEXT INODE", followed by "former" and "long" if it is so.
  std::set<std::string> names() const {
    const SavedSession saved = save();
    std::set<std::string> all;
    for (const SavedName& one : saved.names) {
      const bool is_long = std::ranges::any_of(saved.old_names, [&](const SavedLink& old) {
        return old.name == one.link.name && old.inode == one.link.inode;
      });
      all.insert(absl::StrCat(raw(one.link.parent), "/", one.link.name, " ", raw(one.link.inode),
                              one.is_current ? "" : " former", is_long ? " long" : ""));
    }
    return all;
  }

  static constexpr std::uint64_t root = FUSE_ROOT_ID;
  const SavedDevice device_{.root_node = root, .root = root};
  CacheRegister shared_ = CacheRegister::map(/*is_complete=*/true).value();
};

TEST_F(CompleteRegisterTest, ARenameTakesTheTimeoutAlongAndLeavesAFormerName) {
  look_up(root, "a", entry(2, S_IFREG, long_timeout));
  look_up(root, "b", entry(3));
  rename("a", root, "b");
  EXPECT_THAT(names(), testing::ElementsAre("1/a 2 long", "1/b 2 long", "1/b 3 former"));
}

TEST_F(CompleteRegisterTest, TheRenameOfAGhostMovesNoFile) {
  look_up(root, "a", entry(2));
  look_up(root, "a", entry(events::first_ghost));
  rename("a", root, "b");
  EXPECT_THAT(names(), testing::Not(testing::Contains(testing::StartsWith("1/b 2"))));
}

TEST_F(CompleteRegisterTest, OnlyTheNewestNameOfAFileIsItsLast) {
  const auto last_names = [](const SavedSession& saved) {
    std::vector<std::string> last;
    for (const SavedName& one : saved.names) {
      if (one.is_last) last.push_back(one.link.name);
    }
    return last;
  };
  look_up(root, "removed", entry(2));
  const std::uint64_t lookups = 1;
  shared_.heard(FUSE_FORGET, 2, Arguments(view_of(lookups)));
  look_up(root, "temporary", entry(2));
  EXPECT_THAT(last_names(save()), testing::ElementsAre("temporary"));
  rename("temporary", root, "final");
  look_up(root, "link", entry(2));
  look_up(root, "final", entry(2));
  EXPECT_THAT(last_names(save()), testing::ElementsAre("final"));

  CacheRegister successor = CacheRegister::map(/*is_complete=*/true).value();
  prepare(successor);
  successor.inherit(save(), device_);
  EXPECT_THAT(last_names(successor.save(device_, /*is_snapshot=*/false).value()),
              testing::ElementsAre("final"));
}

TEST_F(CompleteRegisterTest, AnExchangeGivesBothNames) {
  look_up(root, "a", entry(2));
  look_up(root, "b", entry(3));
  rename("a", root, "b", RENAME_EXCHANGE);
  EXPECT_THAT(names(), testing::ElementsAre("1/a 2 former", "1/a 3", "1/b 2", "1/b 3 former"));
}

TEST_F(CompleteRegisterTest, NamesOfAllLengthsAreKept) {
  std::set<std::string> given;
  for (std::size_t length = 1; length <= fs::name_max; ++length) {
    look_up(root, std::string(length, 'n'), entry(length + 1));
    given.insert(absl::StrCat("1/", std::string(length, 'n'), " ", length + 1));
  }
  EXPECT_EQ(names(), given);
}

TEST_F(CompleteRegisterTest, ADirectoryHasNoParentWhileItHasTwoNames) {
  look_up(root, "a", entry(2, S_IFDIR));
  look_up(root, "b", entry(3, S_IFDIR));
  rename("a", 3, "a");
  EXPECT_THAT(names(), testing::ElementsAre("0/2 2 former", "1/b 3"));
  shared_.prune_names([](const auto& name) { return name.parent != root || name.text != "a"; });
  EXPECT_THAT(names(), testing::ElementsAre("1/b 3", "3/a 2"));
}

TEST_F(CompleteRegisterTest, ADirectoryHasNoParentIfARenameMayHaveTakenItForAnother) {
  look_up(root, "a", entry(2, S_IFDIR));
  look_up(root, "a", entry(3, S_IFDIR));
  look_up(root, "b", entry(4, S_IFDIR));
  shared_.add_former_name(4, "c", 2);
  rename("a", 4, "c");
  EXPECT_THAT(names(), testing::ElementsAre("0/2 2 former", "0/3 3 former", "1/b 4"));
}

TEST_F(CompleteRegisterTest, PruningKeepsUpWithNewNames) {
  for (int round = 0; round < 50; ++round) {
    for (int i = 0; i < 1000; ++i) look_up(root, absl::StrCat(round, "-", i), entry(2));
    shared_.prune_names([](const auto&) { return false; });
    ASSERT_LE(save().names.size(), 1000u);
  }
}

TEST_F(CompleteRegisterTest, ANewGenerationCountsOnlyOnceItsReplyIsSent) {
  look_up(root, "a", entry(2));
  fuse_entry_out another = entry(2, S_IFDIR);
  another.generation = 1ull << 40;
  look_up(root, "b", another);
  EXPECT_EQ(save().inodes.at(0).generation, 7u);
  shared_.replied();
  const SavedInode inode = save().inodes.at(0);
  EXPECT_EQ(inode.generation, another.generation);
  EXPECT_TRUE(inode.is_reused && inode.is_directory);
}

TEST_F(CompleteRegisterTest, TheLastHandleIsKnownByItsRequest) {
  look_up(root, "a", entry(2));
  open(2, /*handle=*/5, /*unique=*/10);
  open(2, /*handle=*/6, /*unique=*/12);
  EXPECT_EQ(shared_.handle_opened_by(12 | resend_bit), 6u);
  EXPECT_EQ(shared_.handle_opened_by(14 | resend_bit), 0u);
  shared_.heard(FUSE_RELEASE, 2, Arguments(view_of(fuse_release_in{.fh = 6})));
  EXPECT_THAT(save().mount.handles,
              testing::ElementsAre(fs::Handle{fs::HandleId{5}, fs::InodeNumber{2}, 7, true, true}));
}

TEST_F(CompleteRegisterTest, ADoubtedInodeGoesAfterThreeMissesWithoutALookup) {
  for (int i = 0; i < 3; ++i) look_up(root, "a", entry(2));
  const auto doubt = [this] {
    shared_.heard(FUSE_FORGET, 2, Arguments(view_of(std::uint64_t{1})));
  };
  doubt();
  EXPECT_FALSE(shared_.resolve_doubt(2, true) || shared_.resolve_doubt(2, true));
  look_up(root, "a", entry(2));
  EXPECT_FALSE(shared_.resolve_doubt(2, true));
  EXPECT_THAT(shared_.doubted(), testing::IsEmpty());
  doubt();
  EXPECT_FALSE(shared_.resolve_doubt(2, true) || shared_.resolve_doubt(2, true));
  EXPECT_TRUE(shared_.resolve_doubt(2, true));
  EXPECT_THAT(save().inodes, testing::IsEmpty());
}

TEST_F(CompleteRegisterTest, ASuccessorInheritsAllOfIt) {
  look_up(root, "directory", entry(2, S_IFDIR));
  look_up(2, "old", entry(3, S_IFREG, long_timeout));
  look_up(2, "link", entry(4, S_IFLNK));
  fuse_entry_out placeholder = entry(3);
  placeholder.nodeid = (1ull << 63) + 9;
  look_up(root, "renamed", placeholder);
  open(3, /*handle=*/5, /*unique=*/10);
  const SavedSession saved = save();
  EXPECT_EQ(saved.placeholders_given, 9u);
  CacheRegister next = CacheRegister::map(/*is_complete=*/true).value();
  prepare(next);
  EXPECT_THAT(gaps_of_register(saved, next.save(device_, false).value()), testing::SizeIs(13));
  next.inherit(saved, device_);
  EXPECT_THAT(gaps_of_register(saved, next.save(device_, false).value()), testing::IsEmpty());
  EXPECT_EQ(next.save(device_, false).value().old_names.size(), 1u);
}

TEST_F(CompleteRegisterTest, MarksCountUntilTheNextReport) {
  const fs::InodeNumber file{2};
  RiskRegister& risks = shared_.risks();
  risks.renew({.lost = mount::Risks{.losses = {{file, 7, /*of_changes=*/false}}}});
  risks.mark(fs::Loss{file, 7});
  risks.mark(fs::Author{.process = 9});
  EXPECT_THAT(save().lost->losses, testing::ElementsAre(fs::Loss{file, 7}));
  EXPECT_THAT(save().lost->authors, testing::ElementsAre(fs::Author{.process = 9}));
  risks.renew({.lost = mount::Risks()});
  EXPECT_TRUE(save().lost->losses.empty() && save().lost->authors.empty());
  risks.withdraw();
  EXPECT_FALSE(shared_.save(device_, false));
}

// The child gives the kernel one new file after the other, and publishes how many it has "sent".
TEST_F(CompleteRegisterTest, AWriterThatIsKilledLeavesAllThatItHasSent) {
  const auto name_of = [](std::uint64_t node) {
    return absl::StrCat(node, std::string(node % 60, 'n'));
  };
  const os::SharedMemory memory = os::SharedMemory::map(8).value();
  auto& sent = *new (memory.data()) std::atomic<std::uint64_t>(root);
  const pid_t writer = ::fork();
  for (std::uint64_t node = root + 1; writer == 0; sent = node++) {
    look_up(root, name_of(node), entry(node));
    open(node, /*handle=*/node, /*unique=*/2 * node);
    shared_.risks().mark(fs::Loss{fs::InodeNumber{node}, 7});
    if (node == 100'000) ::pause();
  }
  while (sent < 2000) continue;
  ::kill(writer, SIGKILL);
  ::waitpid(writer, nullptr, 0);
  const SavedSession saved = save();
  for (const SavedName& one : saved.names) ASSERT_EQ(one.link.name, name_of(raw(one.link.inode)));
  for (const std::size_t count :
       {saved.inodes.size(), saved.names.size(), saved.handles.size(), saved.lost->losses.size()}) {
    EXPECT_THAT(count, testing::AnyOf(sent - root, sent - root + 1));
  }
}

}  // namespace
}  // namespace plumeria::fuse::cache_register_test
