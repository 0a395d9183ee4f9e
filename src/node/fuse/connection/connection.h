// One FUSE connection while it is being served. It reads requests from the device and passes them
// to a listener. It also gives the handlers what they all need: Replies, a thread pool for calls
// that can block, and ways to poll for a condition.
//
// Life       Requests queue in the kernel until serve() is called. The connection ends when the
//            file system is unmounted or aborted, and every wait of this class then returns.
// Threads    The executor's.
// Ownership  Owns the device. Borrows the executor and the watchdog's register.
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
    absl::AnyInvocable<std::vector<fs::InodeNumber>()> open_files;
  };

  Connection(os::RealExecutor& executor, std::unique_ptr<Device> device,
             CacheRegister& cache_register);

  // Begins to read requests. With `polls`, the executor checks the device for requests before it
  // goes to sleep. At most one connection of an executor may ask for that.
  void serve(Listener listener, bool polls);
  // Aborts the connection if it is being served, so that no thread of the pool stays blocked.
  void close();
  // Ends a connection on which files may still be open. It fails all their calls, invalidates the
  // kernel's caches (fuse/watchdog/purge.h), and then aborts. Revokes wait until it is done.
  Task<void> purge_and_close();
  bool has_ended() const { return has_ended_; }
  // Whether the kernel has ended it while files were open. It then ends here once their pages are
  // purged (fuse/watchdog/purge_of_users.h), and revokes wait for that.
  bool is_aborted() const { return is_aborted_; }

  // For a take-over. A frozen connection reads no requests. Besides thaw(), serve() and the end of
  // the connection thaw it too.
  void freeze();
  void thaw();
  bool is_frozen() const { return is_frozen_; }
  Task<void> until_thawed();
  // Ends the connection for this daemon only, because a successor has it. Nothing is answered,
  // aborted or unmounted. Requires: the thread pools are idle.
  void disown();

  // Handles a batch of requests. Returns whether there was any.
  bool drain();
  // Handles every request that is waiting in the device now. It suspends only in a flood.
  Task<void> drain_waiting();

  // Sleeps once between two looks of a polling loop. `since` is when the loop last saw progress;
  // the longer ago that is, the longer is the sleep. It ends early when `event` is notified.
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
  std::uint64_t node_of(fs::InodeNumber inode) const { return device_->swap_roots(raw(inode)); }
  ThreadPool& threads() { return threads_; }
  // The threads for Replies::send_from_pool(). Unlike those of threads(), they have the descriptor
  // on which replies must be written.
  ThreadPool& reply_threads() { return reply_threads_; }
  bool are_threads_idle() const { return threads_.is_idle() && reply_threads_.is_idle(); }
  CacheRegister& cache_register() { return register_; }
  Replies& replies() { return replies_; }
  HeldData& held_data() { return held_data_; }
  std::uint64_t requests() const { return requests_; }

 private:
  void handle(MutableByteView bytes);
  bool make_room(const Request& request, Arguments arguments, SharedBytes& data);
  Task<void> end_after_abort();
  void end();
  void watch();

  os::RealExecutor& executor_;
  std::unique_ptr<Device> device_;
  CacheRegister& register_;
  ThreadPool threads_, reply_threads_;
  Replies replies_;
  HeldData held_data_{executor_};
  ThrottledLog log_;
  Listener listener_;
  bool is_served_ = false, polls_ = false, has_ended_ = false, is_frozen_ = false;
  bool is_purging_ = false;  // A purge runs, and keeps the connection frozen.
  bool is_aborted_ = false;
  Event thawed_{executor_};
  int nested_drains_ = 0;
  // How long drain_waiting() has worked since the device was empty, or since its last pause, and
  // how often it has paused.
  Duration drained_for_{};
  std::uint64_t drain_turn_ = 0;
  std::vector<Bytes> spare_buffers_;
  WriteBuffer write_buffer_;
  std::uint64_t requests_ = 0;  // without FORGETs and INTERRUPTs, which overtake the others
  TaskScope tasks_;
};

}  // namespace plumeria::fuse
