// A lock that a clerk has asked for and not got yet. A plain value.
#pragma once

#include "runtime/base/time.h"
#include "schema/lock/name.h"

namespace plumeria::stats {

struct PendingLock {
  lock::LockName name;
  TimePoint since{};
};

}  // namespace plumeria::stats
