// The watch of one store: it answers notifications, and registers again when an OSD has
// dropped it, as happens to a process that was stopped for half a minute, or when the link has
// replaced its instance.
//
// Ownership  Borrows the link. After start() it may be destroyed only once stop() has returned,
//            or when the executor has stopped.
// Threads    The executor's.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "runtime/base/coro/async.h"
#include "virtual_disk/disk/object/object_store.h"
#include "virtual_disk/store/rados/ceph_link.h"

namespace plumeria::stores {

class ObjectWatch {
 public:
  explicit ObjectWatch(CephLink& link);

  // See disk::ObjectStore::watch() and unwatch().
  Task<Status> start(std::string object, disk::ObjectStore::Watcher watcher);
  Task<void> stop();
  // Registers again, unless the link's current instance has a registration other than `broken`.
  void renew(std::optional<std::uint64_t> broken = {});

 private:
  class Listener;

  Task<Status> register_at_osd();
  Task<void> unregister();
  Task<void> answer(std::uint64_t notification, std::uint64_t cookie, Bytes message);
  Task<void> register_again(std::optional<std::uint64_t> broken);

  CephLink& link_;
  SharedClient client_;  // that has registered last
  std::string object_;
  disk::ObjectStore::Watcher watcher_;
  bool is_wanted_ = false;
  std::optional<std::uint64_t> cookie_;  // of the registration
  Mutex registering_;
  TaskScope tasks_;
  Event task_ends_;
  Alarm retry_;
};

}  // namespace plumeria::stores
