// Runs a command on this process's terminal, and in its process group.
//
// The command's parent is a *guard*, a child of this process that is a subreaper. So all that the
// command starts stay descendants of the guard, whatever group or session they change to.
//
// Ownership   If this process dies before release(), for whatever reason, the guard kills all of
//             its descendants. The command gets SIGKILL when the guard ends.
// Threads     Every call comes from the executor's thread.
#pragma once

#include <sys/types.h>

#include <functional>
#include <string>
#include <vector>

#include "runtime/base/result.h"
#include "runtime/os/file/host_file.h"
#include "runtime/os/loop/real_world.h"

namespace plumeria::os {

class ChildCommand {
 public:
  explicit ChildCommand(RealExecutor& executor) : executor_(executor) {}
  ~ChildCommand() { release(); }
  ChildCommand(const ChildCommand&) = delete;
  ChildCommand& operator=(const ChildCommand&) = delete;

  // Starts the command line `words`, with `variables` ("NAME=value") added to the environment.
  // `ended` is called once, when the command has exited. A command that cannot be executed is no
  // error here, but shows in exit_code().
  Status start(const std::vector<std::string>& words, const std::vector<std::string>& variables,
               std::function<void()> ended);
  bool runs() const { return to_guard_ && exit_code_ < 0; }
  // Ends the guard. What the command has left running then goes on, also after this process.
  void release();
  pid_t guard() const { return guard_; }
  bool has_lost_guard() const { return has_lost_guard_; }  // Somebody has killed it.
  // After the command has ended, its status as a shell reports it: the exit code, or 128 plus the
  // signal number; 127 if there is no such command, 126 if it cannot be executed.
  int exit_code() const { return exit_code_; }

 private:
  void read_exit_code();

  RealExecutor& executor_;
  std::function<void()> ended_;
  pid_t guard_ = -1;
  FileDescriptor to_guard_;
  int exit_code_ = -1;
  bool has_lost_guard_ = false;
};

}  // namespace plumeria::os
