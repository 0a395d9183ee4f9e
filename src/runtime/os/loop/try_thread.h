// Starts a thread, or says why not. Threads are made when they are first needed, and by then a
// limit (pids.max, RLIMIT_NPROC) may be reached.
#pragma once

#include <functional>
#include <thread>

#include "runtime/base/result.h"

namespace plumeria::os {

Result<std::thread> try_thread(std::function<void()> run);

}  // namespace plumeria::os
