#include "sim/checkers/tree_history.h"

#include <gtest/gtest.h>

namespace plumeria::sim::tree_history_test {
namespace {

using Kind = TreeCall::Kind;

constexpr TreeType file = TreeType::file, directory = TreeType::directory, none = TreeType::none;
constexpr TreePath p0{0, 0, {}}, p1{0, 1, {}}, q0{1, 0, {}};
constexpr TreePath p00{0, 0, 0}, p01{0, 0, 1}, q00{1, 0, 0};

TreeCall make(std::uint32_t object, TreeType type, TreePath to) {
  return {.kind = Kind::make, .to = to, .object = object, .type = type, .mode = 0755};
}
TreeCall change(Kind kind, TreePath from, TreePath to = {}) {
  return {.kind = kind, .from = from, .to = to};
}
TreeCall see(TreePath from, TreeType type, std::uint32_t links, std::uint64_t identity) {
  return {.kind = Kind::see,
          .from = from,
          .type = type,
          .mode = 0755,
          .links = links,
          .value = identity};
}
TreeCall see_name(TreePath from, TreeType type) {
  return {.kind = Kind::see_name, .from = from, .type = type};
}
TreeCall failing(Errc error, TreeCall call) {
  call.error = error;
  return call;
}
TreeCall by(std::uint32_t mount, TreeCall call) {
  call.mount = mount;
  return call;
}
TreeCall at(std::int64_t called, std::int64_t returned, TreeCall call) {
  call.called = Duration(called);
  call.returned = Duration(returned);
  return call;
}

struct Row {
  const char* name;
  std::vector<TreeCall> calls;  // one after the other, but for those that have their time
  bool is_right;
};

void check(const std::vector<Row>& rows) {
  for (const Row& row : rows) {
    std::vector<TreeCall> calls;
    std::int64_t now = 0;
    for (const TreeCall& call : row.calls) {
      now += 10;
      calls.push_back(call.returned ? call : at(now, now + 5, call));
    }
    const CheckResult result = check_tree(calls);
    EXPECT_FALSE(result.gave_up) << row.name;
    EXPECT_EQ(result.linearizable, row.is_right) << row.name << "\n" << result.explanation;
  }
}

TEST(TreeHistoryTest, AnAnswerIsWhatTheTreeGivesAtThatMoment) {
  const TreeCall make_directory = make(3, directory, p0), make_below = make(4, file, p00);
  check({
      {"a name is taken once", {make(3, file, p0), make(4, file, p0)}, false},
      {"who is late is told", {make(3, file, p0), failing(Errc::exist, make(4, file, p0))}, true},
      {"nothing is in the way", {failing(Errc::exist, make(4, file, p0))}, false},
      {"a full directory stays",
       {make_directory, make_below, change(Kind::remove_directory, p0)},
       false},
      {"what is below a directory moves with it",
       {make_directory, make_below, change(Kind::move, p0, q0), see(q00, file, 1, 7)},
       true},
      {"a directory is not moved into itself",
       {make_directory, change(Kind::move, p0, p00)},
       false},
      {"a file does not replace a directory",
       {make_directory, make(4, file, p1), change(Kind::move, p1, p0)},
       false},
      {"two names are exchanged",
       {make_directory, make(4, file, q0), change(Kind::exchange, p0, q0), see(p0, file, 1, 7)},
       true},
      {"two links are counted",
       {make(3, file, p0), change(Kind::link, p0, p1), change(Kind::unlink, p0),
        see(p1, file, 2, 7)},
       false},
      {"one file is not another",
       {make(3, file, p0), see(p0, file, 1, 7), see(p0, file, 1, 9)},
       false},
      {"a mode is what was set last",
       {make(3, file, p0), {.kind = Kind::set_mode, .from = p0, .mode = 0700}, see(p0, file, 1, 7)},
       false},
      {"a listing has what is there", {make_directory, make_below, see_name(p00, file)}, true},
      {"a listing leaves nothing out", {make_directory, make_below, see_name(p00, none)}, false},
      {"a listing has nothing else", {make_directory, make_below, see_name(p01, file)}, false},
  });
}

TEST(TreeHistoryTest, WhoHasFoundADirectoryGoesOnFromThereWhereverItIsMoved) {
  const TreeCall make_directory = make(3, directory, p0), move = change(Kind::move, p0, q0);
  const TreeCall make_below = make(4, file, p00), sees_it = see(q00, file, 1, 7);
  check({
      {"it was on its way before", {make_directory, at(15, 35, make_below), move, sees_it}, true},
      {"it began later", {make_directory, move, make_below, sees_it}, false},
      {"it may have found nothing",
       {make_directory, at(15, 35, failing(Errc::no_entry, make_below)), move},
       true},
      {"it was over before", {make_directory, failing(Errc::no_entry, make_below), move}, false},
  });
}

TEST(TreeHistoryTest, AMountThatIsLostTakesItsLastCallsWithIt) {
  const TreeCall first = by(1, make(3, directory, p0)), second = by(1, make(4, file, p00));
  const TreeCall move = by(1, change(Kind::move, p0, q0)), death = by(1, {.kind = Kind::death});
  const TreeCall finds_nothing = by(2, failing(Errc::no_entry, see(p0, none, 0, 0)));
  const TreeCall sees_first = by(2, see(p0, directory, 2, 7));
  const TreeCall sees_it_moved = by(2, see(q0, directory, 2, 7));
  check({
      {"all", {first, second, death, finds_nothing}, true},
      {"some", {first, second, death, sees_first, by(2, change(Kind::remove_directory, p0))}, true},
      {"not the first alone",
       {first, by(1, make(4, file, p1)), death, finds_nothing, by(2, see(p1, file, 1, 7))},
       false},
      {"not what was synced", {first, by(1, {.kind = Kind::sync}), death, finds_nothing}, false},
      {"not what was seen", {first, sees_first, death, finds_nothing}, false},
      {"what an error does not tell of",
       {first, by(2, failing(Errc::no_entry, change(Kind::move, q0, p0))), death, finds_nothing},
       true},
      {"a move that nobody saw", {first, sees_first, move, death, sees_first}, true},
      {"not a move that was seen", {first, move, sees_it_moved, death, sees_first}, false},
      {"nothing without a loss", {first, finds_nothing}, false},
  });
}

}  // namespace
}  // namespace plumeria::sim::tree_history_test
