// Group commit: one sync runs at a time, and all callers that arrive meanwhile share the next. Each
// caller is covered by a sync that began after its call, and gets that sync's result.
//
// Ownership  A caller that is destroyed while it waits leaves the others waiting.
// Threads    The executor's.
#pragma once

#include <functional>
#include <memory>

#include "runtime/base/coro/async.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/result.h"

namespace plumeria {

class SharedSync {
 public:
  SharedSync(Executor& executor, std::function<Task<Status>()> sync)
      : executor_(executor), sync_(std::move(sync)) {}

  Task<Status> sync() {
    if (const std::shared_ptr<Round> shared = next_) {
      co_await shared->ended.next();
      co_return shared->result;
    }
    const auto own = next_ = std::make_shared<Round>(executor_);
    if (const std::shared_ptr<Round> before = running_) co_await before->ended.next();
    running_ = std::move(next_);
    own->result = co_await sync_();
    running_.reset();
    own->ended.notify_all();
    co_return own->result;
  }
  // An idle object may be destroyed, even before all callers of the last sync have returned.
  bool is_idle() const { return !running_ && !next_; }

 private:
  struct Round {
    explicit Round(Executor& executor) : ended(executor) {}
    Event ended;
    Status result;
  };

  Executor& executor_;
  std::function<Task<Status>()> sync_;
  std::shared_ptr<Round> running_, next_;
};

}  // namespace plumeria
