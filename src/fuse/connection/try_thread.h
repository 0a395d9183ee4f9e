// Threads are made when they are first needed, and by then a limit (pids.max, RLIMIT_NPROC) may be
// reached.
#pragma once

#include <string>
#include <system_error>
#include <thread>
#include <utility>

#include "base/result.h"

namespace plumeria::fuse {

template <class Run>
Result<std::thread> try_thread(Run run) {
  try {
    return std::thread(std::move(run));
  } catch (const std::system_error& error) {
    return fail(Errc::io, std::string("cannot make a thread: ") + error.what());
  }
}

}  // namespace plumeria::fuse
