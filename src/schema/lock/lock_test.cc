#include <gtest/gtest.h>

#include <random>

#include "runtime/base/number.h"
#include "runtime/base/testing/test_random.h"
#include "schema/lock/lease_clock.h"
#include "schema/lock/messages.h"
#include "schema/lock/name.h"
#include "schema/lock/test_items.h"
#include "schema/lock/view.h"

namespace plumeria::lock {
namespace {

TEST(ModeTest, OnlySharedGoesWithShared) {
  struct Row {
    Mode held, wanted;
    bool compatible, covers;
  };
  constexpr Row rows[] = {
      {Mode::none, Mode::none, true, true},
      {Mode::none, Mode::shared, true, false},
      {Mode::none, Mode::exclusive, true, false},
      {Mode::shared, Mode::none, true, true},
      {Mode::shared, Mode::shared, true, true},
      {Mode::shared, Mode::exclusive, false, false},
      {Mode::exclusive, Mode::none, true, true},
      {Mode::exclusive, Mode::shared, false, true},
      {Mode::exclusive, Mode::exclusive, false, true},
  };
  for (const Row& row : rows) {
    EXPECT_EQ(compatible(row.held, row.wanted), row.compatible)
        << mode_name(row.held) << " " << mode_name(row.wanted);
    EXPECT_EQ(covers(row.held, row.wanted), row.covers)
        << mode_name(row.held) << " " << mode_name(row.wanted);
  }
}

TEST(LeaseClockTest, ClerkStopsBeforeServerExpiresEvenWithTheFastestServerClock) {
  for (Duration duration : {Duration(100ms), Duration(2s), Duration(10s), Duration(1h)}) {
    const LeaseTerms terms{duration, 1050};
    const TimePoint sent{5s};
    // The server received it at once and its clock runs 5 % faster than the clerk's.
    const Duration server_wait = lease_expires_at(TimePoint{}, duration) - TimePoint{};
    const auto clerk_time_at_expiry = sent + server_wait * 1000 / 1050;
    EXPECT_LE(lease_deadline(sent, terms), clerk_time_at_expiry);
    EXPECT_LT(lease_usable_until(sent, terms), lease_deadline(sent, terms));
    EXPECT_LT(renew_after(terms), duration / 3);
  }
}

View example_view() {
  View view;
  view.epoch = Epoch{7};
  view.next_lease = LeaseNumber{40};
  view.lease_duration = 10s;
  view.leases = {
      {.lease = LeaseNumber{4}, .state = LeaseState::live, .is_server = true, .label = "server"},
      {.lease = LeaseNumber{9},
       .state = LeaseState::recovering,
       .slot = 0,
       .instance = 77,
       .recoverer = LeaseNumber{4},
       .label = "host:/mnt"},
      {.lease = LeaseNumber{39}, .state = LeaseState::expired, .in_process = true, .slot = 2},
  };
  return view;
}

TEST(ViewTest, SurvivesEncoding) {
  const View view = example_view();
  auto decoded = decode_view(encode_view(view));
  ASSERT_TRUE(decoded.has_value()) << decoded.error().message();
  EXPECT_EQ(*decoded, view);
}

TEST(ViewTest, KeepsItsCoordinatorOwnersAndRevokedCertificates) {
  View view = example_view();
  view.coordinator = {
      .address = "host:7", .beat = WallTime{99}, .is_provisional = true, .lease = LeaseNumber{4}};
  view.add({.owner = Principal{5}, .is_read_only = true});
  view.revoked = {CertificateId{9}, CertificateId{3}};
  EXPECT_EQ(decode_view(encode_view(view)).value(), view);
}

TEST(ViewTest, ALaterReleaseKeepsThisProgramOut) {
  View view = example_view();
  for (const ReleaseNumber release : {ReleaseNumber{0x36}, previous_release, own_release}) {
    view.release = release;
    EXPECT_EQ(decode_view(encode_view(view)).value(), view);
  }
  view.release = ReleaseNumber{static_cast<std::uint64_t>(own_release) + 1};
  EXPECT_EQ(decode_view(encode_view(view)).error().code, Errc::version);
}

TEST(ViewTest, TheLargestFitsIntoARegister) {
  View view;
  while (view.leases.size() < leases_max) view.add({.label = std::string(label_size_max, 'x')});
  view.coordinator.address.assign(server_address_max, 'x');
  view.revoked.assign(revoked_max, CertificateId{1});
  EXPECT_LE(encode_view(view).size(), 1u << 20);
}

TEST(ViewTest, EveryDamagedByteIsFound) {
  const Bytes good = encode_view(example_view());
  for (std::size_t i = 0; i < good.size(); ++i) {
    Bytes bad = good;
    bad[i] ^= std::byte{0x10};
    EXPECT_FALSE(decode_view(bad).has_value()) << i;
    EXPECT_FALSE(decode_view(ByteView(good).first(i)).has_value()) << i;
  }
}

TEST(ViewTest, NewLeasesGetTheLowestFreeSlotAndANewNumber) {
  View view = example_view();
  EXPECT_EQ(view.lowest_free_slot(), 1u);
  LeaseRecord& added = view.add({.slot = view.lowest_free_slot(), .label = std::string(500, 'x')});
  EXPECT_EQ(raw(added.lease), 40u);
  EXPECT_EQ(added.label.size(), label_size_max);
  EXPECT_EQ(view.lowest_free_slot(), 3u);
  view.remove(LeaseNumber{9});
  EXPECT_EQ(view.lowest_free_slot(), 0u);
  EXPECT_EQ(view.find(LeaseNumber{9}), nullptr);
  EXPECT_NE(view.find(LeaseNumber{39}), nullptr);
}

TEST(MessagesTest, TheHeaderCarriesThePositionOfTheStore) {
  Outbox outbox;
  outbox.add(Ping{});
  const Header header{.position = {1, 2, 4, 3}};
  EXPECT_EQ(decode_message(outbox.take(header).at(0), Direction::from_clerk)->header, header);
}

TEST(SeenPositionTest, ALateMessageDoesNotTakeItBack) {
  SeenPosition seen;
  seen.update({.incarnation = 1, .id = 9, .count = 7});
  seen.update({.incarnation = 1, .id = 9, .count = 6});
  EXPECT_EQ(seen.get().count, 7u);
  seen.update({.incarnation = 2, .id = 5, .count = 1});
  seen.update({.incarnation = 1, .id = 9, .count = 8});
  seen.update({});
  EXPECT_EQ(seen.get(), (StorePosition{2, 5, 1, 0}));
}

TEST(ProgramNameTest, TableAndNameTogetherAreTheLock) {
  EXPECT_EQ(lock_of({"a", "b"}), lock_of({"a", "b"}));
  EXPECT_NE(lock_of({"a", "b"}), lock_of({"b", "a"}));
  EXPECT_NE(lock_of({"a", "bc"}), lock_of({"ab", "c"}));
  EXPECT_EQ(lock_of({"a", "b"}).lock_class, LockClass::program);
  EXPECT_TRUE(is_valid({"t", std::string(program_name_max, 'x')}));
  EXPECT_TRUE(is_valid({"t", std::string("\0\xff", 2)}));
  EXPECT_FALSE(is_valid({"t", std::string(program_name_max + 1, 'x')}));
  EXPECT_FALSE(is_valid({"t", ""}));
  EXPECT_FALSE(is_valid({"", "n"}));
  EXPECT_FALSE(is_valid({std::string("a\0", 2), "n"}));
}

Bytes encode_one(const std::vector<Item>& items, Direction direction) {
  Outbox outbox;
  for (const Item& item : items) outbox.add(item);
  auto messages = outbox.take({direction, Epoch{5}, LeaseNumber{6}});
  EXPECT_EQ(messages.size(), 1u);
  return messages.at(0);
}

TEST(MessagesTest, EveryKindOfItemHasAnExample) {
  std::vector<bool> has_example(std::variant_size_v<Item>);
  for (const Item& item : clerk_items()) has_example[item.index()] = true;
  for (const Item& item : server_items()) has_example[item.index()] = true;
  for (std::size_t kind = 0; kind < has_example.size(); ++kind) {
    EXPECT_TRUE(has_example[kind]) << "alternative " << kind << " of Item";
  }
}

TEST(MessagesTest, EveryItemSurvivesEncoding) {
  for (Direction direction : {Direction::from_clerk, Direction::from_server}) {
    const auto items = direction == Direction::from_clerk ? clerk_items() : server_items();
    auto message = decode_message(encode_one(items, direction), direction);
    ASSERT_TRUE(message.has_value()) << message.error().message();
    EXPECT_EQ(message->header, (Header{direction, Epoch{5}, LeaseNumber{6}}));
    EXPECT_EQ(message->items, items);
    for (const Item& item : items) EXPECT_FALSE(to_string(item).empty());
  }
}

TEST(MessagesTest, ItemsOfTheOtherDirectionAreGarbage) {
  EXPECT_FALSE(
      decode_message(encode_one(clerk_items(), Direction::from_server), Direction::from_server)
          .has_value());
  EXPECT_FALSE(
      decode_message(encode_one(clerk_items(), Direction::from_clerk), Direction::from_server)
          .has_value());
}

TEST(MessagesTest, AnUnknownItemIsNotSkippedButNamed) {
  Bytes bytes = encode_one({Ping{}, Ping{}}, Direction::from_clerk);
  bytes.back() = std::byte{62};
  const Error error = decode_message(bytes, Direction::from_clerk).error();
  EXPECT_EQ(error.code, Errc::version);
  EXPECT_NE(error.message().find("item 62"), std::string::npos);
}

bool decodes(const Release& release) {
  return decode_message(encode_one({release}, Direction::from_clerk), Direction::from_clerk)
      .has_value();
}

TEST(MessagesTest, TheLargestDeltaFitsIntoAMessageAndALargerOneIsGarbage) {
  const SharedBytes part(Bytes(delta_bytes_max / delta_runs_max));
  Release release{some_name, Sequence{1}, Mode::none, {}, Delta{}, 1, some_image()};
  release.image->block.resize(image_size_max);
  release.delta->size = 1u << 30;
  std::vector<Delta::Run>& runs = release.delta->runs;
  for (std::uint64_t i = 0; i < delta_runs_max; ++i) runs.push_back({i << 20, part});
  EXPECT_TRUE(decodes(release));
  runs.back().bytes = SharedBytes(Bytes(part.size() + 1));
  EXPECT_FALSE(decodes(release)) << "one byte more";
  runs.back().bytes = part.slice(0, 1);
  runs.push_back({delta_runs_max << 20, part.slice(0, 1)});
  EXPECT_FALSE(decodes(release)) << "one run more";
}

TEST(MessagesTest, AnImpossibleDeltaIsGarbage) {
  const Release good{some_name, Sequence{1}, Mode::none, {}, some_delta()};
  ASSERT_TRUE(decodes(good));
  std::vector<Release> bad(8, good);
  bad[0].delta->runs[1].offset = 3;
  bad[1].delta->runs[2].offset = ~std::uint64_t{0} - 1;
  bad[2].delta->runs[0].bytes = SharedBytes();
  bad[3].delta->size = std::uint64_t{1} << 63;
  bad[4].name.lock_class = LockClass::program;
  bad[5].range = all_bytes;
  bad[6].delta->size = 4096;
  bad[7].delta->base = ~std::uint64_t{0};
  for (std::size_t i = 0; i < bad.size(); ++i) EXPECT_FALSE(decodes(bad[i])) << i;
}

TEST(MessagesTest, EveryCutIsRefusedOrShorter) {
  for (Direction direction : {Direction::from_clerk, Direction::from_server}) {
    const auto items = direction == Direction::from_clerk ? clerk_items() : server_items();
    const Bytes whole = encode_one(items, direction);
    for (std::size_t size = 0; size < whole.size(); ++size) {
      auto message = decode_message(ByteView(whole).first(size), direction);
      if (message) {
        EXPECT_LT(message->items.size(), items.size());
      }
    }
  }
}

TEST(MessagesTest, RandomDamageNeverCrashesTheDecoder) {
  SeededRandom random(1);
  const Bytes whole = encode_one(clerk_items(), Direction::from_clerk);
  for (int i = 0; i < 200'000; ++i) {
    Bytes bad = whole;
    for (int flips = 0; flips < 3; ++flips) {
      bad[24 + random.below(bad.size() - 24)] = static_cast<std::byte>(random.next());
    }
    (void)decode_message(bad, Direction::from_clerk);
  }
}

TEST(MessagesTest, LongListsAreSplitIntoMessagesOfBoundedSize) {
  Outbox outbox;
  for (std::uint64_t i = 1; i <= 10'000; ++i) {
    outbox.add(Request{{LockClass::inode, i}, Sequence{i}, Mode::shared, true});
  }
  std::uint64_t expected = 0;
  for (const Bytes& bytes : outbox.take({})) {
    EXPECT_LE(bytes.size(), lock_message_max);
    auto message = decode_message(bytes, Direction::from_clerk);
    ASSERT_TRUE(message.has_value());
    for (const Item& item : message->items) {
      EXPECT_EQ(std::get<Request>(item).name.number, ++expected);
    }
  }
  EXPECT_EQ(expected, 10'000u);
  EXPECT_TRUE(outbox.empty());
}

FileLock range(std::uint64_t start, std::uint64_t end, Mode mode) {
  return {.inode = 1, .owner = 1, .start = start, .end = end, .mode = mode};
}

TEST(FileLocksTest, RangesSplitMergeAndChangeMode) {
  struct Row {
    std::vector<FileLock> held;
    FileLock change;
    std::vector<FileLock> expected;
  };
  constexpr auto S = Mode::shared, X = Mode::exclusive, N = Mode::none;
  const Row rows[] = {
      {{}, range(0, 9, X), {range(0, 9, X)}},
      {{range(0, 9, X)}, range(3, 5, N), {range(0, 2, X), range(6, 9, X)}},
      {{range(0, 9, X)}, range(3, 5, S), {range(0, 2, X), range(3, 5, S), range(6, 9, X)}},
      {{range(0, 2, S), range(6, 9, S)}, range(3, 5, S), {range(0, 9, S)}},
      {{range(0, 2, S)}, range(3, 5, S), {range(0, 5, S)}},
      {{range(0, 2, S), range(6, 9, X)}, range(1, 7, S), {range(0, 7, S), range(8, 9, X)}},
      {{range(0, ~0ull, X)}, range(10, ~0ull, N), {range(0, 9, X)}},
      {{range(5, 9, X)}, range(0, ~0ull, N), {}},
      {{range(10, ~0ull, S)}, range(0, 9, S), {range(0, ~0ull, S)}},
  };
  for (const Row& row : rows) {
    auto held = row.held;
    apply(held, row.change);
    EXPECT_EQ(held, row.expected) << to_string(row.change);
  }
}

TEST(FileLocksTest, RangesAreTheRunsOfAModeForEachByte) {
  std::mt19937 random(1);
  std::vector<Mode> bytes(40, Mode::none);
  std::vector<FileLock> held;
  for (int step = 0; step < 5000; ++step) {
    const std::uint64_t start = random() % 32, end = start + random() % 8;
    const auto mode = static_cast<Mode>(random() % 3);
    std::fill(&bytes[start], &bytes[end + 1], mode);
    lock::apply(held, range(start, end, mode));
    std::vector<FileLock> runs;
    for (std::uint64_t at = 0; at < bytes.size(); ++at) {
      if (bytes[at] == Mode::none) continue;
      if (at == 0 || bytes[at - 1] != bytes[at]) runs.push_back(range(at, at, bytes[at]));
      runs.back().end = at;
    }
    ASSERT_EQ(held, runs) << step;
  }
}

TEST(FileLocksTest, RangesOfOneOwnerMergeWhicheverProcessTookThem) {
  std::vector<FileLock> held{range(0, 9, Mode::shared)};
  FileLock of_child = range(10, 19, Mode::shared);
  of_child.pid = 2;
  lock::apply(held, of_child);
  EXPECT_EQ(held, std::vector{range(0, 19, Mode::shared)});
}

}  // namespace
}  // namespace plumeria::lock
