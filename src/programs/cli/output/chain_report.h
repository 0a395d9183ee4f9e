// What `plumeria who PATH` prints, as text and as JSON (plumeria-who(1)). Does no I/O.
#pragma once

#include <cstdint>
#include <functional>
#include <string>

#include "runtime/json/json.h"
#include "schema/stats/wait_chain.h"

namespace plumeria::cli {

struct ChainReport {
  std::string path;  // as the user has named it
  // Where the lookup of that path has had to wait. The chain begins there. Usually empty.
  std::string blocked_at;
  stats::WaitChain chain;
  std::function<std::string(std::uint32_t uid)> user_name;  // empty for an unknown user
  std::uint64_t waiting_count = 0;                          // of all calls of the path's mount

  void json_fields(json::Coder to) const;  // only for writing
};

std::string chain_report_text(const ChainReport& report);

}  // namespace plumeria::cli
