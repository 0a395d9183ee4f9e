#include "virtual_disk/store/rados/bridge.h"

#include <cstdio>
#include <cstdlib>

#include "runtime/os/loop/library_threads.h"

namespace plumeria::stores {
namespace {

struct PendingRequest {
  std::shared_ptr<Bridge::Inbox> inbox;
  Promise<int> promise;
  std::shared_ptr<void> owned;
  librados::AioCompletion* completion = nullptr;
};

// Takes ownership of `request`.
void finish_request(PendingRequest* request, int code) {
  const std::unique_ptr<PendingRequest> finished(request);
  finished->completion->release();
  finished->inbox->post([promise = finished->promise, owned = std::move(finished->owned), code] {
    if (!promise.is_set()) promise.set(code);
  });
}

void on_completion(librados::completion_t, void* argument) {
  auto* const request = static_cast<PendingRequest*>(argument);
  finish_request(request, request->completion->get_return_value());
}

// A thread that waits for the monitors cannot be cancelled, and exit() must not wait for it. Nor
// may exit() go on to destroy librados's static objects under that thread.
void end_without_destructors(int status, void*) {
  std::fflush(nullptr);
  std::_Exit(status);
}

// Handlers and static destructors run in the reverse order of their registration, and librados
// makes static objects at any time. So the handler is registered last: exit() begins by destroying
// the thread-local objects of its caller.
struct LastExitHandler {
  ~LastExitHandler() { ::on_exit(end_without_destructors, nullptr); }
};

}  // namespace

void run_detached(std::function<void()> work) {
  thread_local const LastExitHandler handler;
  os::thread_without_signals(std::move(work)).detach();
}

void Bridge::Inbox::post(Callback callback) {
  const std::lock_guard lock(mutex_);
  if (executor_ == nullptr) return;
  executor_->post_from_any_thread(
      [inbox = shared_from_this(), callback = std::move(callback)]() mutable {
        if (inbox->executor_ != nullptr) callback();
      });
}

Bridge::Bridge(os::RealExecutor& executor)
    : executor_(executor), inbox_(std::make_shared<Inbox>(executor)) {}

Bridge::~Bridge() {
  const std::lock_guard lock(inbox_->mutex_);
  inbox_->executor_ = nullptr;
}

void Bridge::submit(Promise<int> promise, std::shared_ptr<void> owned,
                    absl::FunctionRef<int(librados::AioCompletion*)> start) {
  auto* const request = new PendingRequest{inbox_, promise, std::move(owned)};
  request->completion = librados::Rados::aio_create_completion(request, on_completion);
  if (const int refused = start(request->completion); refused < 0) finish_request(request, refused);
}

}  // namespace plumeria::stores
