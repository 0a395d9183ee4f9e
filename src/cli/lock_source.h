// Where a mount or a command gets its lease and its locks from.
//
// Ownership  A source borrows the Runtime that it was made with, and is destroyed only when the
//            runtime's executor runs no more.
// Threads    Every call comes from the runtime's executor.
#pragma once

#include <memory>
#include <vector>

#include "access/runtime.h"
#include "access/served/contact.h"
#include "net/transport.h"

namespace plumeria::cli {

class LockSource {
 public:
  virtual ~LockSource() = default;
  // Waits until a clerk can join, at most for `timeout`. `tell` must outlive the task.
  virtual Task<Status> start(Duration timeout, const Tell& tell) = 0;
  // Shuts the source down. Requires: start() has succeeded, and the clerk has left.
  virtual Task<Status> stop() = 0;

  // Both require that start() has succeeded.
  virtual net::Transport& transport() = 0;
  virtual net::PeerId lock_server() = 0;
  // The processes that the source has started. Others may depend on them, so they get no signals.
  virtual std::vector<pid_t> helpers() const { return {}; }
};

// Requires: target.is_shared().
std::unique_ptr<LockSource> make_lock_source(Runtime& runtime, const Target& target);

}  // namespace plumeria::cli
