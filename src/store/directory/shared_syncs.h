// A SharedSync for each of many things.
//
// Threads: the executor's. Memory: nothing for a thing that nobody syncs.
#pragma once

#include <functional>
#include <map>

#include "base/shared_sync.h"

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
