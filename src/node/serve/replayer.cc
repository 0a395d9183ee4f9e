#include "node/serve/replayer.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "runtime/base/log/log.h"
#include "runtime/base/number.h"

namespace plumeria::serve {
namespace {

// Each replay may hold a whole log in memory.
std::uint64_t replays_at_once(std::uint64_t log_size) {
  constexpr std::uint64_t memory_max = 256u << 20, replays_max = 8;
  return std::max<std::uint64_t>(memory_max / std::max(log_size, memory_max / replays_max), 1);
}

}  // namespace

Replayer::Replayer(World world, disk::VirtualDisk& disk, std::uint64_t log_size,
                   format::Geometry geometry)
    : world_(world),
      disk_(disk),
      log_size_(log_size),
      geometry_(geometry),
      permits_(world.executor, replays_at_once(log_size)) {}

std::string summary(const recovery::ReplayReport& report) {
  return absl::StrCat("replayed ", report.logs, " logs, ", report.records, " records, ",
                      report.blocks_written, " blocks written in ", whole_milliseconds(report.took),
                      " ms");
}

Task<Status> Replayer::recover(lock::LeaseNumber dead, std::uint32_t slot, lock::LeaseNumber own,
                               bool was_alone) {
  ++unfinished_;
  co_await permits_.acquire();
  recovery::ReplayOptions replay{.log_size = log_size_, .geometry = geometry_, .lease = own};
  replay.trim = {slot};
  replay.all_logs = was_alone;
  std::vector<std::uint32_t> slots = {slot};
  auto report = co_await recovery::replay(world_, disk_, std::move(slots), std::move(replay));
  permits_.release();
  // Binding again would connect a new instance to the pool. If unbinding fails, a successor's fence
  // of this coordinator merely takes longer.
  if (--unfinished_ == 0) (void)co_await disk_.unbind(own);
  if (!report) {
    ++counters_.replay_errors;
    counters_.last_replay_error = report.error().message();
    log_error(absl::StrCat("log ", slot, " of lease ", raw(dead),
                           " cannot be replayed: ", counters_.last_replay_error,
                           "; what this mount had locked stays locked until it can"));
    co_return fail(std::move(report).error());
  }
  ++counters_.replays;
  counters_.last = *report;
  log_info(absl::StrCat("lease ", raw(dead), ", slot ", slot, ": ", summary(*report)));
  co_return Status{};
}

}  // namespace plumeria::serve
