// A lease that ended without its holder having left, as the coordinator remembers it for people. A
// plain value.
#pragma once

#include <optional>
#include <string>

#include "runtime/base/time.h"
#include "schema/lock/lease.h"

namespace plumeria::stats {

struct Death {
  lock::LeaseNumber lease{};
  std::string label, why;
  bool is_mount = true;
  WallTime ended_at{};
  std::optional<WallTime> recovered_at;  // nothing while its locks are still held
};

}  // namespace plumeria::stats
