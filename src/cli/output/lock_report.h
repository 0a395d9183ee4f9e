// What `locks` and `who` print, from the lock server to the text. Pure functions.
#pragma once

#include <functional>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <vector>

#include "base/result.h"
#include "lockd/listing.h"

namespace plumeria::cli {

// At a lock server. The question is {"ask": "locks", "number": n, "parties": n, "chain_of": n}, of
// which the numbers may be missing. The answer is {"locks": [{table, name, continued, holders:
// [{lease, mode, range, held_ms, fence, asked}], waiters: [{lease, mode, range, waits_ms}]}],
// "next": {number, parties}}. Bytes that are no UTF-8 are replaced when it is sent.
lockd::ListQuestion list_question(const nlohmann::json& asked);
nlohmann::json page_to_json(const lockd::ListPage& page);

// At who asks: all pages of all lock servers as one report, {"locks": […]}, by table and name, and
// with a label for each party. It has "incomplete": true if a server had not heard yet what its
// clerks hold, or locks have moved meanwhile. `ask` gets an empty address for the coordinator.
struct LockChoice {
  std::string table;                      // empty: all
  std::optional<std::uint64_t> chain_of;  // as in lockd::ListQuestion
};
using AskServer = std::function<Result<nlohmann::json>(const std::string& address,
                                                       const nlohmann::json& question)>;
Result<nlohmann::json> gather_locks(const AskServer& ask, const LockChoice& choice);

std::string locks_to_text(const nlohmann::json& report);
// Who holds it, who waits in which order, and what the holders wait for, and so on.
std::string chain_to_text(const nlohmann::json& report, const std::string& table,
                          const std::string& name);

}  // namespace plumeria::cli
