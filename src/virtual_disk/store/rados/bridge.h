// Brings results from other threads, librados's and our own, to the executor.
//
// Ownership  The Bridge may be destroyed while requests are in flight, if the executor has stopped.
//            Their results are then dropped. So a request owns all that it uses.
// Threads    The executor's, except for Inbox::post().
#pragma once

#include <absl/functional/function_ref.h>

#include <functional>
#include <memory>
#include <mutex>
#include <rados/librados.hpp>
#include <type_traits>
#include <utility>

#include "runtime/base/coro/async.h"
#include "runtime/os/loop/real_world.h"

namespace plumeria::stores {

// Runs `work` on a new thread, for which nobody waits. Neither it nor the threads that it starts
// take signals.
void run_detached(std::function<void()> work);

class Bridge {
 public:
  // The end of the bridge that other threads hold.
  class Inbox : public std::enable_shared_from_this<Inbox> {
   public:
    explicit Inbox(os::RealExecutor& executor) : executor_(&executor) {}
    // Runs `callback` on the executor, unless the Bridge has been destroyed by then.
    void post(Callback callback);

   private:
    friend class Bridge;
    std::mutex mutex_;
    os::RealExecutor* executor_;  // Null once closed. Changed only by the executor, with mutex_.
  };

  explicit Bridge(os::RealExecutor& executor);
  ~Bridge();
  Bridge(const Bridge&) = delete;
  Bridge& operator=(const Bridge&) = delete;

  os::RealExecutor& executor() const { return executor_; }
  std::shared_ptr<Inbox> inbox() const { return inbox_; }

  // Calls `start`, which begins an asynchronous request. Its return code goes to `promise`, unless
  // that is set by then. `owned` stays alive until librados has finished with the request.
  void submit(Promise<int> promise, std::shared_ptr<void> owned,
              absl::FunctionRef<int(librados::AioCompletion*)> start);

  // Runs `work`, which blocks, on a thread of its own. Its result goes to `promise` likewise.
  template <class T, class Work>
  void run(Promise<T> promise, Work work) {
    run_detached([inbox = inbox_, promise, work = std::move(work)]() mutable {
      inbox->post([promise, result = work()]() mutable {
        if (!promise.is_set()) promise.set(std::move(result));
      });
    });
  }
  // Like run(), but yields what `late` returns if the work takes longer than `timeout`.
  template <class Work, class Late, class T = std::invoke_result_t<Work&>>
  Future<T> run_within(Duration timeout, Work work, Late late) {
    const Promise<T> promise(executor_);
    executor_.at(executor_.now() + timeout, [inbox = inbox_, promise, late] {
      inbox->post([promise, late] {
        if (!promise.is_set()) promise.set(late());
      });
    });
    run(promise, std::move(work));
    return promise.future();
  }

 private:
  os::RealExecutor& executor_;
  const std::shared_ptr<Inbox> inbox_;
};

}  // namespace plumeria::stores
