// Joins the steps for one object that come in the same turn of the executor into one request.
//
// A request costs an OSD about the same whether it has one small write or dozens, and a checkpoint
// writes many scattered blocks of few objects. Steps that are joined succeed or fail together.
//
// Ownership  A joiner outlives its calls, unless the executor has stopped.
#pragma once

#include <functional>
#include <map>
#include <memory>

#include "runtime/base/coro/async.h"
#include "virtual_disk/disk/object/object_id.h"
#include "virtual_disk/disk/object/object_store.h"

namespace plumeria::disk::object {

class WriteJoiner {
 public:
  using Send = std::function<Task<Status>(ObjectId, ObjectChange)>;

  WriteJoiner(Executor& executor, Send send) : executor_(executor), send_(std::move(send)) {}

  // Returns the result of the request that carried `step`.
  Task<Status> add(ObjectId object, ObjectChange::Step step, bool even_if_full);

 private:
  struct Batch {
    explicit Batch(Executor& executor) : ended(executor) {}
    ObjectChange change;
    std::uint64_t bytes = 0;
    Status result;
    Event ended;
  };

  Executor& executor_;
  Send send_;
  std::map<ObjectId, std::shared_ptr<Batch>> open_;  // those that accept more steps
};

}  // namespace plumeria::disk::object
