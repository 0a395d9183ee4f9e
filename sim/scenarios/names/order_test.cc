// What a program may rely on without fsync, and what it may not (docs/reference/crashes.md).
//
// The test of a rule lists the trees that a crash may leave, and finds no other at any moment. It
// then breaks the rule with a planted fault, and must find one. The test of a gap finds the tree
// that the document warns of.
#include <absl/strings/str_cat.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <limits>
#include <string>
#include <utility>
#include <vector>

#include "sim/scenarios/crashes/test_crash_script.h"
#include "sim/world/by_tier.h"

namespace plumeria::sim::scripts::order_test {
namespace {

constexpr Actor a{0}, b{1};
// Sizes of files that lie in their inode, in small blocks, and in a data segment.
constexpr std::size_t tiny = 100, small = 10'000, large = 100'000;

using Crashes = std::vector<Crash>;
const Crashes power_cuts = {embedded_power_cut, served_power_cut, pool_power_cut};
const Crashes deaths_of_a = {served_mount_dies, pool_mount_dies};
const Crashes crashes_of_two = {served_power_cut, pool_power_cut, served_mount_dies,
                                pool_mount_dies};

// A search for what must exist ends when it has found it, mostly with one of the first seeds.
constexpr std::uint64_t seeds_of_a_search = 100;
std::uint64_t seeds_of_a_rule() { return by_tier({.brief = 1, .usual = 5, .large = 30}); }

bool is_like(const std::string& tree, const std::string& pattern) {
  return testing::Value(tree, testing::MatchesRegex(pattern));
}

struct Allowed {
  std::string tree;  // a regular expression
  // The tree is not allowed any more once so many steps have returned.
  std::size_t until_steps = std::numeric_limits<std::size_t>::max();
};

struct Rule {
  Script script;
  std::vector<Allowed> trees;  // Only the last one is allowed when write-back has had its time.

  bool is_broken_by(const Aftermath& found) const {
    if (found.is_last) return !is_like(found.tree, trees.back().tree);
    return std::ranges::none_of(trees, [&found](const Allowed& allowed) {
      return found.steps_done < allowed.until_steps && is_like(found.tree, allowed.tree);
    });
  }
  std::string find_breach(Crash crash, std::uint64_t seeds, Fault fault) const {
    return find_aftermath(script, crash, seeds, fault,
                          [this](const Aftermath& found) { return is_broken_by(found); });
  }
};

void expect_kept(const Rule& rule, const Crashes& crashes) {
  for (const Crash& crash : crashes) {
    EXPECT_EQ(rule.find_breach(crash, seeds_of_a_rule(), Fault::none), "");
  }
}

void expect_broken(const Rule& rule, Crash crash, Fault fault) {
  EXPECT_NE(rule.find_breach(crash, seeds_of_a_search, fault), "") << crash.name;
}

void expect_possible(const Script& script, const Crashes& crashes, const std::string& tree) {
  const auto is_it = [&tree](const Aftermath& found) { return is_like(found.tree, tree); };
  for (const Crash& crash : crashes) {
    EXPECT_NE(find_aftermath(script, crash, seeds_of_a_search, Fault::none, is_it), "")
        << crash.name << " never leaves " << tree;
  }
}

// --- One mount -----------------------------------------------------------------------------------

TEST(OrderTest, NamesAndAttributesSurviveInTheOrderOfTheirCalls) {
  Rule rule;
  rule.script.setup = {a.mkdir("d"), a.write("d/f", 'a', tiny), a.write("g", 'b', tiny)};
  rule.script.steps = {a.mkdir("e"),           a.chmod("g", 0600),  idle(300ms),
                       a.rename("d/f", "e/f"), a.truncate("g", 40), idle(300ms),
                       a.link("g", "d/g"),     a.unlink("g")};
  rule.trees = {{"d/ d/f=a100 g=b100"},        {"d/ d/f=a100 e/ g=b100"},
                {"d/ d/f=a100 e/ g:600=b100"}, {"d/ e/ e/f=a100 g:600=b100"},
                {"d/ e/ e/f=a100 g:600=b40"},  {"d/ d/g:600=b40 e/ e/f=a100 g:600=b40"},
                {"d/ d/g:600=b40 e/ e/f=a100"}};
  expect_kept(rule, power_cuts);
}

TEST(OrderTest, WithDirsyncEachNameIsDurableWhenItsCallReturns) {
  Rule rule;
  rule.script.setup = {a.mkdir("d")};
  rule.script.steps = {a.mkdir("d/e"), a.touch("f"), a.link("f", "g"), a.rename("g", "h"),
                       a.unlink("f")};
  rule.trees = {
      {"d/", 1},     {"d/ d/e/", 2}, {"d/ d/e/ f=", 3}, {"d/ d/e/ f= g=", 4}, {"d/ d/e/ f= h=", 5},
      {"d/ d/e/ h="}};
  expect_broken(rule, served_power_cut, Fault::none);
  rule.script.syncs_names = true;
  expect_kept(rule, power_cuts);
}

TEST(OrderTest, AFileThatIsAppendedToEndsAfterOneOfTheWrites) {
  Rule rule;
  rule.script.setup = {a.write("f", 'a', tiny)};
  rule.script.steps = {a.write("f", 'b', small - tiny, tiny, Ending::none), idle(800ms),
                       a.write("f", 'c', large - small, small, Ending::none), idle(800ms),
                       a.write("f", 'd', 5000, large, Ending::none)};
  rule.trees = {
      {"f=a100"}, {"f=a100,b9900"}, {"f=a100,b9900,c90000"}, {"f=a100,b9900,c90000,d5000"}};
  expect_kept(rule, power_cuts);
  expect_broken(rule, served_power_cut, Fault::release_before_flush);
}

TEST(OrderTest, ALargerSizeSurvivesOnlyWithTheOverwritesBeforeIt) {
  Rule rule;
  rule.script.setup = {a.write("f", 'a', 8192)};
  rule.script.steps = {a.write("f", 'b', 4096, 0, Ending::none),
                       a.write("f", 'c', 4096, 8192, Ending::none)};
  rule.trees = {{"f=([ab][0-9]+,)*a[0-9]+"}, {"f=b4096,a4096,c4096"}};
  expect_kept(rule, power_cuts);
  expect_broken(rule, served_power_cut, Fault::release_before_flush);
}

// The sizes of a file before and after an append, which takes it to new small blocks, to a new
// segment, or further in its segment.
constexpr std::pair<std::size_t, std::size_t> appends[] = {
    {tiny, small}, {small, large}, {large, large + 5000}};

Rule append_and_fsync(std::size_t from, std::size_t to) {
  Rule rule;
  rule.script.setup = {a.write("f", 'a', from)};
  rule.script.steps = {a.write_and_fsync("f", 'b', to - from, from)};
  rule.trees = {{absl::StrCat("f=a", from), 1}, {absl::StrCat("f=a", from, ",b", to - from)}};
  return rule;
}

TEST(OrderTest, ARecordThatIsSentWithItsDataSurvivesOnlyWithThem) {
  for (const auto& [from, to] : appends) {
    expect_kept(append_and_fsync(from, to), {served_power_cut, served_mount_dies});
  }
  expect_broken(append_and_fsync(large, large + 5000), served_power_cut,
                Fault::ordered_record_before_data);
}

Task<Status> find_no_space(Task<Status> call) {
  const Status done = co_await call;
  if (!done && done.error().code == Errc::no_space) co_return Status();
  co_return fail(Errc::invalid, "a call has not failed for lack of space");
}

// The disk takes data again from the crash on, so a request that is on its way then may succeed.
Rule refused_append(std::size_t from, std::size_t to) {
  Rule rule = append_and_fsync(from, to);
  rule.script.refuses_data = true;
  const auto append = rule.script.steps[0].call;
  rule.script.steps[0].call = [append](Kernel* kernel) { return find_no_space(append(kernel)); };
  std::swap(rule.trees[0].tree, rule.trees[1].tree);
  return rule;
}

TEST(OrderTest, ARecordWhoseDataAreRefusedSurvivesOnlyWithItsUndoRecord) {
  for (const auto& [from, to] : appends) {
    expect_kept(refused_append(from, to), {served_power_cut, served_mount_dies});
  }
  expect_broken(refused_append(large, large + 5000), served_mount_dies,
                Fault::ordered_undo_after_record);
}

TEST(OrderTest, WhatWasCutOffDoesNotComeBackWhenTheFileGrows) {
  Rule rule;
  rule.script.setup = {a.write("f", 'a', large)};
  rule.script.steps = {a.truncate("f", 5000), a.write("f", 'b', 100, 90'000)};
  rule.trees = {{"f=a100000"}, {"f=a5000"}, {"f=a5000,_85000,b100"}};
  expect_kept(rule, power_cuts);
  expect_broken(rule, served_power_cut, Fault::stale_end_ignored);
}

TEST(OrderTest, AFileThatIsRenamedOverAnotherIsWhole) {
  for (const std::size_t size : {tiny, small, large}) {
    SCOPED_TRACE(size);
    Rule rule;
    rule.script.setup = {a.write("f", 'a', size)};
    rule.script.steps = {a.write("new", 'b', size, 0, Ending::none), a.rename("new", "f")};
    rule.trees = {{absl::StrCat("f=a", size, "( new=(b", size, ")?)?")},
                  {absl::StrCat("f=b", size)}};
    expect_kept(rule, power_cuts);
    expect_broken(rule, pool_power_cut, Fault::order_without_data);
  }
}

TEST(OrderTest, AFileThatIsRenamedOverAnotherHasItsOverwrites) {
  Rule rule;
  rule.script.setup = {a.write("f", 'a', tiny), a.write("new", 'x', small)};
  rule.script.steps = {a.write("new", 'b', small, 0, Ending::none), a.rename("new", "f")};
  rule.trees = {{"f=a100 new=[xb0-9,]+"}, {"f=b10000"}};
  expect_kept(rule, power_cuts);
}

TEST(OrderTest, BothFilesOfAnExchangeAreWhole) {
  Rule rule;
  rule.script.setup = {a.write("f", 'a', tiny)};
  rule.script.steps = {a.write("f", 'c', tiny, tiny, Ending::none),
                       a.write("new", 'b', small, 0, Ending::none),
                       a.rename("new", "f", rename_exchange)};
  rule.trees = {{"f=a100(,c100)?( new=(b10000)?)?"}, {"f=b10000 new=a100,c100"}};
  expect_kept(rule, power_cuts);
  expect_broken(rule, pool_power_cut, Fault::order_without_data);
}

TEST(OrderTest, OnAQuietMountARewrittenFileIsNotLeftEmpty) {
  Rule rule;
  rule.script.setup = {a.write("f", 'a', small)};
  rule.script.steps = {a.rewrite("f", 'b', 5000)};
  rule.trees = {{"f=a10000"}, {"f=b5000"}};
  expect_kept(rule, power_cuts);
  rule.script.steps = {a.truncate("f", 0), a.write("f", 'b', 5000, 0, Ending::none)};
  expect_kept(rule, power_cuts);
  expect_broken(rule, pool_power_cut, Fault::emptied_file_not_due);
}

// The largest is beyond what a commit leaves to the round of its record.
constexpr std::size_t sizes[] = {tiny, small, large, 500'000, 1'200'000};

TEST(OrderTest, ANewFileThatIsClosedOrUnlockedSurvivesWithALaterName) {
  for (const Ending ending : {Ending::close, Ending::unlock}) {
    for (const std::size_t size : sizes) {
      SCOPED_TRACE(size);
      Rule rule;
      rule.script.steps = {a.write("f", 'a', size, 0, ending), a.mkdir("done")};
      rule.trees = {{absl::StrCat("(f=(a", size, ")?)?")}, {absl::StrCat("done/ f=a", size)}};
      expect_kept(rule, power_cuts);
      expect_broken(rule, pool_mount_dies, Fault::order_without_data);
    }
  }
}

TEST(OrderTest, ARoundOfTheLogWaitsForTheDataThatItExposes) {
  Rule rule;
  rule.script.steps = {a.write("f", 'a', 200'000), a.mkdir("done"), a.fsync_directory("")};
  rule.trees = {{"(f=(a200000)?)?", 3}, {"done/ f=a200000"}};
  expect_kept(rule, crashes_of_two);
  expect_broken(rule, pool_mount_dies, Fault::ordered_data_not_awaited);
  expect_broken(rule, served_power_cut, Fault::ordered_data_not_flushed);
}

TEST(OrderTest, AClosedFileThatTheDiskRefusesGoesIntoTheLog) {
  Rule rule;
  rule.script.refuses_data = true;
  rule.script.steps = {a.write("f", 'a', small), a.mkdir("done"), a.fsync_directory("")};
  rule.trees = {{"(f=(a10000)?)?", 3}, {"done/ f=a10000"}};
  expect_kept(rule, {embedded_power_cut, served_power_cut, served_mount_dies});
  expect_broken(rule, served_mount_dies, Fault::ordered_undo_after_record);
}

TEST(OrderTest, AnOlderFileThatIsChangedAndClosedSurvivesWithALaterName) {
  for (const std::size_t size : sizes) {
    SCOPED_TRACE(size);
    Rule overwrite, append;
    overwrite.script.setup = append.script.setup = {a.write("f", 'a', size)};
    overwrite.script.steps = {a.write("f", 'b', size), a.mkdir("done")};
    overwrite.trees = {{"f=[ab0-9,]+"}, {absl::StrCat("done/ f=b", size)}};
    append.script.steps = {a.write("f", 'b', size, size), a.mkdir("done")};
    append.trees = {{absl::StrCat("f=a", size, "(,b", size, ")?")},
                    {absl::StrCat("done/ f=a", size, ",b", size)}};
    expect_kept(overwrite, power_cuts);
    expect_kept(append, power_cuts);
    if (size <= large) expect_broken(append, pool_power_cut, Fault::order_not_sealed);
  }
}

// The write-back has committed `f`, and syncs the log only when it has committed `g` too.
TEST(OrderTest, OverwritesThatAreInPlaceBeforeTheCloseSurviveWithALaterName) {
  Rule rule;
  rule.script.setup = {a.write("f", 'a', large), a.write("g", 'a', tiny)};
  rule.script.steps = {a.write("f", 'b', large, 0, Ending::none),
                       a.write("g", 'a', 900'000, 0, Ending::none),
                       idle_until_a_record(),
                       a.touch("f"),
                       a.mkdir("done"),
                       a.fsync_directory("")};
  rule.trees = {{"f=[ab0-9,]+ g=a[0-9]+"}, {"done/ f=b100000 g=a[0-9]+"}};
  expect_kept(rule, power_cuts);
  expect_broken(rule, served_power_cut, Fault::order_without_overwrites);
}

TEST(OrderTest, ALaterNameSurvivesOnlyWithATruncationThatExtends) {
  Rule rule;
  rule.script.setup = {a.write("f", 'a', tiny)};
  rule.script.steps = {a.truncate("f", small), a.touch("done")};
  rule.trees = {{"f=a100(,_9900)?"}, {"done= f=a100,_9900"}};
  expect_kept(rule, power_cuts);
}

TEST(OrderTest, AnOverwriteSurvivesOnlyWithTheChangesBeforeIt) {
  Rule rule;
  rule.script.setup = {a.write("f", 'a', 1'200'000)};
  rule.script.steps = {a.chmod("f", 0600), a.write("f", 'b', 1'200'000, 0, Ending::none)};
  rule.trees = {{"f=a1200000"}, {"f:600=[ab0-9,]+"}, {"f:600=b1200000"}};
  expect_kept(rule, power_cuts);
  expect_broken(rule, pool_power_cut, Fault::overwrite_before_log);
}

TEST(OrderTest, WithSynccloseAFileIsDurableWhenItIsClosedOrUnlocked) {
  Rule rule;
  rule.script.setup = {a.write("g", 'a', tiny), a.write("m", 'a', 1)};
  rule.script.steps = {a.write("f", 'a', large), a.write("g", 'b', tiny, 0, Ending::unlock),
                       a.chmod("f", 0600), a.store("m", 'b', Ending::unlock)};
  rule.trees = {{"(f=(a100000)? )?g=a100 m=a1", 1}, {"f=a100000 g=[ab]100 m=a1", 1},
                {"f=a100000 g=a100 m=a1", 2},       {"f=a100000 g=b100 m=a1", 3},
                {"f:600=a100000 g=b100 m=a1", 4},   {"f:600=a100000 g=b100 m=b1"}};
  expect_broken(rule, served_power_cut, Fault::none);
  rule.script.syncs_close = true;
  expect_kept(rule, power_cuts);
}

TEST(OrderTest, WithSynccloseATruncationByNameIsDurable) {
  for (const std::size_t size : {tiny, large}) {
    Rule rule;
    rule.script.syncs_close = true;
    rule.script.setup = {a.write("f", 'a', small)};
    rule.script.steps = {a.truncate("f", size)};
    rule.trees = {{"f=a10000", 1}, {size == tiny ? "f=a100" : "f=a10000,_90000"}};
    expect_kept(rule, power_cuts);
  }
}

TEST(OrderTest, AStoreUnderALockSurvivesWithALaterNameAndWithTheWritesBeforeIt) {
  for (const Ending ending : {Ending::close, Ending::unlock}) {
    Rule rule;
    rule.script.setup = {a.write("index", 'a', 1), a.write("log", 'a', small)};
    rule.script.steps = {a.store("index", 'b', ending, "log", small), a.mkdir("done")};
    rule.trees = {{"index=a1 log=a10000"},
                  {"index=[ab]1 log=a10000,b10000"},
                  {"done/ index=b1 log=a10000,b10000"}};
    expect_kept(rule, power_cuts);
    expect_broken(rule, pool_mount_dies, Fault::order_pages_before_writes);
    if (ending == Ending::close) continue;
    expect_broken(rule, pool_mount_dies, Fault::order_pages_not_published);
  }
}

TEST(OrderGapTest, AFileThatStaysOpenAndUnlockedCanBeOvertaken) {
  Script script;
  script.steps = {a.write("f", 'a', small, 0, Ending::none), a.mkdir("done")};
  expect_possible(script, power_cuts, "done/ f=");
}

TEST(OrderGapTest, AnOverwriteCanBeTornOnADirectoryStore) {
  Script script;
  script.setup = {a.write("f", 'a', small)};
  script.steps = {a.write("f", 'b', 4096, 0, Ending::none)};
  expect_possible(script, {served_power_cut}, "f=a[0-9]+,b.*");
}

// --- Two mounts ----------------------------------------------------------------------------------

// B has looked at the way to q/f, so that its next look takes only the file's lock from A.
Script with_a_shared_file() {
  Script script;
  script.setup = {a.mkdir("p"), a.mkdir("q"), a.write("q/f", 'a', tiny), a.sync(), b.stat("q/f")};
  script.write_back_time = 1500ms;  // What travels with a lock may take a third interval.
  return script;
}

TEST(SeenOrderTest, AChangeThatWasSeenIsDurableWithAllNamesBeforeIt) {
  Rule rule{with_a_shared_file()};
  rule.script.steps = {a.mkdir("p/x"), a.chmod("q/f", 0600), b.stat("q/f")};
  rule.trees = {{"p/ q/ q/f=a100", 3}, {"p/ p/x/ q/ q/f=a100", 3}, {"p/ p/x/ q/ q/f:600=a100"}};
  expect_kept(rule, crashes_of_two);
  expect_broken(rule, served_mount_dies, Fault::block_before_log);
  expect_broken(rule, pool_power_cut, Fault::block_before_log);
}

TEST(SeenOrderTest, ABlockThatIsSentWithItsRecordIsNotInPlaceWithoutIt) {
  Rule rule{with_a_shared_file()};
  rule.script.steps = {a.mkdir("p/x"), a.rename("q/f", "q/g"), b.stat("q/g")};
  rule.trees = {{"p/ q/ q/f=a100", 3}, {"p/ p/x/ q/ q/f=a100", 3}, {"p/ p/x/ q/ q/g=a100"}};
  expect_kept(rule, crashes_of_two);
  expect_broken(rule, served_power_cut, Fault::ordered_blocks_before_flush);
}

TEST(SeenOrderTest, WhatIsBuiltOnAnotherMountsNameSurvivesOnlyWithIt) {
  Rule rule{with_a_shared_file()};
  rule.script.steps = {a.mkdir("p/x"), a.mkdir("q/y"), b.mkdir("q/y/z"), b.fsync_directory("q/y")};
  rule.trees = {{"p/ q/ q/f=a100", 3},
                {"p/ p/x/ q/ q/f=a100", 3},
                {"p/ p/x/ q/ q/f=a100 q/y/", 4},
                {"p/ p/x/ q/ q/f=a100 q/y/ q/y/z/"}};
  expect_kept(rule, crashes_of_two);
}

Rule append_and_read(std::size_t length) {
  Rule rule{with_a_shared_file()};
  rule.script.steps = {a.mkdir("p/x"), a.write("q/f", 'b', length, tiny), b.read("q/f")};
  rule.trees = {{"p/ q/ q/f=a100", 3},
                {"p/ p/x/ q/ q/f=a100", 3},
                {absl::StrCat("p/ p/x/ q/ q/f=a100,b", length)}};
  return rule;
}

TEST(SeenOrderTest, AWriteThatWasReadOutlivesItsMountWithAllNamesBeforeIt) {
  const Rule rule = append_and_read(tiny);
  expect_kept(rule, deaths_of_a);
  expect_broken(rule, served_mount_dies, Fault::delta_before_log);
}

TEST(SeenOrderTest, WithoutDirtyTransferASmallWriteThatWasReadIsDurable) {
  Rule rule = append_and_read(tiny);
  expect_broken(rule, served_power_cut, Fault::none);
  rule.script.mounts_without_transfer = 1;
  expect_kept(rule, {served_power_cut, pool_power_cut});
}

TEST(SeenOrderTest, ALargeWriteThatWasReadIsDurable) {
  const Rule rule = append_and_read(large);
  expect_kept(rule, crashes_of_two);
  expect_broken(rule, pool_mount_dies, Fault::block_before_log);
}

TEST(SeenOrderTest, ASyncOfTheReaderMakesDurableWhatItHasRead) {
  Rule rule{with_a_shared_file()};
  rule.script.steps = {a.write("q/f", 'b', tiny, tiny), b.read("q/f"), b.sync()};
  rule.trees = {{"p/ q/ q/f=a100", 3}, {"p/ q/ q/f=a100,b100"}};
  expect_kept(rule, {served_power_cut, pool_power_cut});
}

TEST(SeenOrderGapTest, APowerCutCanTakeASmallWriteAndLeaveWhatItsReaderDidNext) {
  Script script = with_a_shared_file();
  script.steps = {a.write("q/f", 'b', tiny, tiny), b.read("q/f"), b.mkdir("q/done"),
                  b.fsync_directory("q")};
  expect_possible(script, {served_power_cut, pool_power_cut}, "p/ q/ q/done/ q/f=a100");
}

TEST(SeenOrderTest, AWriteThatWasReadBringsTheFilesThatWereClosedBeforeIt) {
  Rule rule{with_a_shared_file()};
  rule.script.steps = {a.write("p/data", 'd', small), a.write("q/f", 'b', tiny, tiny),
                       b.read("q/f")};
  rule.trees = {{"p/ (p/data=(d10000)? )?q/ q/f=a100", 3}, {"p/ p/data=d10000 q/ q/f=a100,b100"}};
  expect_kept(rule, deaths_of_a);
  expect_broken(rule, pool_mount_dies, Fault::order_without_data);
}

TEST(SeenOrderTest, AClosedFileThatHasTravelledSurvivesWithALaterName) {
  Rule rule{with_a_shared_file()};
  rule.script.steps = {a.write("q/f", 'b', tiny, tiny), b.write("q/f", 'c', tiny, 2 * tiny),
                       a.mkdir("p/done")};
  rule.trees = {{"p/ q/ q/f=a100(,b100(,c100)?)?"}, {"p/ p/done/ q/ q/f=a100,b100,c100"}};
  expect_kept(rule, {served_power_cut, pool_power_cut});
  expect_broken(rule, pool_power_cut, Fault::order_not_sealed);
}

Task<Status> open_into(Kernel* kernel, std::string path, Descriptor* file) {
  CO_TRY(*file, co_await kernel->open(path, OpenFlags{}, 0));
  co_return Status();
}

Task<Status> store_and_close(Kernel* kernel, std::string path) {
  CO_TRY(const Descriptor mapped, co_await kernel->open(path, losing::to_write(), 0));
  CO_TRY_STATUS(co_await kernel->store(mapped, 0, losing::filled(1, 'b')));
  co_return co_await kernel->close(mapped);
}

// As in `flock FILE COMMAND`, the lock is on another descriptor, and outlasts the mapping.
TEST(SeenOrderTest, AStoreIsDurableThoughItsMappingEndsBeforeTheLock) {
  Rule rule{with_a_shared_file()};
  const auto of_a = std::make_shared<Descriptor>(), of_b = std::make_shared<Descriptor>();
  const auto open = [](std::size_t mount, std::shared_ptr<Descriptor> file) {
    return Step{mount, [file](Kernel* kernel) { return open_into(kernel, "q/m", file.get()); }};
  };
  const auto flock = [](std::size_t mount, std::shared_ptr<Descriptor> file, lock::Mode mode) {
    return Step{mount, [file, mode](Kernel* kernel) { return kernel->flock(*file, mode, true); }};
  };
  const Step store{0, [](Kernel* kernel) { return store_and_close(kernel, "q/m"); }};
  rule.script.setup.insert(rule.script.setup.end(),
                           {a.write("q/m", 'a', 1), open(0, of_a), open(1, of_b)});
  rule.script.steps = {flock(0, of_a, lock::Mode::exclusive), store,
                       flock(0, of_a, lock::Mode::none), flock(1, of_b, lock::Mode::shared)};
  rule.trees = {{"p/ q/ q/f=a100 q/m=a1", 4}, {"p/ q/ q/f=a100 q/m=b1"}};
  expect_kept(rule, deaths_of_a);
}

// A gets the delegation with its first unlock, unless B locks the file too.
TEST(SeenOrderTest, AStoreIsDurableWhenAnotherMountGetsItsLock) {
  for (const bool is_delegated : {true, false}) {
    Rule rule{with_a_shared_file()};
    rule.script.setup.push_back(a.write("q/m", 'a', 1));
    // B's file is open beforehand, so that B takes nothing but the file lock from A.
    const auto file = std::make_shared<Descriptor>();
    const Step lock{
        1, [file](Kernel* kernel) { return kernel->flock(*file, lock::Mode::shared, true); }};
    const Step unlock{1, [file](Kernel* kernel) { return end(kernel, *file, Ending::unlock); }};
    rule.script.setup.push_back(
        {1, [file](Kernel* kernel) { return open_into(kernel, "q/m", file.get()); }});
    rule.script.setup.push_back(a.store("q/m", 'a', Ending::unlock));
    if (!is_delegated) rule.script.setup.insert(rule.script.setup.end(), {lock, unlock});
    rule.script.steps = {a.store("q/m", 'b', Ending::unlock), lock};
    rule.trees = {{"p/ q/ q/f=a100 q/m=a1", 2}, {"p/ q/ q/f=a100 q/m=b1"}};
    expect_kept(rule, crashes_of_two);
    expect_broken(
        rule, served_mount_dies,
        is_delegated ? Fault::order_delegation_returned_first : Fault::order_pages_not_published);
  }
}

}  // namespace
}  // namespace plumeria::sim::scripts::order_test
