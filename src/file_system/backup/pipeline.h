// Runs a bounded number of tasks side by side, and hands their results to a consumer in the order
// in which the tasks were pushed. That hides the latency of a disk, and keeps a stream in order.
//
// Ownership   Await finish() before destroying it, also after an error, unless the executor has
//             stopped.
// Threads     The executor's. One call at a time.
#pragma once

#include <deque>
#include <functional>
#include <utility>

#include "runtime/base/coro/async.h"
#include "runtime/base/result.h"

namespace plumeria::backup {

template <class T>
class Pipeline {
 public:
  using Consumer = std::function<Task<Status>(T)>;

  Pipeline(Executor& executor, std::size_t depth, Consumer consumer)
      : executor_(executor), depth_(depth), consumer_(std::move(consumer)) {}

  // Starts `task` once there is room for it. Returns the error of an earlier task or of the
  // consumer, if there is one; `task` is not started then.
  Task<Status> push(Task<Result<T>> task) {
    if (pending_.size() == depth_) {
      CO_TRY(T result, co_await take_oldest());
      CO_TRY_STATUS(co_await consumer_(std::move(result)));
    }
    const Promise<Result<T>> promise(executor_);
    pending_.push_back(promise.future());
    tasks_.spawn(run(std::move(task), promise));
    co_return Status();
  }

  // Waits for all tasks, and returns the first error. `status` is how the pushing has ended. After
  // an error nothing more is consumed.
  Task<Status> finish(Status status) {
    while (!pending_.empty()) {
      Result<T> result = co_await take_oldest();
      if (status && !result) status = fail(result.error());
      if (status) status = co_await consumer_(*std::move(result));
    }
    co_return status;
  }

 private:
  static Task<void> run(Task<Result<T>> task, Promise<Result<T>> promise) {
    Result<T> result = co_await task;
    promise.set(std::move(result));
  }
  Task<Result<T>> take_oldest() {
    Future<Result<T>> oldest = std::move(pending_.front());
    pending_.pop_front();
    Result<T> result = co_await oldest;
    co_return result;
  }

  Executor& executor_;
  const std::size_t depth_;
  const Consumer consumer_;
  std::deque<Future<Result<T>>> pending_;
  TaskScope tasks_;
};

}  // namespace plumeria::backup
