// Runs a command while this process holds a lock of programs (plumeria-lock(1)). The command is
// stopped while the lease is in doubt, and ended if it is lost.
//
// Threads  Blocks, and takes the signals of the process.
// Errors   The user has been told each already, when it happened. Errc::again: the lock was not
//          free in time. Errc::lost: the lease was lost.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "programs/access/store.h"
#include "runtime/base/time.h"
#include "schema/lock/name.h"
#include "schema/lock/program_name.h"
#include "schema/lock/range.h"

namespace plumeria::access {

struct LockedCommand {
  lock::ProgramName name;
  lock::Mode mode = lock::Mode::exclusive;
  std::optional<lock::Range> range;
  std::optional<Duration> timeout;  // zero: only try
  std::vector<std::string> command;
};

// Returns the exit code of the command, or 128 plus the signal that has ended the wait.
Result<int> run_under_lock(Store& store, const LockedCommand& wanted);

}  // namespace plumeria::access
