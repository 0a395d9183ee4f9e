// Measures the locks of programs at a server, beside a bare TCP round trip on this machine.
//
// Threads  Both block, and take the signals of the process.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "programs/access/context.h"
#include "runtime/base/result.h"

namespace plumeria::bench {

struct LockFigure {
  const char* name;
  std::uint64_t count = 0;
  double per_second = 0;
  std::optional<double> p50_us, p99_us;  // latency; absent if requests overlap
};

// One measurement takes `count` locks, one after the other. The lengths of the other measurements
// are proportional to `count`.
Result<std::vector<LockFigure>> bench_locks(const std::string& address,
                                            const access::Context& context, std::uint64_t count);
// Acquires a lock again and again, in the second process that bench_locks() starts.
void contend_for_lock(const std::string& address, const access::Context& context,
                      const std::string& name);

}  // namespace plumeria::bench
