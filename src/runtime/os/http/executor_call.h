// Lets the thread of an HttpServer have one job run on an executor, which owns the state that a
// response is made from.
//
// Requests cannot keep the executor busy: after each run the next one waits twenty times as long as
// the job took, but at least 20 ms and at most 2 s. Nor does an executor that hangs make requests
// pile up: while a run is overdue, further calls fail at once.
//
// Threads    run() comes from one thread, which is not the executor's. After it has returned true,
//            that thread may read what the job has written, until its next call. close() and the
//            destructor come from the executor's thread.
// Ownership  Borrows the executor. The calling thread must have ended before the destructor runs.
#pragma once

#include <memory>

#include "runtime/base/time.h"
#include "runtime/base/world.h"
#include "runtime/os/loop/real_world.h"

namespace plumeria::os {

class ExecutorCall {
 public:
  ExecutorCall(RealExecutor& executor, Callback job);
  ~ExecutorCall();
  ExecutorCall(const ExecutorCall&) = delete;
  ExecutorCall& operator=(const ExecutorCall&) = delete;

  // Has the job run once, and waits for it. Returns false if it has not ended within `timeout`,
  // which counts from the end of the pause between runs. The job then stays queued, and may still
  // run.
  bool run(Duration timeout);
  // The job never runs again. run() returns false at once, also if it is waiting.
  void close();

 private:
  struct State;

  RealExecutor& executor_;
  const std::shared_ptr<State> state_;  // shared with a run that the executor has queued
};

}  // namespace plumeria::os
