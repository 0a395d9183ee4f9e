// Identifies the spawned task that is running. That task and all that it awaits, to any depth, form
// one *task context*, such as one call of an application. A checker uses it to tell which locks
// belong together.
//
// Only the executors of tests track it (go_on_with). With other executors it costs one number for
// each spawned task and means nothing.
//
// Threads    Each thread has its own current context.
#pragma once

#include <coroutine>
#include <cstdint>

namespace plumeria {

// Every task context has a different number.
enum class TaskContext : std::uint64_t { none = 0 };

// Meaningful in a coroutine and what it calls, not in a callback of the executor.
TaskContext current_task_context();

// The executor calls this just before it resumes `coroutine`.
void go_on_with(std::coroutine_handle<> coroutine);

}  // namespace plumeria
