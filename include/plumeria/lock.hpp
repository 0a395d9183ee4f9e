// libplumeria-lock for C++20: wraps plumeria/lock.h in owning types. It is header-only, so it works
// with any compiler, whichever built the library.
//
//   plumeria::locks::Client client("192.0.2.1:7411");
//   auto lock = client.acquire("nightly-backup");              // waits
//   auto other = client.try_acquire("config", Mode::shared);   // or std::nullopt
//   auto page = client.acquire({"index", 8192, 4096});         // 4096 bytes of it
//   Lock third = co_await client.later("x");                   // in any kind of coroutine
//
// Threads     Callbacks and coroutines run on the client's callback thread. An exception that
//             leaves a callback ends the program.
// Errors      std::system_error with the numbers that plumeria/lock.h lists. A refused try and a
//             timeout return std::nullopt instead.
#ifndef PLUMERIA_LOCK_HPP
#define PLUMERIA_LOCK_HPP

#include <plumeria/lock.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <coroutine>
#include <exception>
#include <functional>
#include <limits>
#include <memory>
#include <new>
#include <optional>
#include <stop_token>
#include <string>
#include <system_error>
#include <utility>

namespace plumeria::locks {

enum class Mode { exclusive = PLUMERIA_LOCK_EXCLUSIVE, shared = PLUMERIA_LOCK_SHARED };
enum class Event {
  revoke = PLUMERIA_LOCK_REVOKE,        // a request for exclusive waits: release it when you can
  downgrade = PLUMERIA_LOCK_DOWNGRADE,  // a request for shared waits: downgrade or release it
  suspended = PLUMERIA_LOCK_SUSPENDED,  // do nothing under it until it is resumed
  resumed = PLUMERIA_LOCK_RESUMED,
  lost = PLUMERIA_LOCK_LOST  // others have it
};

inline std::system_error error_of(int number, const std::string& what) {
  return std::system_error(number, std::generic_category(), what);
}

// What is to be locked: a name, or `count` of its bytes from `first` on (0: all from there on).
struct Target {
  Target(const char* whole) : name(whole) {}
  Target(std::string of, std::uint64_t first = 0, std::uint64_t count = 0)
      : name(std::move(of)), offset(first), length(count) {}

  std::string name;
  std::uint64_t offset = 0, length = 0;
};

// The operations on a held lock. A callback gets one of these, which does not own the lock.
class LockInUse {
 public:
  explicit LockInUse(plumeria_lock* lock) : lock_(lock) {}

  std::uint64_t fence() const { return plumeria_lock_fence(lock_); }
  // Whether the lock is surely still held, so that no other client can have it in conflict.
  bool is_held() const { return plumeria_lock_check(lock_) == 0; }
  // Both return false if the lock was lost or already released.
  bool downgrade() { return plumeria_lock_downgrade(lock_) == 0; }
  bool release() { return plumeria_lock_release(lock_) == 0; }

 protected:
  plumeria_lock* lock_;
};

using Handler = std::function<void(LockInUse lock, Event event)>;

// One hold on one lock, released by the destructor.
class Lock : public LockInUse {
 public:
  explicit Lock(plumeria_lock* lock) : LockInUse(lock) {}
  Lock(Lock&& other) noexcept : LockInUse(std::exchange(other.lock_, nullptr)) {}
  Lock& operator=(Lock&& other) noexcept {
    std::swap(lock_, other.lock_);
    return *this;
  }
  ~Lock() { plumeria_lock_free(lock_); }
};

class Client {
 public:
  // If `store` is empty, the environment variable PLUMERIA_STORE is used.
  explicit Client(const std::string& store = {}, const std::string& label = {}) {
    plumeria_lock_options options{};
    if (!label.empty()) options.label = label.c_str();
    const int error =
        plumeria_lock_open(&client_, store.empty() ? nullptr : store.c_str(), &options);
    if (error == 0) return;
    const std::string where = store.empty() ? "of PLUMERIA_STORE" : store;
    const char* const hint = error == EPROTO ? " (another version, or see PLUMERIA_TLS)" : "";
    throw error_of(error, "lock service " + where + hint);
  }
  // Must not run in a callback.
  ~Client() { plumeria_lock_close(client_); }
  Client(const Client&) = delete;
  Client& operator=(const Client&) = delete;

  // Waits as long as it takes, signals or not; throws ECANCELED when `stop` is requested.
  Lock acquire(const Target& target, Mode mode = Mode::exclusive, Handler handler = {},
               std::stop_token stop = {}, const std::string& table = {}) {
    const std::unique_ptr<plumeria_lock_stop, void (*)(plumeria_lock_stop*)> ending(
        stop.stop_possible() ? plumeria_lock_stop_new() : nullptr, plumeria_lock_stop_free);
    if (stop.stop_possible() && ending == nullptr) throw error_of(errno, target.name);
    const std::stop_callback on_stop(stop, [&ending] { plumeria_lock_stop_now(ending.get()); });
    plumeria_lock* lock = nullptr;
    int error = EINTR;
    while (error == EINTR) {
      error = ask(target, mode, handler, PLUMERIA_LOCK_FOR_EVER, ending.get(), table, &lock);
    }
    if (error != 0) throw error_of(error, target.name);
    return Lock(lock);
  }

  // Returns std::nullopt if the lock is in use.
  std::optional<Lock> try_acquire(const Target& target, Mode mode = Mode::exclusive,
                                  Handler handler = {}, const std::string& table = {}) {
    return ask_with_timeout(target, mode, handler, PLUMERIA_LOCK_TRY, table);
  }

  // Returns std::nullopt after `timeout`. Throws EINTR if a signal handler runs during the wait.
  std::optional<Lock> acquire_for(std::chrono::milliseconds timeout, const Target& target,
                                  Mode mode = Mode::exclusive, Handler handler = {},
                                  const std::string& table = {}) {
    if (timeout.count() <= 0) return try_acquire(target, mode, std::move(handler), table);
    const auto most = std::chrono::milliseconds(std::numeric_limits<int>::max());
    return ask_with_timeout(target, mode, handler,
                            static_cast<int>(std::min(timeout, most).count()), table);
  }

  // `co_await client.later(name)` is a Lock, or throws.
  auto later(Target target, Mode mode = Mode::exclusive, Handler handler = {},
             std::string table = {}) {
    return Later(*this, std::move(target), mode, std::move(handler), std::move(table));
  }

 private:
  struct Context {
    Handler handler;
    std::function<void(int error, plumeria_lock* lock)> acquired;
  };

  static plumeria_lock_request request_of(const Target& target, Mode mode, int timeout_ms,
                                          const std::string& table, Context* context) {
    plumeria_lock_request request{};
    request.name = target.name.c_str();
    request.offset = target.offset;
    request.length = target.length;
    request.table = table.empty() ? nullptr : table.c_str();
    request.mode = static_cast<int>(mode);
    request.timeout_ms = timeout_ms;
    if (context == nullptr) return request;
    request.context = context;
    request.forget = [](void* which) { delete static_cast<Context*>(which); };
    if (!context->handler) return request;
    request.handler = [](void* which, plumeria_lock* lock, int event) {
      static_cast<Context*>(which)->handler(LockInUse(lock), static_cast<Event>(event));
    };
    return request;
  }

  int ask(const Target& target, Mode mode, const Handler& handler, int timeout_ms,
          plumeria_lock_stop* stop, const std::string& table, plumeria_lock** lock) {
    Context* const context = handler ? new Context{handler, {}} : nullptr;
    plumeria_lock_request request = request_of(target, mode, timeout_ms, table, context);
    request.stop = stop;
    return plumeria_lock_acquire(client_, &request, lock);
  }

  std::optional<Lock> ask_with_timeout(const Target& target, Mode mode, const Handler& handler,
                                       int timeout_ms, const std::string& table) {
    plumeria_lock* lock = nullptr;
    const int error = ask(target, mode, handler, timeout_ms, nullptr, table, &lock);
    if (error == EBUSY || error == ETIMEDOUT) return std::nullopt;
    if (error != 0) throw error_of(error, target.name);
    return Lock(lock);
  }

  class Later {
   public:
    Later(Client& client, Target target, Mode mode, Handler handler, std::string table)
        : client_(client),
          target_(std::move(target)),
          table_(std::move(table)),
          mode_(mode),
          handler_(std::move(handler)) {}

    bool await_ready() const noexcept { return false; }
    bool await_suspend(std::coroutine_handle<> waiter) {
      auto* const context =
          new Context{std::move(handler_), [this, waiter](int error, plumeria_lock* lock) {
                        error_ = error;
                        lock_ = lock;
                        waiter.resume();
                      }};
      const plumeria_lock_request request =
          request_of(target_, mode_, PLUMERIA_LOCK_FOR_EVER, table_, context);
      const int error = plumeria_lock_acquire_later(
          client_.client_, &request, [](void* which, int result, plumeria_lock* lock) {
            static_cast<Context*>(which)->acquired(result, lock);
          });
      if (error == 0) return true;  // `this` may already be destroyed.
      error_ = error;
      return false;
    }
    Lock await_resume() {
      if (error_ != 0) throw error_of(error_, target_.name);
      return Lock(lock_);
    }

   private:
    Client& client_;
    const Target target_;
    const std::string table_;
    const Mode mode_;
    Handler handler_;
    int error_ = 0;
    plumeria_lock* lock_ = nullptr;
  };

  plumeria_lock_client* client_ = nullptr;
};

}  // namespace plumeria::locks

#endif
