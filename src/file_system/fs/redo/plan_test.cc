#include "file_system/fs/redo/plan.h"

#include <gtest/gtest.h>
#include <sys/stat.h>

namespace plumeria::fs::plan_test {
namespace {

using enum CallKind;

constexpr FileId file{InodeNumber{5}, 1}, other{InodeNumber{6}, 1}, directory{InodeNumber{2}, 1};
constexpr std::int64_t foreign = 99;  // a ctime that another mount has given

// The call has taken the ctime from `before`, which is 0 for a new file, to `after`.
InodeState state(FileId id, std::int64_t before, std::int64_t after, std::uint32_t links = 1) {
  return {.inode = id.first,
          .generation = id.second,
          .is_new = before == 0,
          .logged = before,
          .before = before,
          .ctime = after,
          .mode = S_IFREG,
          .links = links};
}

TEST(PlanTest, EachCallGetsItsVerdict) {
  const JournalEntry made{.kind = make, .inodes = {state(file, 0, 2), state(directory, 1, 2)}},
      written{.kind = write, .inodes = {state(file, 2, 3)}},
      synced{.kind = write, .inodes = {state(file, 2, 3)}, .is_durable = true},
      travelled{.kind = write, .inodes = {state(file, 2, 3)}, .has_travelled = true},
      locked{.kind = write, .lock_mark = 7, .inodes = {state(file, 2, 3)}},
      relocked{.kind = attributes, .lock_mark = 7, .inodes = {state(directory, 2, 3)}},
      not_copied{.kind = gap, .inodes = {state(file, 3, 4)}},
      closed{.kind = barrier, .inodes = {{file.first, file.second}}},
      chmodded{.kind = attributes, .inodes = {state(file, 4, 5)}},
      linked{.kind = link, .inodes = {state(file, 4, 5, 2), state(directory, 2, 5)}},
      removed{.kind = remove, .inodes = {state(file, 3, 5, 0), state(directory, 2, 5)}},
      nameless{.kind = write, .inodes = {state(file, 2, 3, 0)}},
      named{.kind = link, .inodes = {state(file, 3, 7), state(directory, 6, 7)}},
      done{.kind = make, .inodes = {state(other, 0, 6), state(directory, 2, 6)}};
  const Versions before = {{directory, 1}}, after_make = {{directory, 2}, {file, 2}};
  const struct {
    const char* name;
    std::vector<JournalEntry> calls;
    Versions stored;
    std::string verdicts;  // r: redo, ?: changed, c: conflict, s: stop, l: lost, -: no step
    std::uint64_t locks_taken = 0;
  } rows[] = {
      {"nothing is durable", {made, written, done}, before, "rrr"},
      {"a name is durable", {made, written, done}, after_make, "-rr"},
      {"data are repeated", {made, written, done}, {{directory, 6}, {file, 3}, {other, 6}}, "-r-"},
      {"but not after an fsync", {synced, done}, after_make, "-r"},
      {"the directory has changed", {made}, {{directory, foreign}}, "c"},
      {"after our name", {made, written}, {{directory, foreign}, {file, 2}}, "-r"},
      {"the file has changed", {written}, {{file, foreign}}, "c"},
      {"perhaps with our write", {travelled}, {{file, foreign}}, "?"},
      {"the file is gone", {travelled}, {}, "c"},
      {"another file has its number", {written}, {{{file.first, 2}, 2}}, "c"},
      {"we have removed it", {written, removed}, {{directory, 5}}, "--"},
      {"it was freed before its link", {nameless, done, named}, {{directory, 2}}, "lrl"},
      {"an earlier lock was taken", {locked}, after_make, "r", 6},
      {"its lock was taken", {locked, done}, after_make, "cr", 7},
      {"a gap costs only its file", {written, not_copied, chmodded, done}, after_make, "rllr"},
      {"unless that was closed", {written, not_copied, closed, done}, after_make, "rl-s"},
      {"or has got a name", {written, not_copied, linked}, after_make, "rls"},
      {"a close costs no earlier call", {locked, not_copied, closed}, after_make, "rl-"},
      {"a lost lock counts behind it", {not_copied, closed, relocked}, after_make, "l-c", 7},
      {"a barrier without a gap", {closed, done}, after_make, "-r"},
  };
  for (const auto& row : rows) {
    std::string verdicts(row.calls.size(), '-');
    for (const Step& step : plan_redo(row.calls, row.stored, row.locks_taken)) {
      verdicts[step.entry - row.calls.data()] = "r?csl"[static_cast<int>(step.verdict)];
    }
    EXPECT_EQ(verdicts, row.verdicts) << row.name;
  }
}

}  // namespace
}  // namespace plumeria::fs::plan_test
