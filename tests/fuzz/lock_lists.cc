// The questions and answers of `locks` and `who`, on the channel for administration.
#include <absl/strings/str_replace.h>

#include "cli/output/lock_report.h"
#include "fuzz.h"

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
    const auto said = nlohmann::json::parse(absl::StrReplaceAll(form, {{"@", text}}), nullptr,
                                            /*allow_exceptions=*/false);
    (void)cli::list_question(said);
    const auto report = cli::gather_locks([&said](const auto&, const auto&) { return said; }, {});
    if (!report) continue;
    (void)cli::locks_to_text(*report);
    (void)cli::chain_to_text(*report, "t", "n");
  }
}

}  // namespace plumeria::fuzz
