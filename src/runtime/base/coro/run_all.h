// Runs several tasks that each return a Status concurrently, and combines their results.
#pragma once

#include <utility>
#include <vector>

#include "runtime/base/coro/async.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/result.h"

namespace plumeria {

// Returns when all have ended, even if one fails early. If several fail, the result is the error of
// the one that comes first in `tasks`.
inline Task<Status> run_all(Executor& executor, std::vector<Task<Status>> tasks) {
  std::vector<Status> results = co_await gather(executor, std::move(tasks));
  for (Status& result : results) {
    if (!result) co_return std::move(result);
  }
  co_return Status();
}

}  // namespace plumeria
