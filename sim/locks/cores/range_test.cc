// Byte ranges between a lock table and clerks' cores: named cases, then a network that loses,
// doubles and reorders, with checkers that see only messages and pins.
#include <absl/strings/str_cat.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <deque>
#include <map>

#include "lock_service/clerk/ranges/program_range_core.h"
#include "lock_service/lockd/table/lock_table.h"
#include "runtime/base/check.h"
#include "runtime/base/number.h"
#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/test_random.h"
#include "sim/locks/flags.h"

namespace plumeria::lock_test::range_test {
namespace {

using lock::Mode;
using lock::Range;
using lockd::Decision;

constexpr lock::LockName object{lock::LockClass::program, 1};
constexpr std::uint64_t kib = 1024;

class RangeWorld {
 public:
  using Use = std::pair<std::size_t, clerk::RangeUse>;  // with its clerk
  struct Usage {
    Range range;
    Mode mode = Mode::none;
    bool is_pinned = false;
    std::uint64_t arrival = 0;  // its place among the requests that the server has seen
    Mode told_to_keep = Mode::exclusive;
  };

  explicit RangeWorld(std::size_t clerks, clerk::RangeCoreOptions options = {})
      : clerks_(clerks, clerk::ProgramRangeCore(options)) {
    restart();
  }

  Use ask(std::size_t who, Range range, Mode mode = Mode::exclusive, bool is_try = false) {
    const auto kept = clerks_[who].try_pin(object, range, mode);
    const Use use{who,
                  kept ? *kept : clerks_[who].ask(now_, object, range, mode, is_try, effects_)};
    uses[use] = {range, mode};
    if (kept) pinned(use);
    carry_out(who);
    return use;
  }
  Use take(std::size_t who, Range range, Mode mode = Mode::exclusive, bool is_try = false) {
    const Use use = ask(who, range, mode, is_try);
    deliver_all();
    return use;
  }
  void end(Use use) {
    uses.erase(use);
    clerks_[use.first].end(now_, use.second, effects_);
    carry_out(use.first);
  }
  void weaken(Use use) {
    uses.at(use).mode = Mode::shared;
    clerks_[use.first].weaken(use.second, effects_);
    carry_out(use.first);
  }
  bool has(Use use) const { return uses.contains(use) && uses.at(use).is_pinned; }

  void lose(std::size_t index) {
    flying.erase(flying.begin() + static_cast<std::ptrdiff_t>(index));
  }
  void deliver(std::size_t index, bool and_again = false) {
    const auto [who, item] = flying[index];
    if (!and_again) lose(index);
    const lock::LeaseNumber lease{who};
    if (const auto* request = std::get_if<lock::Request>(&item)) {
      Usage* usage = waiter(who, request->sequence);
      if (usage != nullptr && usage->arrival == 0 && !request->is_try) usage->arrival = ++arrivals;
      table_->request(now_, lease, *request, decisions_);
    } else if (const auto* release = std::get_if<lock::Release>(&item)) {
      table_->release(now_, lease, *release, decisions_);
    } else if (const auto* keep = std::get_if<lock::Keep>(&item)) {
      table_->keep(now_, lease, *keep, decisions_);
    } else if (const auto* grant = std::get_if<lock::Grant>(&item)) {
      clerks_[who].grant(now_, *grant, effects_);
    } else if (const auto* refused = std::get_if<lock::Refused>(&item)) {
      clerks_[who].refused(*refused, effects_);
    } else {
      clerks_[who].revoke(std::get<lock::Revoke>(item), effects_);
    }
    carry_out(who);
  }
  void deliver_all() {
    while (!flying.empty()) deliver(0);
  }
  void advance(Duration by) {
    now_ += by;
    table_->tick(now_, decisions_);
    for (std::size_t who = 0; who < clerks_.size(); ++who) {
      clerks_[who].tick(now_, effects_);
      carry_out(who);
    }
  }
  // An empty table in a new epoch, in which no older message counts.
  void restart() {
    flying.clear();
    for (auto& [use, usage] : uses) usage.arrival = 0;
    table_.emplace(lockd::LockTableOptions{});
    table_->number_grants_from(++epoch_ << 40);
    for (std::size_t who = 0; who < clerks_.size(); ++who) {
      for (const lock::Hold& hold : holds(who)) table_->reported(lock::LeaseNumber{who}, hold);
    }
    table_->start_granting(now_, decisions_);
  }

  std::vector<lock::Hold> holds(std::size_t who) const {
    std::vector<lock::Hold> all;
    clerks_[who].list(all);
    return all;
  }
  std::string held(std::size_t who) const {
    std::string text;
    for (const lock::Hold& hold : holds(who)) {
      absl::StrAppend(&text, text.empty() ? "" : ", ", mode_name(hold.mode), " ",
                      to_string(*hold.range));
    }
    return text;
  }

  std::map<Use, Usage> uses;
  std::deque<std::pair<std::size_t, lock::Item>> flying;  // from or to this clerk
  std::uint64_t arrivals = 0;

 private:
  static constexpr std::uint64_t served = ~0ull;  // as an arrival
  struct Past {
    Usage usage;
    std::uint64_t fence = 0;
  };
  static bool conflict(const Usage& a, const Usage& b) {
    return a.range.overlaps(b.range) && !lock::compatible(a.mode, b.mode);
  }
  Usage* waiter(std::size_t who, lock::Sequence sequence) {
    for (auto& [use, usage] : uses) {
      if (use.first == who && use.second.sequence == sequence && !usage.is_pinned) return &usage;
    }
    return nullptr;
  }
  void pinned(Use use) {
    Usage& usage = uses.at(use);
    for (const auto& [_, other] : uses) CHECK(!other.is_pinned || !conflict(usage, other));
    const std::uint64_t fence = clerks_[use.first].fence(use.second);
    for (const Past& past : past_) CHECK(!conflict(usage, past.usage) || past.fence <= fence);
    usage.is_pinned = true;
    past_.push_back({usage, fence});
  }
  // Nobody still waits who came earlier for any of the same bytes.
  void check_order(const Decision& grant) {
    Usage* usage = waiter(raw(grant.lease), grant.sequence);
    if (usage == nullptr || usage->arrival == served) return;
    for (const auto& [_, other] : uses) {
      const bool is_earlier = other.arrival != 0 && other.arrival < usage->arrival;
      CHECK(!is_earlier || !other.range.overlaps(usage->range));
    }
    usage->arrival = served;
  }
  void send(const Decision& d) {
    lock::Item item = lock::Refused{d.name, d.sequence, d.range};
    CHECK(d.kind != Decision::Kind::expire);
    if (d.kind == Decision::Kind::grant) {
      check_order(d);
      item = lock::Grant{d.name, d.sequence, d.mode, d.fence, d.range};
    } else if (d.kind == Decision::Kind::revoke) {
      item = lock::Revoke{d.name, d.sequence, d.mode, d.is_try, d.round, d.range};
    }
    flying.emplace_back(raw(d.lease), item);
  }
  void carry_out(std::size_t who, const lock::Item& item) { flying.emplace_back(who, item); }
  void carry_out(std::size_t who, const clerk::RangeAnswered& answer) {
    if (answer.is_pinned) return pinned({who, answer.use});
    uses.erase({who, answer.use});
  }
  void carry_out(std::size_t who, const clerk::RangeWanted& wanted) {
    uses.at({who, wanted.use}).told_to_keep = wanted.keep;
  }
  void carry_out(std::size_t, const clerk::LeavingRanges&) { FAIL() << "only files write back"; }
  void carry_out(std::size_t who) {
    for (const Decision& decision : std::exchange(decisions_, {})) send(decision);
    for (const clerk::RangeEffect& effect : std::exchange(effects_, {})) {
      std::visit([&](const auto& one) { carry_out(who, one); }, effect);
    }
    table_->check_invariants();
    clerks_[who].check_invariants();
  }

  TimePoint now_{1s};
  std::uint64_t epoch_ = 0;
  std::optional<lockd::LockTable> table_;
  std::vector<clerk::ProgramRangeCore> clerks_;
  lockd::Decisions decisions_;
  clerk::RangeEffects effects_;
  std::vector<Past> past_;
};

// At the top of the numbers, where sums overflow.
TEST(RangeTest, ModesAreThoseOfAnArrayOfBytes) {
  constexpr std::uint64_t size = 12, base = lock::last_byte - (size - 1);
  SeededRandom random(1);
  lock::RangeModes modes;
  std::array<Mode, size> bytes{};
  for (int step = 0; step < 5000; ++step) {
    const std::uint64_t first = random.below(size), last = first + random.below(size - first);
    const Range range{base + first, base + last};
    const auto [least, most] = std::minmax_element(&bytes[first], &bytes[last] + 1);
    ASSERT_EQ(modes.weakest(range), *least);
    ASSERT_EQ(modes.strongest(range), *most);
    const auto mode = static_cast<Mode>(random.below(3));
    const bool raises = random.below(2) == 0;
    raises ? modes.raise(range, mode) : modes.lower(range, mode);
    for (std::uint64_t i = first; i <= last; ++i) {
      bytes[i] = raises ? std::max(bytes[i], mode) : std::min(bytes[i], mode);
    }
  }
}

TEST(RangeTest, TheFirstIsGrantedEverythingAndTheSecondSplitsIt) {
  RangeWorld world(2);
  const auto first = world.take(0, {0, 99});
  EXPECT_EQ(world.held(0), "exclusive 0-");
  EXPECT_TRUE(world.has(world.take(1, {200'000, 200'099})));
  EXPECT_EQ(world.held(0), "exclusive 0-196607");
  EXPECT_EQ(world.held(1), "exclusive 196608-");
  EXPECT_EQ(world.uses.at(first).told_to_keep, Mode::exclusive);
}

TEST(RangeTest, CutsAreFinerOnlyWhereUsesAreClose) {
  for (const auto& [first, held] :
       {std::pair(70'000u, "exclusive 65536-"), std::pair(9000u, "exclusive 8192-"),
        std::pair(100u, "exclusive 100-")}) {
    RangeWorld world(2);
    world.take(0, {0, 99});
    world.take(1, {first, first});
    EXPECT_EQ(world.held(1), held);
  }
}

TEST(RangeTest, WritersOfTheirOwnPartsAskOnceEach) {
  RangeWorld world(4);
  for (std::uint64_t block = 0; block < 256; ++block) {
    for (const std::size_t who : {2, 0, 3, 1}) {
      const std::uint64_t first = (who * 256 + block) * 4 * kib;
      const auto use = world.take(who, {first, first + 4 * kib - 1});
      ASSERT_TRUE(world.has(use));
      world.end(use);
    }
  }
  EXPECT_EQ(world.arrivals, 4u);
}

TEST(RangeTest, AReaderDowngradesOnlyWhatIsNotWritten) {
  RangeWorld world(2);
  const auto writer = world.take(0, {0, 99});
  world.take(1, {100, 199}, Mode::shared);
  EXPECT_EQ(world.held(0), "exclusive 0-99, shared 100-");
  const auto reader = world.take(1, {50, 59}, Mode::shared);
  EXPECT_FALSE(world.has(reader));
  EXPECT_EQ(world.uses.at(writer).told_to_keep, Mode::shared);
  world.weaken(writer);
  world.deliver_all();
  EXPECT_TRUE(world.has(reader));
}

TEST(RangeTest, ARequestWaitsBehindThoseThatOverlapItAndNoOthers) {
  RangeWorld world(4);
  world.take(0, {0, 9});
  const auto waits = world.take(1, {5, 19});
  const auto behind = world.take(2, {19, 29});
  EXPECT_FALSE(world.has(behind));
  EXPECT_TRUE(world.has(world.take(3, {30, 39})));
  world.end(waits);
  world.deliver_all();
  EXPECT_TRUE(world.has(behind));
}

TEST(RangeTest, ATryGetsBytesThatAreOnlyKept) {
  RangeWorld world(2);
  world.take(0, {0, 9});
  EXPECT_FALSE(world.uses.contains(world.take(1, {9, 19}, Mode::shared, true)));
  EXPECT_TRUE(world.has(world.take(1, {10, 19}, Mode::exclusive, true)));
}

TEST(RangeTest, ALostRevokeIsRepeatedWhileOtherBytesChangeHands) {
  RangeWorld world(4);
  world.end(world.take(0, {0, 9}));
  world.end(world.take(2, {100, 109}));
  const auto waits = world.ask(1, {0, 9});
  world.deliver(0);
  world.lose(0);
  for (std::size_t i = 1; i < 10; ++i) {
    world.advance(100ms);
    world.end(world.take(2 + i % 2, {100, 109}));
  }
  EXPECT_TRUE(world.has(waits));
}

TEST(RangeTest, TooManyRangesAndUnusedOnesAreGivenBack) {
  RangeWorld world(2, {.spans_max = 5, .unused_max = 1h});
  for (std::uint64_t i = 0; i < 100; ++i) world.end(world.take(i % 2, {i, i}));
  EXPECT_EQ(world.holds(0).size(), 5u);
  world.take(1, {99, 99});
  world.advance(1h);
  EXPECT_EQ(world.held(0), "");
  EXPECT_EQ(world.held(1), "exclusive 99-");
}

void random_step(RangeWorld& world, SeededRandom& random, std::size_t clerks, std::uint64_t unit) {
  const std::uint64_t what = random.below(100);
  if (what < 12) {
    const std::uint64_t first = random.below(30) * unit;
    const std::uint64_t last = what == 0 ? lock::last_byte : first + random.below(6 * unit);
    const Mode mode = random.below(2) == 0 ? Mode::shared : Mode::exclusive;
    if (world.uses.size() < 12) world.ask(random.below(clerks), {first, last}, mode, what > 9);
  } else if (what < 32 && !world.uses.empty()) {
    const auto use =
        std::next(world.uses.begin(), static_cast<int>(random.below(world.uses.size())))->first;
    if (world.has(use) && what > 28) return world.weaken(use);
    if (world.has(use) || what == 12) world.end(use);
  } else if (what < 35) {
    world.advance(Duration(random.below(300'000'000)));
  } else if (what == 35 && random.below(4) == 0) {
    world.restart();
  } else if (!world.flying.empty()) {
    const std::size_t index = random.below(world.flying.size());
    what < 40 ? world.lose(index) : world.deliver(index, what < 46);
  }
}

void random_run(std::uint64_t seed) {
  SeededRandom random(seed);
  const std::size_t clerks = 1 + random.below(5);
  clerk::RangeCoreOptions options;
  if (random.below(3) == 0) options.spans_max = 2;
  if (random.below(3) == 0) options.grants_max = 3;
  if (random.below(3) == 0) options.unused_max = 1s;
  RangeWorld world(clerks, options);
  const std::uint64_t unit = seed % 2 == 0 ? 1 : 10'000;
  for (int step = 0; step < 800; ++step) random_step(world, random, clerks, unit);
  for (int round = 0; round < 100 && !world.uses.empty(); ++round) {
    world.advance(2s);
    world.deliver_all();
    for (const auto& [use, usage] : std::map(world.uses)) {
      if (usage.is_pinned) world.end(use);
    }
  }
  EXPECT_TRUE(world.uses.empty()) << "not everybody was served, seed " << seed;
}

TEST(RangeTest, UnderFaultsNothingConflictsNobodyIsOvertakenAndFencesGrow) {
  for (std::uint64_t i = 0; i < seeds; ++i) random_run(first_seed + i);
}

TEST(RangeDeathTest, GrantingWhileARevokeIsOnItsWayIsFound) {
  const auto run_planted = [] {
    plant(Fault::in_transition_ignored);
    for (std::uint64_t seed = 1; seed <= 100; ++seed) random_run(seed);
  };
  EXPECT_DEATH(run_planted(), "conflict\\(usage");
}

}  // namespace
}  // namespace plumeria::lock_test::range_test
