// Task<T>: a lazy coroutine with one awaiter. TaskScope: owner of coroutines that nobody awaits.
//
// A Task starts when it is awaited. Its frame, with the parameters, is destroyed with the Task
// object, or as soon as it ends if it never waited. It never uses symmetric transfer: a child that
// finishes at once returns to its parent like a function call, so that loops of thousands of such
// awaits need no tail calls (GCC gives none in sanitizer builds).
//
// One thread limits a busy mount, and most requests find their locks held and their blocks cached.
// So functions on the path of every request (Clerk::acquire, BlockCache::get) are plain functions
// that return `Task<T>::ready(value)` when they need not wait, which saves a coroutine. They have
// then done their work at the call, so callers must await them before they do anything else.
//
// Threads    One executor's.
// Errors     An exception must not leave a coroutine (std::terminate).
//
// A coroutine takes what it keeps by value, and a lambda coroutine must not have captures.
#pragma once

#include <coroutine>
#include <exception>
#include <memory>
#include <optional>
#include <type_traits>
#include <utility>

#include "runtime/base/check.h"
#include "runtime/base/coro/frame_pool.h"
#include "runtime/base/world.h"

namespace plumeria {

template <class T>
class Task;

namespace task_detail {

struct PromiseBase {
  std::coroutine_handle<> continuation;      // its awaiter, once that has had to wait for it
  std::coroutine_handle<>* owner = nullptr;  // in the Task, from its start on

  static void* operator new(std::size_t size) { return allocate_frame(size); }
  static void operator delete(void* frame, std::size_t size) { free_frame(frame, size); }

  struct FinalAwaiter {
    PromiseBase& promise;
    bool await_ready() noexcept { return !promise.continuation; }
    void await_suspend(std::coroutine_handle<>) noexcept {
      std::exchange(promise.continuation, nullptr).resume();
    }
    void await_resume() noexcept { *promise.owner = nullptr; }
  };
  std::suspend_always initial_suspend() noexcept { return {}; }
  FinalAwaiter final_suspend() noexcept { return {*this}; }
  void unhandled_exception() noexcept { std::terminate(); }
};

// Where a task's result is constructed. A std::optional would do the same with seven classes for
// each of the hundreds of result types, which the compiler pays for in every library.
template <class T>
struct Slot {
  Slot() {}
  template <class... Parts>
  explicit Slot(std::in_place_t, Parts&&... parts)
      : result(std::forward<Parts>(parts)...), is_set(true) {}
  Slot(Slot&& other) noexcept : is_set(other.is_set) {
    if (is_set) new (&result) T(std::move(other.result));
  }
  Slot& operator=(Slot&& other) noexcept {
    this->~Slot();
    new (this) Slot(std::move(other));
    return *this;
  }
  ~Slot() {
    if (is_set) result.~T();
  }

  union {
    T result;
  };
  bool is_set = false;
};

template <class T>
struct Promise : PromiseBase {
  using Value = Slot<T>;
  Value* value = nullptr;  // in the Task, from its start on
  Task<T> get_return_object();
  template <class U>
  void return_value(U&& result) {
    new (value) Value(std::in_place, std::forward<U>(result));  // It is empty.
  }
};

template <>
struct Promise<void> : PromiseBase {
  struct Value {};
  Task<void> get_return_object();
  void return_void() {}
};

}  // namespace task_detail

template <class T = void>
class [[nodiscard]] Task {
 public:
  using promise_type = task_detail::Promise<T>;
  using Handle = std::coroutine_handle<promise_type>;

  Task() = default;  // to be assigned to
  explicit Task(Handle handle) : handle_(handle) {}
  // A finished task whose result is constructed from `parts`.
  template <class... Parts>
  static Task ready(Parts&&... parts) {
    return Task(std::in_place, std::forward<Parts>(parts)...);
  }
  // Requires: it is not being awaited.
  Task(Task&& other) noexcept
      : handle_(std::exchange(other.handle_, nullptr)), value_(std::move(other.value_)) {}
  Task& operator=(Task&& other) noexcept {
    std::swap(handle_, other.handle_);
    std::swap(value_, other.value_);
    return *this;
  }
  ~Task() {
    if (handle_) [[unlikely]]
      handle_.destroy();
  }

  bool await_ready() {
    if (!handle_) return true;
    promise().owner = &handle_;
    if constexpr (!std::is_void_v<T>) promise().value = &value_;
    handle_.resume();
    return !handle_;
  }
  void await_suspend(std::coroutine_handle<> parent) { promise().continuation = parent; }
  T await_resume() {
    if constexpr (!std::is_void_v<T>) return std::move(value_.result);
  }

 private:
  template <class... Parts>
  explicit Task(std::in_place_t, Parts&&... parts)
      : value_(std::in_place, std::forward<Parts>(parts)...) {}
  promise_type& promise() { return Handle::from_address(handle_.address()).promise(); }

  std::coroutine_handle<> handle_;  // null: it has ended
  [[no_unique_address]] typename promise_type::Value value_;
};

template <class T>
Task<T> task_detail::Promise<T>::get_return_object() {
  return Task<T>(Task<T>::Handle::from_promise(*this));
}
inline Task<void> task_detail::Promise<void>::get_return_object() {
  return Task<void>(Task<void>::Handle::from_promise(*this));
}

// Owns running coroutines that nobody awaits. Its destructor destroys the frames of those that
// still wait; that is allowed only once nothing can resume them any more (the executor was stopped,
// or the node crashed).
class TaskScope {
 public:
  TaskScope() = default;
  TaskScope(const TaskScope&) = delete;
  TaskScope& operator=(const TaskScope&) = delete;
  ~TaskScope();

  // Starts `task` at once, on the caller's stack, and keeps it until it ends.
  void spawn(Task<void> task);
  std::size_t running() const { return running_; }

 private:
  struct Root;
  struct Link {
    Link* previous = this;
    Link* next = this;
  };
  Link list_;
  std::size_t running_ = 0;
};

}  // namespace plumeria
