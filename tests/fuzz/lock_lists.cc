// The questions and answers of `locks` and `who`, on the channel for administration.
#include <absl/strings/str_replace.h>

#include "fuzz.h"
#include "programs/admin/questions.h"
#include "programs/cli/output/lock_report.h"
#include "programs/observe/lock_listing.h"
#include "programs/observe/test_inquiry.h"

namespace plumeria::fuzz {
namespace {

// The bytes stand for each @, so that they get to the inner parts, too.
constexpr const char* forms[] = {
    "@",
    R"({"number": @, "parties": @, "chain_of": @, "locks": @, "server": @})",
    R"({"locks": [@], "next": @})",
    R"({"locks": [{"table": @, "name": @, "continued": @, "holders": @, "waiters": [@]}],
        "server": {"leases": @, "lock_servers": [{"address": @, "groups": @}]}})",
    R"({"locks": [{"table": "t", "name": "n", "waiters": [{"lease": @, "waits_ms": @}],
                   "holders": [{"lease": @, "mode": @, "range": @, "held_ms": @, "fence": @}]}]})",
};

}  // namespace

void run(ByteView bytes) {
  const std::string text(as_text(bytes).substr(0, 1000));  // More takes seconds, in all its copies.
  for (const char* form : forms) {
    const std::string said = absl::StrReplaceAll(form, {{"@", text}});
    (void)json::decode<admin::AskLocks>(said);
    observe::ScriptedInquiry servers([&said](const auto&, const auto&) { return said; });
    const auto report = observe::gather_locks(servers, {});
    if (!report) continue;
    (void)cli::locks_to_text(*report);
    (void)cli::chain_to_text(*report, "t", "n");
  }
}

}  // namespace plumeria::fuzz
