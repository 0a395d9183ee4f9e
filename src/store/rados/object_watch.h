// The watch of one client instance: it answers notifications, and registers again when an OSD has
// dropped it, as happens to a process that was stopped for half a minute.
//
// Ownership  Borrows the bridge. After start() it may be destroyed only once stop() has returned,
//            or when the executor has stopped.
// Threads    The executor's.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "base/async.h"
#include "disk/object/object_store.h"
#include "store/rados/bridge.h"
#include "store/rados/ceph_client.h"

namespace plumeria::stores {

class ObjectWatch {
 public:
  ObjectWatch(Bridge& bridge, std::shared_ptr<CephClient> client);

  // See disk::ObjectStore::watch() and unwatch().
  Task<Status> start(std::string object, disk::ObjectStore::Watcher watcher);
  Task<void> stop();

 private:
  class Listener;

  Task<Status> register_at_osd();
  Task<void> unregister();
  Task<void> answer(std::uint64_t notification, std::uint64_t cookie, Bytes message);
  Task<void> register_again(std::uint64_t broken_cookie);

  Bridge& bridge_;
  const std::shared_ptr<CephClient> client_;
  librados::WatchCtx2* listener_;  // The client owns it.
  std::string object_;
  disk::ObjectStore::Watcher watcher_;
  bool is_wanted_ = false;
  std::optional<std::uint64_t> cookie_;  // of the registration
  Mutex registering_;
  TaskScope tasks_;
  Event task_ends_;
};

}  // namespace plumeria::stores
