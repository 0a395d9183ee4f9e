// The listing of the commands `locks` and `who`: a lock server's answer, the report gathered from
// all servers, and its text. These functions do no I/O of their own.
#pragma once

#include <functional>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <vector>

#include "base/result.h"
#include "lockd/table/listing.h"

namespace plumeria::cli {

// The lock server's side. The question is {"ask": "locks", "number": n, "parties": n, "chain_of":
// n}, in which the numbers are optional. The answer is
//
//   {"locks": [{table, name, continued,
//               holders: [{lease, mode, range, held_ms, fence, asked}],
//               waiters: [{lease, mode, range, waits_ms}]}],
//    "next": {number, parties}}
//
// Bytes that are not UTF-8 are replaced when it is sent.
lockd::ListQuestion list_question(const nlohmann::json& asked);
nlohmann::json page_to_json(const lockd::ListPage& page);

// The client's side. gather_locks() merges all pages of all lock servers into one report, {"locks":
// […]}, sorted by table and name, with a label for each holder and waiter. The report has
// "incomplete": true if a server was still rebuilding its state, or if locks moved meanwhile. `ask`
// gets an empty address for the coordinator.
struct LockChoice {
  std::string table;                      // empty: all
  std::optional<std::uint64_t> chain_of;  // as in lockd::ListQuestion
};
using AskServer = std::function<Result<nlohmann::json>(const std::string& address,
                                                       const nlohmann::json& question)>;
Result<nlohmann::json> gather_locks(const AskServer& ask, const LockChoice& choice);

std::string locks_to_text(const nlohmann::json& report);
// The wait chain of one lock: its holders, its waiters in order, and recursively the locks that the
// holders wait for.
std::string chain_to_text(const nlohmann::json& report, const std::string& table,
                          const std::string& name);
// The report with only the locks of that chain, the named one first.
nlohmann::json chain_to_json(const nlohmann::json& report, const std::string& table,
                             const std::string& name);

}  // namespace plumeria::cli
