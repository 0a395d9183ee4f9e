// One FUSE connection while it is served: reads requests and hands them on, and offers what all
// who answer them need, namely replies, threads for blocking calls, and polling.
//
// Life       Requests queue in the kernel until serve(). The connection ends when the file system
//            is unmounted or aborted; every wait of this class returns then.
// Threads    The executor's.
// Ownership  Owns the device. Borrows the executor and the register.
#pragma once

#include <absl/functional/any_invocable.h>

#include <memory>
#include <vector>

#include "node/fuse/connection/device.h"
#include "node/fuse/connection/held_data.h"
#include "node/fuse/connection/replies.h"
#include "node/fuse/connection/thread_pool.h"
#include "node/fuse/connection/write_buffer.h"
#include "node/fuse/protocol/request.h"
#include "runtime/base/coro/async.h"
#include "runtime/os/loop/real_world.h"

namespace plumeria::fuse {

class Connection {
 public:
  struct Listener {
    absl::AnyInvocable<void(Request, Arguments&)> on_request;
    Callback on_pause;  // after each batch of requests
    Callback on_end;
  };

  Connection(os::RealExecutor& executor, std::unique_ptr<Device> device,
             CacheRegister& cache_register);

  // `polls`: the executor asks the device before it sleeps, which one connection at most may do.
  void serve(Listener listener, bool polls);
  // Aborts the connection if it is being served, so that no thread of the pool stays blocked.
  void close();
  // Ends a connection whose files may still be open. Their calls fail, and what the kernel has
  // cached of them is invalidated before the abort. Revokes wait meanwhile.
  Task<void> purge_and_close();
  bool has_ended() const { return has_ended_; }

  // For a take-over. A frozen connection reads no request. It thaws also when it is first served,
  // and when it ends.
  void freeze();
  void thaw();
  bool is_frozen() const { return is_frozen_; }
  Task<void> until_thawed();
  // Ends it for this daemon alone, without a reply, an abort or an unmount. Requires: no thread of
  // the pool is busy.
  void disown();

  // Handles a batch of requests. Returns whether there was any.
  bool drain();
  // Handles every request that is waiting in the device now.
  void drain_waiting();

  // One pause of a polling loop that has seen no progress `since` then. The longer ago that is, the
  // longer is the pause. It ends early when `event` is notified.
  Task<void> pause(TimePoint since, Event* event = nullptr);
  // Waits until `is_done()`. Returns false if `timeout` passes first.
  template <class IsDone>
  Task<bool> poll(Duration timeout, IsDone is_done, Event* event = nullptr) {
    for (const TimePoint began = now(); !has_ended_ && !is_done();) {
      if (now() - began >= timeout) co_return false;
      co_await pause(began, event);
    }
    co_return true;
  }

  TimePoint now() const { return executor_.now(); }
  os::RealExecutor& executor() { return executor_; }
  Device& device() { return *device_; }
  // The directory that is the root of the mount.
  fs::InodeNumber root() const { return fs::InodeNumber{device_->root()}; }
  fs::InodeNumber inode_of_node(std::uint64_t node) const {
    return fs::InodeNumber{device_->swap_roots(node)};
  }
  ThreadPool& threads() { return threads_; }
  // The threads of Replies::send_from_pool(), which alone have the descriptor for replies.
  ThreadPool& reply_threads() { return reply_threads_; }
  bool are_threads_idle() const { return threads_.is_idle() && reply_threads_.is_idle(); }
  CacheRegister& cache_register() { return register_; }
  Replies& replies() { return replies_; }
  HeldData& held_data() { return held_data_; }
  std::uint64_t requests() const { return requests_; }

 private:
  void handle(MutableByteView bytes);
  void cut_unless_room(MutableByteView& request, SharedBytes& data);
  void end();
  void watch();

  os::RealExecutor& executor_;
  std::unique_ptr<Device> device_;
  CacheRegister& register_;
  ThreadPool threads_, reply_threads_;
  Replies replies_;
  HeldData held_data_{executor_};
  Listener listener_;
  bool is_served_ = false, polls_ = false, has_ended_ = false, is_frozen_ = false;
  bool is_purging_ = false;  // It stays frozen until its end.
  Event thawed_{executor_};
  int nested_drains_ = 0;
  std::vector<Bytes> spare_buffers_;
  WriteBuffer write_buffer_;
  std::uint64_t requests_ = 0;  // without FORGETs and INTERRUPTs, which overtake the others
};

}  // namespace plumeria::fuse
