// Which spawned task runs now. It and all that it awaits, to any depth, are one *task context*: what an
// application called, for instance. So a checker can tell which locks belong together.
//
// Only executors of tests keep account of it (go_on_with); with others it costs a number for each
// task that is spawned, and says nothing. Threads: each has an account of its own.
#pragma once

#include <coroutine>
#include <cstdint>

namespace plumeria {

// Each has another number.
enum class TaskContext : std::uint64_t { none = 0 };

// Meaningful in a coroutine and what it calls, not in a callback of the executor.
TaskContext current_task_context();

// This coroutine, which waits for something in the executor, is about to be resumed.
void go_on_with(std::coroutine_handle<> coroutine);

}  // namespace plumeria
