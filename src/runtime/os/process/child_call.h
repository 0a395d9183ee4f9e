// Runs a call that may never return, such as one on a file system whose daemon does not answer. It
// runs in a child process, because a thread cannot be killed without its whole process.
//
// Threads     Any. The call must not need another thread of this process.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "runtime/base/time.h"

namespace plumeria::os {

// Blocks, and returns what `call` has returned. Returns nothing if the child cannot be started,
// dies, or takes longer than `timeout`; in the last case it is killed. The child has none of this
// process's descriptors, so a child that hangs keeps no pipe open for whoever reads this process's
// output.
std::optional<std::string> call_in_child(const std::function<std::string()>& call,
                                         Duration timeout);

}  // namespace plumeria::os
