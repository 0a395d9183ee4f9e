#include "virtual_disk/store/rados/object_watch.h"

#include <utility>

#include "runtime/base/log/log.h"

namespace plumeria::stores {

// librados calls it on its own threads. It may outlive the watch, but its posts then do not run.
class ObjectWatch::Listener final : public librados::WatchCtx2 {
 public:
  explicit Listener(ObjectWatch* watch) : watch_(watch), inbox_(watch->link_.bridge().inbox()) {}

  void handle_notify(std::uint64_t notification, std::uint64_t cookie, std::uint64_t,
                     librados::bufferlist& message) override {
    inbox_->post([watch = watch_, notification, cookie, bytes = copy_from_buffer(message)] {
      if (watch->is_wanted_) watch->tasks_.spawn(watch->answer(notification, cookie, bytes));
    });
  }
  void handle_error(std::uint64_t cookie, int) override {
    inbox_->post([watch = watch_, cookie] { watch->renew(cookie); });
  }

 private:
  ObjectWatch* const watch_;
  const std::shared_ptr<Bridge::Inbox> inbox_;
};

ObjectWatch::ObjectWatch(CephLink& link)
    : link_(link),
      registering_(link.bridge().executor()),
      task_ends_(link.bridge().executor()),
      retry_(link.bridge().executor(), [this] { renew(); }) {}

Task<Status> ObjectWatch::start(std::string object, disk::ObjectStore::Watcher watcher) {
  const Mutex::Guard guard = co_await registering_.lock();
  CHECK(!is_wanted_);
  object_ = std::move(object);
  watcher_ = std::move(watcher);
  is_wanted_ = true;
  Status registered = co_await register_at_osd();
  if (!registered) is_wanted_ = false;
  co_return registered;
}

Task<void> ObjectWatch::stop() {
  is_wanted_ = false;
  while (tasks_.running() > 0) co_await task_ends_.next();
  const Mutex::Guard guard = co_await registering_.lock();
  co_await unregister();
}

Task<Status> ObjectWatch::register_at_osd() {
  client_ = link_.client();
  if (!client_->listener()) client_->listener() = std::make_unique<Listener>(this);
  std::uint64_t cookie = 0;  // Set before aio_watch() returns.
  Future<int> done = link_.submit(object_, client_, [&](librados::AioCompletion* completion) {
    return client_->pool().aio_watch(object_, completion, &cookie, client_->listener().get());
  });
  const int code = co_await done;
  if (code == CephLink::abandoned) co_return co_await register_at_osd();
  if (code < 0) co_return fail(client_->osd_error(code, object_));
  cookie_ = cookie;
  co_return Status();
}

Task<void> ObjectWatch::unregister() {
  if (!cookie_) co_return;
  const std::uint64_t cookie = *std::exchange(cookie_, std::nullopt);
  const auto unwatch = [&](librados::AioCompletion* completion) {
    return client_->pool().aio_unwatch(cookie, completion);
  };
  if (client_ != link_.client()) {  // A former instance may never answer.
    link_.bridge().submit(Promise<int>(link_.bridge().executor()), client_, unwatch);
    co_return;
  }
  Future<int> done = link_.submit(object_, client_, unwatch);
  (void)co_await done;  // If the OSD refuses, it has dropped the watch already.
}

Task<void> ObjectWatch::answer(std::uint64_t notification, std::uint64_t cookie, Bytes message) {
  const Bytes reply = co_await watcher_(std::move(message));
  librados::bufferlist buffer = copy_to_buffer(reply);
  client_->pool().notify_ack(object_, notification, cookie, buffer);  // It does not wait.
  task_ends_.notify_all();
}

void ObjectWatch::renew(std::optional<std::uint64_t> broken) {
  if (is_wanted_) tasks_.spawn(register_again(broken));
}

Task<void> ObjectWatch::register_again(std::optional<std::uint64_t> broken) {
  const Mutex::Guard guard = co_await registering_.lock();
  if (is_wanted_ && (cookie_ == broken || client_ != link_.client())) {
    co_await unregister();
    // A request waits through outages, so an error is final. But an operator may have blocklisted
    // the whole machine for a while.
    const Status registered = co_await register_at_osd();
    if (!registered && registered.error().code == Errc::fenced) {
      retry_.set(link_.bridge().executor().now() + 2s);
    } else if (!registered) {
      log_warning("a watch has ended: " + registered.error().message());
    }
  }
  task_ends_.notify_all();
}

}  // namespace plumeria::stores
