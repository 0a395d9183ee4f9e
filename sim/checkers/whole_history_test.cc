#include "sim/checkers/whole_history.h"

#include <gtest/gtest.h>

namespace plumeria::sim::whole_history_test {
namespace {

using File = FileOperation::Kind;
using Name = NameOperation::Kind;

FileOperation at(FileOperation operation, int called, int returned) {
  operation.called = Duration(called);
  operation.returned = Duration(returned);
  return operation;
}
NameOperation at(NameOperation operation, int called, int returned) {
  operation.called = Duration(called);
  operation.returned = Duration(returned);
  return operation;
}
FileOperation write(std::uint64_t first, std::uint64_t count, std::uint64_t number) {
  return {
      .kind = File::write, .first = first, .count = count, .number = number, .size = first + count};
}
FileOperation read(std::uint64_t first, std::vector<std::uint64_t> values) {
  return {.kind = File::read, .first = first, .values = std::move(values)};
}

struct FileRow {
  const char* name;
  std::vector<FileOperation> operations;
  bool linearizable;
};

TEST(WholeHistoryTest, AFileHasOneOrderForAllItsCells) {
  const std::vector<FileRow> rows = {
      {"two writes at once, the second wins wholly",
       {at(write(0, 2, 7), 0, 9), at(write(0, 2, 8), 0, 9), at(read(0, {8, 8}), 10, 11)},
       true},
      {"two writes at once, each wins a cell",
       {at(write(0, 2, 7), 0, 9), at(write(0, 2, 8), 0, 9), at(read(0, {7, 8}), 10, 11)},
       false},
      {"half a write is never seen", {at(write(0, 2, 7), 0, 9), at(read(0, {7, 0}), 1, 2)}, false},
      {"two reads see two writes in the same order",
       {at(write(0, 1, 7), 0, 9), at(write(1, 1, 8), 0, 9), at(read(0, {7, 0}), 1, 2),
        at(read(0, {0, 8}), 1, 2)},
       false},
      {"a truncation takes cells and size at once",
       {at(write(0, 2, 7), 0, 1), at({.kind = File::truncate, .first = 0, .size = 0}, 2, 9),
        at({.kind = File::look, .size = 0}, 3, 4), at(read(0, {7}), 5, 6)},
       false},
      {"the order of real time",
       {at(write(0, 1, 7), 0, 1), at(write(0, 1, 8), 2, 3), at(read(0, {7}), 4, 5)},
       false},
  };
  for (const FileRow& row : rows) {
    const CheckResult result = check_file(2, row.operations);
    EXPECT_FALSE(result.gave_up) << row.name;
    EXPECT_EQ(result.linearizable, row.linearizable) << row.name << result.explanation;
  }
}

struct NameRow {
  const char* name;
  std::vector<NameOperation> operations;
  bool linearizable;
};

TEST(WholeHistoryTest, NamesHaveOneOrder) {
  const NameOperation create{.kind = Name::create, .name = 0, .identity = 7};
  const NameOperation move{.kind = Name::move, .name = 0, .to = 1};
  const std::vector<NameRow> rows = {
      {"a rename is seen wholly",
       {at(create, 0, 1), at(move, 2, 9), at({.kind = Name::read, .name = 1, .identity = 7}, 3, 4),
        at({.kind = Name::read, .name = 0}, 5, 6)},
       true},
      {"a file never has both names",
       {at(create, 0, 1), at(move, 2, 9), at({.kind = Name::read, .name = 1, .identity = 7}, 3, 4),
        at({.kind = Name::read, .name = 0, .identity = 7}, 5, 6)},
       false},
      {"a file always has one of the names",
       {at(create, 0, 1), at(move, 2, 9), at({.kind = Name::read, .name = 0}, 3, 4),
        at({.kind = Name::read, .name = 1}, 5, 6)},
       false},
      {"two renames of one file",
       {at(create, 0, 1), at(move, 2, 9), at({.kind = Name::move, .name = 0, .to = 2}, 2, 9)},
       false},
      {"created twice", {at(create, 0, 9), at(create, 0, 9)}, false},
      {"found after it was removed",
       {at(create, 0, 1), at({.kind = Name::remove, .name = 0}, 2, 3),
        at({.kind = Name::found, .name = 0}, 4, 5)},
       false},
  };
  for (const NameRow& row : rows) {
    const CheckResult result = check_names(row.operations);
    EXPECT_FALSE(result.gave_up) << row.name;
    EXPECT_EQ(result.linearizable, row.linearizable) << row.name << result.explanation;
  }
}

// By mount 1, which is lost later; whoever looks is mount 2.
template <class Operation>
Operation by(std::uint32_t mount, Operation operation) {
  operation.mount = mount;
  return operation;
}

TEST(WholeHistoryTest, AMountThatIsLostTakesItsLastOperationsOnNamesWithIt) {
  const auto create = [](std::uint64_t name) {
    return by(1, NameOperation{.kind = Name::create, .name = name, .identity = name + 7});
  };
  const auto sees = [](std::uint64_t name, std::uint64_t identity) {
    return by(2, NameOperation{.kind = Name::read, .name = name, .identity = identity});
  };
  const NameOperation death = at(by(1, NameOperation{.kind = Name::death}), 10, 11);
  const NameOperation move = by(1, NameOperation{.kind = Name::move, .name = 0, .to = 1});
  const std::vector<NameRow> rows = {
      {"all of them",
       {at(create(0), 0, 1), at(create(1), 2, 3), death, at(sees(0, 0), 12, 13),
        at(sees(1, 0), 14, 15)},
       true},
      {"the last one",
       {at(create(0), 0, 1), at(create(1), 2, 3), death, at(sees(0, 7), 12, 13),
        at(sees(1, 0), 14, 15)},
       true},
      {"not one from before another",
       {at(create(0), 0, 1), at(create(1), 2, 3), death, at(sees(0, 0), 12, 13),
        at(sees(1, 8), 14, 15)},
       false},
      {"not half of a rename",
       {at(create(0), 0, 1), at(move, 2, 3), death, at(sees(0, 7), 12, 13), at(sees(1, 7), 14, 15)},
       false},
      {"not what somebody has seen",
       {at(create(0), 0, 1), at(create(1), 2, 3), at(sees(1, 8), 4, 5), death,
        at(sees(0, 0), 12, 13)},
       false},
      {"not what was synced",
       {at(create(0), 0, 1), at(by(1, NameOperation{.kind = Name::sync}), 2, 3), death,
        at(sees(0, 0), 12, 13)},
       false},
      {"and does nothing later", {at(create(0), 0, 1), death, at(create(1), 12, 13)}, false},
  };
  for (const NameRow& row : rows) {
    const CheckResult result = check_names(row.operations);
    EXPECT_EQ(result.linearizable, row.linearizable) << row.name << result.explanation;
  }
}

TEST(WholeHistoryTest, WhatGrewAfterOneCrashMayBeLostInTheNext) {
  const auto of = [](std::uint32_t mount, File kind, int when, std::uint64_t size = 0) {
    return at(by(mount, FileOperation{.kind = kind, .size = size}), when, when + 1);
  };
  const std::vector<FileOperation> grown{at(by(1, write(0, 2, 7)), 0, 1), of(1, File::death, 2),
                                         at(by(2, write(0, 1, 8)), 4, 5), of(2, File::look, 6, 1)};
  for (const bool is_synced : {false, true}) {
    std::vector<FileOperation> history = grown;
    if (is_synced) history.push_back(of(2, File::sync, 8));
    history.push_back(of(2, File::death, 10));
    history.push_back(of(3, File::look, 12, 0));
    EXPECT_EQ(check_file(2, history).linearizable, !is_synced);
  }
}

TEST(WholeHistoryTest, AMountThatIsLostLeavesAnyOfItsContentsSinceTheLastThatWasFirm) {
  const FileOperation old = at(by(1, write(0, 2, 7)), 0, 1);
  const FileOperation sync = at(by(1, FileOperation{.kind = File::sync}), 2, 3);
  const FileOperation later = at(by(1, write(0, 2, 8)), 4, 5);
  const FileOperation crash = at(by(1, FileOperation{.kind = File::crash}), 10, 11);
  const auto sees = [](std::vector<std::uint64_t> values, int when) {
    return at(by(2, read(0, std::move(values))), when, when + 1);
  };
  const std::vector<FileRow> rows = {
      {"all of a write", {old, sync, later, crash, sees({8, 8}, 12)}, true},
      {"half of it", {old, sync, later, crash, sees({7, 8}, 12)}, true},
      {"nothing of what was synced", {old, sync, later, crash, sees({0, 8}, 12)}, false},
      {"what is seen once stays", {old, later, crash, sees({7, 8}, 12), sees({8, 8}, 14)}, false},
      {"half of what somebody had seen",
       {old, later, sees({8, 8}, 6), crash, sees({7, 8}, 12)},
       false},
      {"half of a later write by another mount",
       {old, later, crash, at(by(2, write(0, 2, 9)), 12, 13), sees({9, 8}, 14)},
       false},
  };
  for (const FileRow& row : rows) {
    const CheckResult result = check_file(2, row.operations);
    EXPECT_EQ(result.linearizable, row.linearizable) << row.name << result.explanation;
  }
}

TEST(WholeHistoryTest, WhatWasSeenIsLostOnlyWithAllWhoSawIt) {
  const auto of = [](std::uint32_t mount, File kind, int when) {
    return at(by(mount, FileOperation{.kind = kind}), when, when + 1);
  };
  const auto is_lost_after = [&](const std::vector<FileOperation>& events) {
    std::vector<FileOperation> history{at(by(1, write(0, 2, 7)), 0, 1), of(1, File::sync, 2),
                                       at(by(1, write(0, 2, 8)), 4, 5),
                                       at(by(2, read(0, {8, 8})), 6, 7)};
    history.insert(history.end(), events.begin(), events.end());
    history.push_back(at(by(3, read(0, {7, 7})), 20, 21));
    return check_file(2, history).linearizable;
  };
  EXPECT_FALSE(is_lost_after({of(1, File::death, 10)}));
  EXPECT_FALSE(is_lost_after({of(2, File::death, 10)}));
  EXPECT_TRUE(is_lost_after({of(1, File::death, 10), of(2, File::death, 12)}));
  EXPECT_FALSE(
      is_lost_after({of(2, File::sync, 8), of(1, File::death, 10), of(2, File::death, 12)}));

  // The second mount dies with changes of its own, and the first before it has committed its copy.
  const FileOperation own = at(by(2, write(1, 1, 9)), 8, 9);
  EXPECT_FALSE(is_lost_after({own, of(2, File::death, 10)}));
  EXPECT_FALSE(is_lost_after({own, of(2, File::death, 10), of(4, File::death, 12)}));
  EXPECT_TRUE(is_lost_after({own, of(2, File::death, 10), of(1, File::death, 12)}));
  EXPECT_FALSE(
      is_lost_after({own, of(2, File::death, 10), of(1, File::sync, 12), of(1, File::death, 14)}));
}

TEST(WholeHistoryTest, OnlyAUseOfTheWholeFileSavesAnotherMountsOtherParts) {
  for (const bool is_ranged : {false, true}) {
    FileOperation other = at(by(2, write(0, 1, 8)), 2, 3);
    other.is_ranged = is_ranged;
    const FileOperation death = at(by(1, FileOperation{.kind = File::death}), 4, 5);
    const CheckResult result = check_file(
        2, {at(by(1, write(1, 1, 7)), 0, 1), other, death, at(by(2, read(0, {8, 0})), 6, 7)});
    EXPECT_EQ(result.linearizable, is_ranged);
  }
}

}  // namespace
}  // namespace plumeria::sim::whole_history_test
