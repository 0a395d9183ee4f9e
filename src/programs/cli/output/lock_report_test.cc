#include "programs/cli/output/lock_report.h"

#include <absl/strings/str_format.h>
#include <gtest/gtest.h>

#include "lock_service/lockd/table/listing.h"
#include "programs/admin/questions.h"
#include "programs/observe/lock_listing.h"
#include "programs/observe/test_inquiry.h"
#include "schema/lock/range.h"

namespace plumeria::cli::lock_report_test {
namespace {

using lockd::ProgramLock;
using lockd::ProgramParty;

ProgramParty party(std::uint64_t lease, lock::Mode mode, std::uint64_t fence = 0) {
  ProgramParty one;
  one.lease = lock::LeaseNumber{lease};
  one.mode = mode;
  one.fence = fence;
  one.since = 1500ms;
  return one;
}

Result<admin::LockList> gather_from(const observe::ScriptedInquiry::Script& script,
                                    const observe::LockChoice& choice) {
  observe::ScriptedInquiry inquiry(script);
  return observe::gather_locks(inquiry, choice);
}

std::string page_to_json(const lockd::ListPage& page) { return json::encode(admin::list_of(page)); }

// The report from a coordinator and one more lock server. Each lock is on a page of its own.
admin::LockList gathered(const std::vector<ProgramLock>& of_coordinator,
                         const std::vector<ProgramLock>& of_other = {},
                         const std::string& table = "") {
  const auto ask = [&](const std::string& address, const admin::Request& question) {
    if (question.name == "status") {
      return std::string(R"({"server": {
          "lock_servers": [{"address": "", "groups": 128}, {"address": "other", "groups": 128}],
          "leases": [{"lease": 1, "label": "host:1"}, {"lease": 2, "label": "host:2"},
                     {"lease": 3, "label": "host:3"}]}})");
    }
    const std::vector<ProgramLock>& locks = address == "coordinator" ? of_coordinator : of_other;
    const std::uint64_t at =
        json::decode<admin::AskLocks>(json::write(question.body)).value().from.number;
    if (at == locks.size()) return page_to_json({});
    return page_to_json({{locks[at]}, lockd::ListPlace{at + 1}});
  };
  return gather_from(ask, {.table = table}).value();
}

// Lease 3 waits for lock a. Lease 2 holds a and waits for b. Lease 1 holds b.
admin::LockList two_locks(const std::string& table = "") {
  const ProgramLock a{
      {"t", "a"}, {party(2, lock::Mode::shared, 8)}, {party(3, lock::Mode::exclusive)}};
  const ProgramLock b{
      {"t", "b"}, {party(1, lock::Mode::exclusive)}, {party(2, lock::Mode::shared)}};
  return gathered({a}, {b}, table);
}

TEST(LockReportTest, TellsTheWholeChain) {
  EXPECT_EQ(chain_to_text(two_locks(), "t", "a"),
            "t/a\n"
            "  held shared for 1.5 s: host:2 (lease 2, fence 8)\n"
            "  waits exclusive for 1.5 s: host:3 (lease 3)\n"
            "  lease 2 waits itself for\n"
            "    t/b\n"
            "      held exclusive since before it came to this lock server: host:1 (lease 1)\n"
            "      waits shared for 1.5 s: host:2 (lease 2)\n");
  EXPECT_EQ(chain_to_text(two_locks(), "u", "a"), "u/a: nobody holds it, nobody waits for it\n");
}

TEST(LockReportTest, ACircleEnds) {
  const ProgramLock a{
      {"t", "a"}, {party(1, lock::Mode::exclusive)}, {party(2, lock::Mode::shared)}};
  const ProgramLock b{
      {"t", "b"}, {party(2, lock::Mode::exclusive)}, {party(1, lock::Mode::shared)}};
  EXPECT_NE(chain_to_text(gathered({a, b}), "t", "a").find("t/a: see above"), std::string::npos);
}

TEST(LockReportTest, NamesDoNotControlTheTerminal) {
  const ProgramLock odd{{"t", "a\n\x1b[2J\xc3\xa9"}, {party(1, lock::Mode::shared)}, {}};
  const std::string text = locks_to_text(gathered({odd}));
  EXPECT_EQ(text.substr(0, text.find('\n')), "t/a\\x0a\\x1b[2J\xc3\xa9");
}

TEST(LockReportTest, OneTableIsChosen) {
  EXPECT_EQ(two_locks("t").locks.size(), 2u);
  EXPECT_EQ(two_locks("u").locks.size(), 0u);
  EXPECT_EQ(two_locks("").locks.size(), 2u);
}

TEST(LockReportTest, ALockOnTwoPagesIsOneWithItsRanges) {
  ProgramLock begun{{"t", "a"}, {party(1, lock::Mode::exclusive, 8)}, {}};
  ProgramLock rest{{"t", "a"}, {}, {party(2, lock::Mode::shared)}, true};
  begun.holders[0].range = {0, 99};
  rest.waiters[0].range = {50, lock::last_byte};
  EXPECT_EQ(locks_to_text(gathered({begun, rest})),
            "t/a\n"
            "  held exclusive bytes 0-99 for 1.5 s: host:1 (lease 1, fence 8)\n"
            "  waits shared bytes 50- for 1.5 s: host:2 (lease 2)\n");
}

TEST(LockReportTest, NoLockIsCalledFreeWhileAServerHasNotHeardFromEverybody) {
  for (const std::string rebuilding : {"coordinator", "other"}) {
    const auto ask = [&](const std::string& address, const admin::Request&) {
      return absl::StrFormat(
          R"({"%s": {"rebuilding": %s, "lock_servers": [{"address": "other", "groups": 128}]}})",
          address == "coordinator" ? "server" : "member", address == rebuilding ? "true" : "false");
    };
    const std::string text = chain_to_text(gather_from(ask, {}).value(), "t", "n");
    EXPECT_TRUE(text.starts_with("t/n: nobody is known to hold it\nThere may be more")) << text;
  }
}

TEST(LockReportTest, PagesThatGoInACircleAreAnError) {
  const auto ask = [](const auto&, const auto&) { return page_to_json({{}, lockd::ListPlace{7}}); };
  EXPECT_FALSE(gather_from(ask, {}).has_value());
}

// An answer may come from any peer, and contain anything.
TEST(LockReportTest, NonsenseIsNoHarm) {
  for (const char* text : {"{}", "[]", "3", R"({"locks": 3})", R"({"locks": [[]]})",
                           R"({"locks": [{"holders": [{}], "waiters": {}}]})",
                           R"({"locks": [{"table": 3, "holders": [3], "waiters": [[]]}]})"}) {
    const auto nonsense = std::string(text);
    const auto ask = [&nonsense](const auto&, const auto&) { return nonsense; };
    EXPECT_TRUE(gather_from(ask, {}).has_value()) << text;
    EXPECT_EQ(locks_to_text(gather_from(ask, {.table = "t"}).value()), "") << text;
    EXPECT_EQ(chain_to_text(gather_from(ask, {}).value(), "t", "n"),
              "t/n: nobody holds it, nobody waits for it\n")
        << text;
  }
}

}  // namespace
}  // namespace plumeria::cli::lock_report_test
