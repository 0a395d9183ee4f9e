// A SharedSync (base/coro/shared_sync.h) for each of many keys: callers that sync the same file or
// directory concurrently share the work.
//
// Memory      None for a key that is not being synced.
// Threads     Every call comes from the executor's thread.
#pragma once

#include <functional>
#include <map>

#include "runtime/base/coro/shared_sync.h"

namespace plumeria::stores {

template <class Thing>
class SharedSyncs {
 public:
  SharedSyncs(Executor& executor, std::function<Task<Status>(Thing)> sync)
      : executor_(executor), sync_(std::move(sync)) {}

  Task<Status> sync(Thing thing) {
    auto entry =
        things_.try_emplace(thing, executor_, [this, thing] { return sync_(thing); }).first;
    Status synced = co_await entry->second.sync();
    entry = things_.find(thing);
    if (entry != things_.end() && entry->second.is_idle()) things_.erase(entry);
    co_return synced;
  }

 private:
  Executor& executor_;
  std::function<Task<Status>(Thing)> sync_;
  std::map<Thing, SharedSync> things_;
};

}  // namespace plumeria::stores
