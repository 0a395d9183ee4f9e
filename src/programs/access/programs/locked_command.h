// Runs a command while this process holds a lock of a program (plumeria-lock(1)). The command is
// stopped by SIGSTOP while the lease is suspended. If the lease is lost, the command gets SIGTERM,
// and SIGKILL five seconds later.
//
// Threads  Blocks, and takes the signals of the process.
// Errors   Each has been printed already, so the caller need not. Errc::again: the lock was not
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
  std::optional<lock::Range> range;  // nothing: the whole lock
  std::optional<Duration> timeout;   // for getting the lock; nothing: no limit; zero: only try
  std::vector<std::string> command;  // the program and its arguments; not empty
};

// Returns the exit code of the command, or 128 plus the signal that has ended the wait.
Result<int> run_under_lock(Store& store, const LockedCommand& wanted);

}  // namespace plumeria::access
