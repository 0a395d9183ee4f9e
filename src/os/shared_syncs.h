// Group commit of syncs: of each thing one runs at a time, and all who come meanwhile share the
// next. Each caller is covered by a sync that began after he came, and is told its result.
//
// Threads: the executor's. Memory: nothing for a thing that nobody syncs.
#pragma once

#include <functional>
#include <map>
#include <memory>

#include "base/async.h"
#include "base/result.h"
#include "base/task.h"

namespace plumeria::os {

template <class Thing>
class SharedSyncs {
 public:
  SharedSyncs(Executor& executor, std::function<Task<Status>(Thing)> sync)
      : executor_(executor), sync_(std::move(sync)) {}

  Task<Status> sync(Thing thing) {
    Rounds& rounds = things_[thing];
    if (const std::shared_ptr<Round> shared = rounds.next) {
      co_await shared->ended.next();
      co_return shared->result;
    }
    const auto own = rounds.next = std::make_shared<Round>(executor_);
    if (const std::shared_ptr<Round> before = rounds.running) co_await before->ended.next();
    rounds.running = std::move(rounds.next);
    own->result = co_await sync_(thing);
    if (rounds.next == nullptr) things_.erase(thing);
    own->ended.notify_all();
    co_return own->result;
  }

 private:
  struct Round {
    explicit Round(Executor& executor) : ended(executor) {}
    Event ended;
    Status result;
  };
  struct Rounds {
    std::shared_ptr<Round> running, next;
  };

  Executor& executor_;
  std::function<Task<Status>(Thing)> sync_;
  std::map<Thing, Rounds> things_;
};

}  // namespace plumeria::os
