// For tests that start calls which may never end.
#pragma once

#include "runtime/base/coro/task.h"

namespace plumeria::sim {

template <class T>
Task<void> count_success(Task<T> task, int* done) {
  const T result = co_await task;
  *done += result.has_value();
}

}  // namespace plumeria::sim
