// Runs tasks concurrently whose only result is success or an error.
#pragma once

#include <utility>
#include <vector>

#include "runtime/base/coro/async.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/result.h"

namespace plumeria {

// Returns when all have ended, with the error of the first in `tasks` that has one.
inline Task<Status> run_all(Executor& executor, std::vector<Task<Status>> tasks) {
  std::vector<Status> results = co_await gather(executor, std::move(tasks));
  for (Status& result : results) {
    if (!result) co_return std::move(result);
  }
  co_return Status();
}

}  // namespace plumeria
