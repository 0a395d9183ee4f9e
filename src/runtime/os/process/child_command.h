// Runs a command as a child process, on this process's terminal.
//
// Ownership   The child gets SIGKILL when this process dies, for whatever reason. Destroying the
//             object neither ends the child nor waits for it.
// Threads     Every call comes from the executor's thread.
#pragma once

#include <sys/types.h>

#include <functional>
#include <string>
#include <vector>

#include "runtime/base/result.h"
#include "runtime/os/loop/real_world.h"

namespace plumeria::os {

class ChildCommand {
 public:
  explicit ChildCommand(RealExecutor& executor) : executor_(executor) {}
  ~ChildCommand();
  ChildCommand(const ChildCommand&) = delete;
  ChildCommand& operator=(const ChildCommand&) = delete;

  // Starts the command line `words`, with `variables` ("NAME=value") added to the environment.
  // `ended` is called once, when the child has exited. A command that cannot be executed is no
  // error here, but shows in exit_code().
  Status start(const std::vector<std::string>& words, const std::vector<std::string>& variables,
               std::function<void()> ended);
  bool runs() const { return pid_ > 0; }
  void signal(int number);  // Does nothing unless the child runs.
  // After the child has ended, its status as a shell reports it: the exit code, or 128 plus the
  // signal number; 127 if there is no such command, 126 if it cannot be executed.
  int exit_code() const { return exit_code_; }

 private:
  void reap();

  RealExecutor& executor_;
  std::function<void()> ended_;
  pid_t pid_ = -1;
  int descriptor_ = -1;
  int exit_code_ = -1;
};

}  // namespace plumeria::os
