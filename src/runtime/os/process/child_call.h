// Runs a call that may never return, such as one on a file system whose daemon does not answer. It
// runs in a child process, because a thread cannot be ended by itself.
//
// Threads     Any. The call must not need another thread of this process.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "runtime/base/time.h"

namespace plumeria::os {

// Returns what `call` has returned, or nothing if that takes longer than `timeout`. The child is
// killed then. It has none of this process's descriptors, so nobody who reads from them waits for
// it.
std::optional<std::string> call_in_child(const std::function<std::string()>& call,
                                         Duration timeout);

}  // namespace plumeria::os
