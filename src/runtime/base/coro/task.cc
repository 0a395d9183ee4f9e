#include "runtime/base/coro/task.h"

#include "runtime/base/coro/task_context.h"

namespace plumeria {
namespace {

constinit thread_local std::uint64_t last_task_context = 0;
constinit thread_local TaskContext task_context = TaskContext::none;

// Begins as the promises of tasks do; nobody awaits it.
struct RootPromise : task_detail::PromiseBase {
  const TaskContext task_context{++last_task_context};
};

}  // namespace

// A detached coroutine: linked into its scope while it runs, destroys itself when it ends.
struct TaskScope::Root {
  struct promise_type : RootPromise, Link {
    TaskScope* scope = nullptr;
    ~promise_type() {
      previous->next = next;
      next->previous = previous;
      if (scope != nullptr) --scope->running_;
    }
    Root get_return_object() {
      return Root{std::coroutine_handle<promise_type>::from_promise(*this)};
    }
    std::suspend_always initial_suspend() noexcept { return {}; }
    std::suspend_never final_suspend() noexcept { return {}; }
    void return_void() {}
    void unhandled_exception() noexcept { std::terminate(); }
  };
  std::coroutine_handle<promise_type> handle;

  static Root run(Task<void> task) { co_await task; }
};

void TaskScope::spawn(Task<void> task) {
  Root root = Root::run(std::move(task));
  auto& promise = root.handle.promise();
  promise.scope = this;
  promise.previous = list_.previous;
  promise.next = &list_;
  list_.previous->next = &promise;
  list_.previous = &promise;
  ++running_;
  const TaskContext caller = std::exchange(task_context, promise.task_context);
  root.handle.resume();
  task_context = caller;
}

TaskContext current_task_context() { return task_context; }

// Walks from the coroutine through its awaiters up to the root. Their promises differ in type, but
// all begin with a PromiseBase at the same offset in their frames (none is aligned to more than
// 16).
void go_on_with(std::coroutine_handle<> coroutine) {
  using AnyTask = std::coroutine_handle<task_detail::PromiseBase>;
  const auto promise_of = [](std::coroutine_handle<> task) -> task_detail::PromiseBase& {
    return AnyTask::from_address(task.address()).promise();
  };
  while (promise_of(coroutine).continuation) coroutine = promise_of(coroutine).continuation;
  task_context = static_cast<RootPromise&>(promise_of(coroutine)).task_context;
}

TaskScope::~TaskScope() {
  while (list_.next != &list_) {
    auto& promise = static_cast<Root::promise_type&>(*list_.next);
    std::coroutine_handle<Root::promise_type>::from_promise(promise).destroy();
  }
}

}  // namespace plumeria
