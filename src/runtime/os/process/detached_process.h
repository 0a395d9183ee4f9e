// Runs this very program once more, as a process that is independent of its starter.
//
// The process has a session of its own, works in /, and inherits no descriptor but the one that it
// is given as its input. So it outlives its starter however that ends, and keeps no mount busy. It
// is the same version of the program even if the file has been replaced meanwhile.
//
// Ownership   Borrows the executor. The object collects the exit status, so no zombie is left.
//             Destroying the object leaves the process running.
// Threads     Every call comes from the executor's thread.
#pragma once

#include <sys/types.h>

#include <csignal>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "runtime/base/result.h"
#include "runtime/os/file/host_file.h"
#include "runtime/os/loop/real_world.h"

namespace plumeria::os {

class DetachedProcess {
 public:
  // Receives the exit code, or 128 plus the number of the signal that ended the process.
  using Ended = std::function<void(int exit_code)>;

  // `arguments` do not include the name of the program. If `input` is invalid, the process reads
  // /dev/null. `ended` must not destroy the object.
  static Result<std::unique_ptr<DetachedProcess>> start(RealExecutor& executor,
                                                        std::vector<std::string> arguments,
                                                        FileDescriptor input, Ended ended);
  ~DetachedProcess();
  DetachedProcess(const DetachedProcess&) = delete;
  DetachedProcess& operator=(const DetachedProcess&) = delete;

  pid_t pid() const { return pid_; }
  bool has_ended() const { return !handle_; }
  // Sends the signal, unless the process has ended.
  void kill(int signal = SIGKILL) const;
  // Whether a signal such as SIGSTOP has stopped it.
  bool is_stopped() const;

 private:
  DetachedProcess(RealExecutor& executor, pid_t pid, FileDescriptor handle, Ended ended);
  void reap();

  RealExecutor& executor_;
  const pid_t pid_;
  FileDescriptor handle_;  // a pidfd, until the process has ended
  const Ended ended_;
};

}  // namespace plumeria::os
