// Starts a thread, and returns Errc::io where std::thread would throw. Threads are made when they
// are first needed, and by then a limit (pids.max, RLIMIT_NPROC) may have been reached.
#pragma once

#include <functional>
#include <thread>

#include "runtime/base/result.h"

namespace plumeria::os {

Result<std::thread> try_thread(std::function<void()> run);

}  // namespace plumeria::os
