#include "file_system/fs/journal/journal.h"

#include <absl/strings/escaping.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <deque>
#include <random>

namespace plumeria::fs::journal_test {
namespace {

constexpr Journal::Store store{{1, 2}, 3};

JournalEntry write_of(std::uint64_t request, std::size_t size, std::uint32_t uid = 0) {
  return {.kind = CallKind::write,
          .request = request,
          .inodes = {{.inode = InodeNumber{9}, .uid = uid}},
          .data = SharedBytes(Bytes(size, static_cast<std::byte>(request)))};
}

class JournalTest : public testing::Test {
 protected:
  void SetUp() override { ASSERT_TRUE(journal_.open(store)); }
  JournalMemory memory(std::uint64_t boot = 1) {
    return {std::as_writable_bytes(std::span(words_)), boot,
            [this](std::size_t size) { return size <= memory_max_; }};
  }
  void trim() {
    journal_.trim([](std::uint64_t) { return false; });
  }

  std::vector<std::uint64_t> words_ = std::vector<std::uint64_t>(2 * Journal::size_min / 8);
  std::size_t memory_max_ = SIZE_MAX;
  Journal journal_{memory()};
};

class JournalRingTest : public JournalTest, public testing::WithParamInterface<std::size_t> {};

TEST_P(JournalRingTest, ASuccessorFindsWhatADequeHasAfterEveryStep) {
  memory_max_ = GetParam();
  std::mt19937 random(GetParam());
  std::deque<JournalEntry> model;
  Journal::Id first = journal_.next_id();
  int refusals = 0;
  for (std::uint64_t step = 1; step < 600; ++step) {
    if (model.empty() || random() % 8 < (step / 100 % 2 == 0 ? 7u : 5u)) {
      const JournalEntry entry = write_of(step, random() % 30'000);
      const std::optional<Journal::Id> id = journal_.append(entry);
      ASSERT_EQ(id.value_or(first + model.size()), first + model.size());
      if (id) model.push_back(entry);
      // Less than two entries stay unused: at the end of the ring, and before the oldest.
      ASSERT_TRUE(id || journal_.fill() > 0.5) << step;
      refusals += id ? 0 : 1;
    } else if (const std::size_t at = random() % model.size(); random() % 4 == 0) {
      journal_.made_durable(first + at);
      model[at].is_durable = true;
    } else {
      for (std::size_t i = 0; i <= at % 4; ++i, model.pop_front()) journal_.settle(first++);
    }
    trim();
    Journal successor(memory());
    ASSERT_TRUE(successor.open(store)) << step;
    ASSERT_EQ(successor.is_incomplete(), refusals > 0);
    ASSERT_TRUE(std::ranges::equal(successor.entries(), model, [](auto& found, auto& wanted) {
      return found.request == wanted.request && found.is_durable == wanted.is_durable &&
             as_text(found.data.view()) == as_text(wanted.data.view());
    })) << step;
  }
  EXPECT_GT(refusals, 0);
}
INSTANTIATE_TEST_SUITE_P(WithAndWithoutMemory, JournalRingTest,
                         testing::Values(SIZE_MAX, Journal::size_min));

TEST_F(JournalTest, PendingCallsAreRefusedForAnotherStoreAndAfterARestore) {
  journal_.append(write_of(1, 10));
  for (const Journal::Store& other : {Journal::Store{{1, 7}, 3}, Journal::Store{{1, 2}, 4}}) {
    Journal successor(memory());
    EXPECT_EQ(successor.open(other).error().code, Errc::mismatch);
    EXPECT_FALSE(successor.has_pending());
  }
  EXPECT_TRUE(Journal(memory()).has_contents());
}

TEST_F(JournalTest, WithoutPendingCallsItServesAnotherStore) {
  journal_.made_durable(*journal_.append(write_of(1, 10)));
  Journal successor(memory());
  ASSERT_TRUE(successor.open({{1, 7}, 3}));
  EXPECT_TRUE(successor.entries().empty());
}

TEST_F(JournalTest, OneOfAnotherBootIsIgnored) {
  journal_.append(write_of(1, 10));
  Journal successor(memory(/*boot=*/2));
  ASSERT_TRUE(successor.open(store));
  EXPECT_FALSE(successor.has_pending());
}

TEST_F(JournalTest, AnotherVersionAndDamageAreRefusedUntilItIsSetAside) {
  constexpr std::size_t version = 1, ends = 6, note = 9, entry = Journal::ring_start / 8;
  const std::pair<std::size_t, std::uint64_t> changes[] = {
      {version, 2}, {ends, 4},         {ends, 1u << 30}, {ends, 1ull << 62}, {note, 1u << 30},
      {entry, 0},   {entry, 1u << 30}, {entry, 5},       {entry + 1, 200}};
  for (const auto& [word, value] : changes) {
    ASSERT_TRUE(journal_.open(store));
    journal_.append(write_of(1, 10));
    words_[word] = value;
    ASSERT_FALSE(journal_.open(store)) << word << " = " << value;
    journal_.set_aside();
    EXPECT_FALSE(journal_.has_contents());
  }
}

TEST_F(JournalTest, OneUserLeavesRoomForOthersAndAllLeaveRoomForNames) {
  for (std::uint32_t uid = 1; uid <= 20; ++uid) {
    EXPECT_TRUE(uid > 3 || journal_.has_room(uid, 1000));
    while (journal_.has_room(uid, 1000)) ASSERT_TRUE(journal_.append(write_of(1, 1000, uid)));
    EXPECT_LT(journal_.fill(), uid == 1 ? 0.51 : 0.76);
  }
  journal_.settle_all();
  trim();
  EXPECT_TRUE(journal_.has_room(1, 1000));
}

TEST_F(JournalTest, ARequestIsFoundAfterARedoOrIsInDoubt) {
  journal_.doubt(3);
  journal_.append(write_of(5, 10));
  journal_.settle_all();
  journal_.trim([](std::uint64_t request) { return request == 5; });
  EXPECT_TRUE(journal_.may_have_made(5));
  EXPECT_FALSE(journal_.may_have_made(6));
  EXPECT_EQ(journal_.find(5 | Journal::resent).value().value().request, 5u);
  EXPECT_FALSE(journal_.find(4).value().has_value());
  EXPECT_EQ(journal_.find(3).error().code, Errc::io);
}

TEST_F(JournalTest, TheLastNoteOutlivesTheEntries) {
  for (const std::string_view note : {"first", "the second", "3rd"}) {
    journal_.set_note(as_bytes(note));
    journal_.clear();
    Journal successor(memory());
    ASSERT_TRUE(successor.open(store));
    EXPECT_EQ(as_text(successor.note()), note);
  }
}

// These bytes must never change. A later version has to read them too.
TEST_F(JournalTest, VersionOneIsRead) {
  const std::string header = absl::HexStringToBytes(
      "504c554d4a524e4c010000000000000001000000000000000100000000000000020000000000000003000000"
      "00000000b800000000000000");
  const std::string ring = absl::HexStringToBytes(
      "af000000000000000601010000000b000000000000000c0000000d0000000e000000000000000f0000000000"
      "0000100000000000000011000000000000001200000000000000130000000000000015000000000000001600"
      "000000000000011700000000000000180000000000000019000000000000001a000000000000001b00000000"
      "0000001c000000000000001d0000001e0000001f0000002000000001000000610100000062020000002f6304"
      "00000064617461");
  std::ranges::copy(as_bytes(header), memory().bytes.begin());
  std::ranges::copy(as_bytes(ring), memory().bytes.begin() + Journal::ring_start);
  ASSERT_TRUE(journal_.open(store));
  ASSERT_EQ(journal_.entries().size(), 1u);
  const JournalEntry call = journal_.entries().front();
  const InodeState& file = call.file();
  EXPECT_EQ(call.kind, CallKind::write);
  EXPECT_EQ(call.author, (Author{.process = 12, .uid = 13, .group = 14}));
  EXPECT_EQ(call.lease, lock::LeaseNumber{15});
  EXPECT_EQ(
      std::tuple(call.flags, call.request, call.lock_mark, call.time, call.offset, call.length),
      std::tuple(1u, 11u, 16u, 17, 18u, 19u));
  EXPECT_EQ(std::tuple(file.inode, file.generation, file.is_new, file.logged, file.before),
            std::tuple(InodeNumber{21}, 22u, true, 23, 24));
  EXPECT_EQ(std::tuple(file.ctime, file.mtime, file.atime, file.size), std::tuple(25, 26, 27, 28u));
  EXPECT_EQ(std::tuple(file.mode, file.uid, file.gid, file.links), std::tuple(29u, 30u, 31u, 32u));
  EXPECT_EQ(call.name + call.new_name + call.path, "ab/c");
  EXPECT_EQ(as_text(call.data.view()), "data");
  EXPECT_FALSE(call.is_durable);
}

}  // namespace
}  // namespace plumeria::fs::journal_test
