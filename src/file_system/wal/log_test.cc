#include "file_system/wal/log.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "file_system/wal/log_reader.h"
#include "runtime/base/testing/test_random.h"
#include "sim/world/test_machine.h"
#include "virtual_disk/disk/forwarding_disk.h"
#include "virtual_disk/disk/write_and_flush.h"

namespace plumeria::wal {
namespace {

using lock::LeaseNumber;
using ::testing::ElementsAre;
using ::testing::ElementsAreArray;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

constexpr std::uint32_t slot = 3;
constexpr LeaseNumber lease{7};
const disk::Segment segment{format::log_segment(slot)};

struct Recovered {
  LogContents contents;
  std::vector<std::string> records;
};

class LogTest : public ::testing::Test, public sim::TestMachine {
 public:
  LogTest() { make(lease); }

  void make(LeaseNumber owner) {
    log.reset();
    log.emplace(world, disk, slot, log_size_min, owner);
  }
  void start_log() {
    const Status started = wait_for(log->start());
    ASSERT_TRUE(started) << started.error().message();
  }
  LogPosition append(std::string_view text) {
    auto reservation = wait_for(log->reserve(text.size()));
    CHECK(reservation.has_value());
    return log->append(as_bytes(text), *reservation).value();
  }
  void sync() { ASSERT_TRUE(wait_for(log->sync_all())); }

  // Reads what a recovery would find on `from`.
  Result<Recovered> read(sim::DiskImage from, DamageCheck check = DamageCheck::whole_ring) {
    sim::TestMachine other(1, std::move(from));
    Recovered recovered;
    auto visitor = [&recovered](const LogRecord& record) -> Status {
      recovered.records.emplace_back(as_text(record.bytes));
      return {};
    };
    auto contents =
        other.wait_for(read_log(other.disk, slot, log_size_min, check, std::move(visitor)));
    if (!contents) return fail(contents.error());
    recovered.contents = *contents;
    return recovered;
  }
  std::vector<std::string> records_after_cut() {
    auto recovered = read(after_power_cut());
    EXPECT_TRUE(recovered) << recovered.error().message();
    return recovered ? recovered->records : std::vector<std::string>{"unreadable"};
  }
  // What a replay leaves behind.
  void empty_the_log() {
    auto contents = wait_for(read_log(disk, slot, log_size_min, DamageCheck::whole_ring,
                                      [](const LogRecord&) { return Status{}; }));
    ASSERT_TRUE(contents) << contents.error().message();
    ASSERT_TRUE(wait_for(mark_empty(disk, *contents, LeaseNumber{1})));
    ASSERT_TRUE(wait_for(disk.flush()));
  }

  std::optional<Log> log;
};

TEST_F(LogTest, TheBeginningOfAChainDoesNotFollowFromSlotAndLease) {
  start_log();
  const std::uint64_t first = wait_for(read_log_header(disk, slot)).value().header.predecessor;
  medium.set_image({});
  make(lease);
  start_log();
  EXPECT_NE(wait_for(read_log_header(disk, slot)).value().header.predecessor, first);
}

TEST_F(LogTest, SyncedRecordsSurviveAndOthersDoNot) {
  start_log();
  append("one");
  append("two");
  sync();
  EXPECT_EQ(log->durable(), LogPosition{2});
  append("three");
  EXPECT_EQ(log->end(), LogPosition{3});
  EXPECT_THAT(records_after_cut(), ElementsAre("one", "two"));
}

TEST_F(LogTest, ForgottenRecordsAreNotFoundThroughEitherHeader) {
  start_log();
  const LogPosition old = append("old");
  sync();
  ASSERT_TRUE(wait_for(log->trim(old)));
  ASSERT_TRUE(wait_for(log->forget_trimmed()));
  EXPECT_EQ(log->forgotten(), old);
  for (const std::uint64_t header : {0, 1}) {
    sim::DiskImage damaged = after_power_cut();
    damaged.flip({segment, header * format::block_size + 100});
    EXPECT_THAT(read(damaged).value().records, testing::IsEmpty()) << header;
  }
}

TEST_F(LogTest, ARecordThatIsTornIsIgnoredWithAllAfterIt) {
  start_log();
  append("kept");
  sync();
  append(std::string(3000, 'x'));
  sync();
  // One sector of the second chunk is missing, as if its flush had never returned.
  auto left = medium.image();
  left.write({segment, format::log_ring_start + 512 + 1024}, Bytes(512));
  EXPECT_FALSE(read(medium.image())->contents.torn);
  auto recovered = read(left);
  ASSERT_TRUE(recovered) << recovered.error().message();
  EXPECT_THAT(recovered->records, ElementsAre("kept"));
  EXPECT_TRUE(recovered->contents.torn);
}

TEST_F(LogTest, DamageBelowWhatWasDurableIsReported) {
  start_log();
  append("first");
  sync();
  append("second");
  sync();
  append("third");
  sync();
  auto left = medium.image();
  left.flip({segment, format::log_ring_start + 100});
  auto recovered = read(left);
  ASSERT_FALSE(recovered);
  EXPECT_EQ(recovered.error().code, Errc::corrupt);
  EXPECT_THAT(recovered.error().what, HasSubstr("log of slot 3 (no valid chunk at position 0"));
}

TEST_F(LogTest, ASearchNearTheEndReadsLittleAndFindsADamagedChunk) {
  constexpr std::uint64_t ring = log_size_min - format::log_ring_start;
  start_log();
  while (log->status().bytes_written < 2 * ring) {
    append(std::string(20'000, 'x'));
    sync();
    ASSERT_TRUE(wait_for(log->trim(log->durable())));
  }
  for (const char* text : {"damaged", "proof"}) {
    append(text);
    sync();
  }
  auto left = medium.image();
  const LogContents whole = read(left, DamageCheck::near_end).value().contents;
  EXPECT_EQ(whole.records, 2u);
  EXPECT_LT(whole.bytes_read, ring / 4);
  left.flip({segment, format::log_ring_start + whole.header.start % ring});
  EXPECT_FALSE(read(left, DamageCheck::near_end));
}

TEST_F(LogTest, DamageIsReportedWhereverAHoleEnds) {
  start_log();
  for (const std::size_t length : {60'000, 4'000, 700, 60'000, 10'000}) {
    append(std::string(length, 'x'));
    sync();
    const std::uint64_t end = read(medium.image())->contents.end;
    append("proof");
    sync();
    auto left = medium.image();
    left.write({segment, format::log_ring_start}, Bytes(end));
    const auto recovered = read(left);
    ASSERT_FALSE(recovered) << end;
    EXPECT_EQ(recovered.error().code, Errc::corrupt);
  }
}

TEST_F(LogTest, DamageIsReportedBehindAHoleThatGoesRoundTheRing) {
  constexpr std::uint64_t ring = log_size_min - format::log_ring_start;
  const auto grow_to = [this](std::uint64_t position) {
    std::uint64_t end = 0;
    do {
      append(std::string(50'000, 'x'));
      sync();
      end = read(medium.image())->contents.end;
    } while (end < position);
    return end;
  };
  start_log();
  for (const std::uint64_t start : {ring / 2, ring * 3 / 4}) {
    grow_to(start);
    ASSERT_TRUE(wait_for(log->trim(log->durable())));
    sync();
  }
  const std::uint64_t end = grow_to(ring + 100'000);
  append("proof");
  sync();
  auto left = medium.image();
  const disk::Address proof{segment, format::log_ring_start + end - ring};
  left.write({segment, format::log_ring_start}, Bytes(ring));
  left.write(proof, medium.peek(proof, format::log_sector));
  const auto recovered = read(left);
  ASSERT_FALSE(recovered);
  EXPECT_THAT(recovered.error().what, HasSubstr("has written on to position"));
}

TEST_F(LogTest, ARoundThatFailsBeforeItWritesEndsTheSyncWhoseDataItTookAlong) {
  struct OrderingDisk final : disk::ForwardingDisk, disk::FlushesWrites {
    using ForwardingDisk::ForwardingDisk;
    Task<Result<std::uint64_t>> write_batch(disk::Batch batch, LeaseNumber by) override {
      return disk::write_batch(below(), std::move(batch), by);
    }
    bool orders_writes() const override { return true; }
  } ordering(disk);
  log.emplace(world, ordering, slot, log_size_min, lease);
  start_log();
  log->on_round([](LogPosition) { return Task<Result<bool>>::ready(fail(Errc::fenced)); });
  ASSERT_TRUE(log->takes_data_along());
  append("exposes the data");
  std::vector<disk::Write> data(1, {{segment, log_size_min}, SharedBytes(Bytes(4096))});
  const Status synced = wait_for(log->sync_after(std::move(data), disk::DataOrder::accepted, [] {
    ADD_FAILURE() << "a sealed log takes no undo record";
    return Status{};
  }));
  ASSERT_FALSE(synced);
  EXPECT_EQ(synced.error().code, Errc::fenced);
  EXPECT_THAT(records_after_cut(), IsEmpty());
  log.reset();
}

struct DiskWithoutExtents final : disk::ForwardingDisk {
  using ForwardingDisk::ForwardingDisk;
  Task<Result<std::optional<disk::Extent>>> next_extent(disk::Segment, std::uint64_t) override {
    co_return fail(Errc::io);
  }
};

TEST_F(LogTest, ADiskThatCannotTellItsHolesIsNotTakenForEmpty) {
  start_log();
  append("only");
  sync();
  DiskWithoutExtents failing(disk);
  const auto contents = wait_for(read_log(failing, slot, log_size_min, DamageCheck::whole_ring,
                                          [](const LogRecord&) { return Status{}; }));
  ASSERT_FALSE(contents);
  EXPECT_EQ(contents.error().code, Errc::io);
}

TEST_F(LogTest, WhatWasNeverWrittenOfItIsNotRead) {
  start_log();
  append("only");
  sync();
  EXPECT_LT(read(medium.image())->contents.bytes_read, 100'000);
}

TEST_F(LogTest, ATornHeaderLeavesTheOtherOneUsable) {
  start_log();
  append("trimmed");
  sync();
  append("kept");
  sync();
  ASSERT_TRUE(wait_for(log->trim(LogPosition{1})));
  sync();  // writes header 2, into block 0
  auto left = medium.image();
  auto whole = read(left);
  ASSERT_TRUE(whole);
  EXPECT_THAT(whole->records, ElementsAre("kept"));

  left.write({segment, 0}, Bytes(512, std::byte{0xaa}));
  auto recovered = read(left);
  ASSERT_TRUE(recovered) << recovered.error().message();
  EXPECT_THAT(recovered->records, ElementsAre("trimmed", "kept"));

  left.write({segment, format::block_size}, Bytes(512, std::byte{0xaa}));
  EXPECT_EQ(read(left).error().message(), "log of slot 3, block 1 (bad magic): damaged");
}

TEST_F(LogTest, ALostHeaderWhoseSpaceWasUsedAgainIsReported) {
  start_log();  // header 1, in block 1
  for (int i = 0; i < 3; ++i) append(std::string(200'000, 'x'));
  sync();
  ASSERT_TRUE(wait_for(log->trim(log->end())));
  sync();                                                         // header 2, in block 0
  for (int i = 0; i < 3; ++i) append(std::string(200'000, 'x'));  // goes over the first ones
  sync();

  auto left = medium.image();
  left.flip({segment, format::block_size + 50});
  auto recovered = read(left);
  ASSERT_TRUE(recovered) << recovered.error().message();
  EXPECT_EQ(recovered->records.size(), 3u) << "the older header is no loss";

  left = medium.image();
  left.flip({segment, 50});
  recovered = read(left);
  ASSERT_FALSE(recovered);
  EXPECT_THAT(recovered.error().what, HasSubstr("but lease 7 has written on to position"));
}

TEST_F(LogTest, GoesRoundTheEndOfTheRing) {
  start_log();
  std::vector<std::string> kept;
  for (int i = 0; i < 40; ++i) {
    kept.push_back(std::to_string(i) + std::string(70'000 + i, 'x'));
    append(kept.back());
    sync();
    if (kept.size() > 5) {
      ASSERT_TRUE(wait_for(log->trim(before(before(log->durable())))));
      kept.erase(kept.begin(), kept.end() - 2);
    }
  }
  sync();
  const auto records = records_after_cut();
  ASSERT_GE(records.size(), kept.size());
  EXPECT_THAT(std::vector(records.end() - kept.size(), records.end()), ElementsAreArray(kept));
  EXPECT_GT(log->status().bytes_written, 2 * log_size_min);
}

TEST_F(LogTest, AnOldTailIsNotTakenForANewOne) {
  start_log();
  append("old 1");
  sync();
  append("old 2");
  sync();
  // The power cut took the header that a trim would have written: emptied at its start.
  empty_the_log();
  auto header = *wait_for(read_log_header(disk, slot));
  make(LeaseNumber{8});
  start_log();
  EXPECT_EQ(header.header.start, 1024u) << "a new owner goes on where the old one ended";

  // Even at the same place, with the same numbers and sizes.
  auto contents = medium.image();
  format::LogHeader same = wait_for(read_log_header(disk, slot))->header;
  ++same.generation;
  same.start = same.durable = 0;
  const auto block = format::log_header_block(slot, same.generation);
  contents.write({segment, block.offset()}, format::encode_log_header(same));
  auto recovered = read(contents);
  ASSERT_TRUE(recovered) << recovered.error().message();
  EXPECT_THAT(recovered->records, IsEmpty());
}

TEST_F(LogTest, RecordsThatWereNotReplayedAreNotOverwritten) {
  start_log();
  append("somebody needs this");
  sync();
  make(LeaseNumber{8});
  const Status started = wait_for(log->start());
  ASSERT_FALSE(started);
  EXPECT_EQ(started.error().what,
            "log of slot 3 (holds 1 records of lease 7 that were not replayed)");
  empty_the_log();
  make(LeaseNumber{9});
  start_log();
  append("new");
  sync();
  EXPECT_THAT(records_after_cut(), ElementsAre("new"));
}

TEST_F(LogTest, TheLastChunkIsVouchedForWhenTheLogIsIdle) {
  start_log();
  append("one");
  sync();
  append("two");
  sync();
  const auto flip_last = [](sim::DiskImage contents) {
    Bytes bytes = contents.read({segment, 0}, format::log_ring_start + format::block_size);
    while (bytes.back() == std::byte{0}) bytes.pop_back();
    contents.flip({segment, bytes.size() - 1});
    return contents;
  };
  // At once it looks like a torn end …
  const auto torn = read(flip_last(medium.image()));
  ASSERT_TRUE(torn);
  EXPECT_THAT(torn->records, ElementsAre("one"));
  simulation.run_for(20ms);
  // … and later it is damage, while a power cut takes no more than the header.
  const auto damaged = read(flip_last(medium.image()));
  ASSERT_FALSE(damaged);
  EXPECT_THAT(damaged.error().what, HasSubstr("it was durable to"));
  for (int cut = 0; cut < 20; ++cut) EXPECT_THAT(records_after_cut(), ElementsAre("one", "two"));
  // The log goes on from there.
  append("three");
  sync();
  EXPECT_THAT(records_after_cut(), ElementsAre("one", "two", "three"));
}

TEST_F(LogTest, ALogOfAnotherSizeIsRefused) {
  start_log();
  Log other(world, disk, slot, 2 * log_size_min, LeaseNumber{8});
  EXPECT_THAT(wait_for(other.start()).error().what, HasSubstr("made with 1048576 bytes"));
}

TEST_F(LogTest, WhoSyncsTogetherSharesAFlush) {
  start_log();
  const std::uint64_t flushes = medium.flushes(), writes = medium.changes();
  TaskScope scope;
  std::vector<std::shared_ptr<std::optional<Status>>> done;
  for (int i = 0; i < 100; ++i) done.push_back(start(scope, log->sync(append("record"))));
  simulation.run_for(1ms);
  for (const auto& status : done) ASSERT_TRUE(status->has_value() && (*status)->has_value());
  EXPECT_LE(medium.flushes() - flushes, 3u)
      << "the first round takes what there is, the next the rest";
  EXPECT_EQ(medium.changes() - writes, medium.flushes() - flushes);
}

TEST_F(LogTest, SyncFlushesAlsoWithoutARecord) {
  start_log();
  const std::uint64_t flushes = medium.flushes(), writes = medium.changes();
  sync();
  EXPECT_EQ(medium.flushes(), flushes + 1) << "it is what makes file data durable";
  EXPECT_EQ(medium.changes(), writes);
}

TEST_F(LogTest, ReserveWaitsForSpaceInOrder) {
  start_log();
  std::vector<Reservation> held;
  while (log->pressure() < 0.7) held.push_back(*wait_for(log->reserve(record_size_max / 4)));
  TaskScope scope;
  const auto big = start(scope, log->reserve(500'000));
  const auto small = start(scope, log->reserve(100));
  simulation.run_for(1ms);
  EXPECT_FALSE(big->has_value());
  EXPECT_FALSE(small->has_value()) << "overtook one who came before";

  const auto revoke = start(scope, log->reserve(100, /*for_revoke=*/true));
  simulation.run_for(1ms);
  EXPECT_TRUE(revoke->has_value()) << "a revoke never waits behind others";

  held.clear();
  simulation.run_for(1ms);
  ASSERT_TRUE(big->has_value() && small->has_value());
  EXPECT_GE((**big)->left(), 500'000u);
}

TEST_F(LogTest, NobodyWaitsForSpaceThatWillNotBeMade) {
  start_log();
  while (log->pressure() < 0.7) append(std::string(30'000, 'x'));
  sync();
  TaskScope scope;
  const auto before = start(scope, log->reserve(500'000));
  log->fail_pending_reservations(Error{Errc::io, "over"});
  const auto after = start(scope, log->reserve(500'000));
  simulation.run_for(1ms);
  for (const auto& waited : {before, after}) {
    ASSERT_TRUE(waited->has_value());
    EXPECT_EQ((*waited)->error().what, "over");
  }
}

TEST_F(LogTest, TrimmedSpaceIsUsedOnlyWhenItsHeaderIsDurable) {
  start_log();
  while (log->pressure() < 0.95) append(std::string(30'000, 'x'));
  sync();
  TaskScope scope;
  const auto reservation = start(scope, log->reserve(200'000));
  simulation.run_for(1ms);
  EXPECT_FALSE(reservation->has_value());
  const std::uint64_t flushes = medium.flushes();
  ASSERT_TRUE(wait_for(log->trim(log->durable())));
  EXPECT_EQ(log->trimmed(), log->end());
  EXPECT_FALSE(reservation->has_value()) << "the old header still needs the old records";
  simulation.run_for(1ms);
  EXPECT_TRUE(reservation->has_value());
  EXPECT_EQ(medium.flushes(), flushes + 1);
  EXPECT_LT(log->status().used, 1024u);
}

TEST_F(LogTest, PressureIsToldWhenHalfIsPassedAndWhenSomebodyWaits) {
  int notified = 0;
  log->on_pressure([&notified] { ++notified; });
  start_log();
  while (log->pressure() <= 0.5) {
    EXPECT_EQ(notified, 0);
    append(std::string(30'000, 'x'));
  }
  simulation.run_for(0s);
  EXPECT_EQ(notified, 1);
  while (log->pressure() < 0.95) append(std::string(30'000, 'x'));
  simulation.run_for(0s);
  EXPECT_EQ(notified, 1);
  TaskScope scope;
  const auto reservation = start(scope, log->reserve(200'000));
  simulation.run_for(0s);
  EXPECT_EQ(notified, 2);
  sync();
  simulation.run_for(0s);
  EXPECT_GE(notified, 3) << "the round did not help";
}

TEST_F(LogTest, MoreThanTheLogCanHoldIsAnError) {
  start_log();
  auto reservation = wait_for(log->reserve(log_size_min));
  ASSERT_FALSE(reservation);
  EXPECT_EQ(reservation.error().code, Errc::log_full);
}

TEST_F(LogTest, AReservationPaysForOneRecordOfItsSize) {
  start_log();
  const std::uint64_t records = 3;
  const std::uint64_t bytes = 100 * records + record_overhead * (records - 1);
  Reservation reservation = *wait_for(log->reserve(bytes));
  for (std::uint64_t i = 0; i < records; ++i) {
    ASSERT_TRUE(log->append(Bytes(100), reservation));
    sync();  // each in a chunk of its own
  }
  EXPECT_EQ(reservation.left(), 0u);
  EXPECT_EQ(log->status().reserved, 0u);
}

TEST_F(LogTest, AFailedWriteSealsTheLog) {
  start_log();
  append("one");
  ASSERT_TRUE(wait_for(disk.fence(lease)));
  TaskScope scope;
  Reservation reservation = *wait_for(log->reserve(100));
  while (log->pressure() < 0.9) append(std::string(30'000, 'x'));
  const auto waiting = start(scope, log->reserve(400'000));
  EXPECT_EQ(wait_for(log->sync_all()).error().code, Errc::fenced);
  simulation.run_for(0s);
  ASSERT_TRUE(waiting->has_value());
  EXPECT_EQ((*waiting)->error().code, Errc::fenced);
  EXPECT_EQ(log->append(as_bytes("two"), reservation).error().code, Errc::fenced);
  EXPECT_EQ(wait_for(log->reserve(1)).error().code, Errc::fenced);
  EXPECT_EQ(wait_for(log->trim(LogPosition{1})).error().code, Errc::fenced);
  EXPECT_EQ(wait_for(log->finish()).error().code, Errc::fenced);
  EXPECT_EQ(log->durable(), LogPosition::none);
}

TEST_F(LogTest, AFailedFlushSealsTheLog) {
  start_log();
  append("one");
  medium.fail_next(sim::DiskOperation::flush, Errc::io);
  EXPECT_EQ(wait_for(log->sync_all()).error().code, Errc::io);
  EXPECT_EQ(wait_for(log->sync_all()).error().code, Errc::io) << "its writes may be lost by now";
}

TEST_F(LogTest, AFinishedLogIsEmptyAndStartsAgain) {
  start_log();
  append("one");
  sync();
  ASSERT_TRUE(wait_for(log->trim(log->end())));
  ASSERT_TRUE(wait_for(log->finish()));
  EXPECT_EQ(wait_for(log->sync_all()).error().code, Errc::shut_down);
  EXPECT_THAT(records_after_cut(), IsEmpty());
  make(LeaseNumber{8});
  start_log();
  append("two");
  sync();
  EXPECT_THAT(records_after_cut(), ElementsAre("two"));
}

// The lease ends next, and a write that the disk refuses would be taken for its loss.
TEST_F(LogTest, AFinishedLogHasNoWriteInFlight) {
  struct SlowDisk : disk::ForwardingDisk {
    SlowDisk(World w, disk::VirtualDisk& d) : ForwardingDisk(d), world(w) {}
    Task<Status> write(disk::Address to, SharedBytes data, LeaseNumber by,
                       disk::Durability durability) override {
      ++in_flight;
      co_await sleep_for(world, 1s);
      const Status written = co_await below().write(to, std::move(data), by, durability);
      --in_flight;
      co_return written;
    }
    World world;
    int in_flight = 0;
  } slow(world, disk);
  log.emplace(world, slow, slot, log_size_min, lease);
  start_log();
  append("one");
  sync();
  ASSERT_TRUE(wait_for(log->trim(log->end())));
  ASSERT_TRUE(wait_for(log->finish()));
  EXPECT_EQ(slow.in_flight, 0);
  log.reset();
}

// Appends, syncs, trims and finishes at random; cuts the power at a random moment. What is read
// back is a part of what was appended without a gap, holds everything that was durable and not
// trimmed, and is never called damaged. Then the next owner goes on with what the cut has left.
TEST(LogPowerCut, WhatWasDurableIsReadBackAndNothingElse) {
  for (std::uint64_t seed = 1; seed <= 100; ++seed) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    SeededRandom random(seed);
    sim::DiskImage contents;
    for (std::uint64_t owner = 1; owner <= 3; ++owner) {
      std::vector<std::string> appended;
      LogPosition durable{}, trimmed{};
      {
        sim::TestMachine test(seed * 10 + owner, contents);
        Log log(test.world, test.disk, slot, log_size_min, LeaseNumber{owner});
        const Status started = test.wait_for(log.start());
        ASSERT_TRUE(started) << started.error().message();
        TaskScope scope;
        for (std::uint64_t steps = random() % 150; steps > 0; --steps) {
          const std::uint64_t size = random() % (random() % 8 == 0 ? 200'000 : 2'000);
          auto reservation = test.start(scope, log.reserve(size));
          if (!reservation->has_value()) {
            (void)test.start(scope, log.trim(log.durable()));
            test.simulation.run_for(1ms);
          }
          if (reservation->has_value()) {
            appended.push_back(std::to_string(appended.size()));
            appended.back().resize(std::max<std::size_t>(size, appended.back().size()), 'x');
            if (appended.back().size() <= (**reservation)->left()) {
              ASSERT_TRUE(log.append(as_bytes(appended.back()), ***reservation));
            } else {
              appended.pop_back();
            }
          }
          if (random() % 3 == 0) (void)test.start(scope, log.sync_all());
          if (random() % 10 == 0) {
            (void)test.start(scope, log.trim(LogPosition{random() % (raw(log.end()) + 1)}));
          }
          test.simulation.run_for(std::chrono::microseconds(random() % 20));
        }
        durable = log.durable();
        trimmed = log.trimmed();
        contents = test.after_power_cut();
      }
      sim::TestMachine test(1, contents);
      std::vector<std::pair<LogPosition, std::string>> found;
      auto visitor = [&found](const LogRecord& record) -> Status {
        found.emplace_back(record.number, as_text(record.bytes));
        return {};
      };
      auto read = test.wait_for(
          read_log(test.disk, slot, log_size_min, DamageCheck::whole_ring, std::move(visitor)));
      ASSERT_TRUE(read) << read.error().message();
      for (std::size_t i = 0; i < found.size(); ++i) {
        ASSERT_EQ(raw(found[i].first), raw(found[0].first) + i);
        ASSERT_EQ(found[i].second, appended[raw(found[i].first) - 1]);
      }
      if (durable > trimmed) {
        ASSERT_FALSE(found.empty());
        ASSERT_LE(found.front().first, next(trimmed));
        ASSERT_GE(found.back().first, durable);
      }
      ASSERT_TRUE(test.wait_for(mark_empty(test.disk, *read, LeaseNumber{owner})));
      ASSERT_TRUE(test.wait_for(test.disk.flush()));
      contents = test.medium.image();
    }
  }
}

}  // namespace
}  // namespace plumeria::wal
