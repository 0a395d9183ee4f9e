// Turns a command into a daemon. The command returns once the daemon is usable, or else fails with
// the daemon's error and exit code.
//
// The constructor forks, unless the daemon runs in the foreground, and returns only in the daemon.
// The original process waits for ready() or failed() and then exits. The daemon works in /, has no
// standard input and, once ready, calls setsid(2). Its messages go to the log file or syslog, and
// so does its standard error (a failed CHECK, for example). The daemon closes a log file to
// other users whenever it opens it.
//
// Priority    The daemon runs at nice level -10 if it may (CAP_SYS_NICE). On a busy machine a mount
//             that waits for a CPU delays every mount that wants its locks, and can lose its lease.
//             With twenty busy processes for each CPU, the longest call in
//             tests/stress/real_mounts_test.py took 1.0 to 1.1 s at level 0, and 0.3 to 0.5 s at
//             -10.
// Threads     Construct it before any thread is started.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "runtime/base/result.h"
#include "runtime/os/file/host_path.h"

namespace plumeria::os {

struct DaemonOptions {
  bool foreground = false;
  // The process is a DetachedProcess: no command waits for it, so it does not fork. It falls back
  // to syslog if it cannot open its log file.
  bool is_detached = false;
  // A file, or "syslog"; unused in the foreground. Empty: /var/log/plumeria.log for root, and
  // plumeria.log in $XDG_STATE_HOME or ~/.local/state for others; syslog if that cannot be written.
  std::string log;
  std::string pid_file;     // empty: none
  std::string name;         // in each line of the log
  std::optional<int> nice;  // -20 to 19; default: -10, unless started with another level
  // If false, the default nice level is the one that the daemon was started with, and the daemon
  // does not protect itself against the OOM killer.
  bool raises_priority = true;
  // The process that this one is to replace, or 0. The pid file stays as it is until
  // take_pid_file(). In the background, the daemon joins that process in its unit of systemd.
  int predecessor = 0;
};

class Daemon {
 public:
  // Prints a message for the user of the command.
  using Complain = void (*)(std::string_view text);

  // If the daemon cannot be set up, the command calls `complain` and exits with 1.
  Daemon(DaemonOptions options, Complain complain);
  // Removes the pid file.
  ~Daemon();
  Daemon(const Daemon&) = delete;
  Daemon& operator=(const Daemon&) = delete;

  // From now on, interrupting the command or its process group leaves the daemon alone. ready()
  // calls this if nobody has. A daemon with a `predecessor` exits here if it has been interrupted
  // already.
  void detach();
  // Writes this process's id into the pid file, for a daemon that has replaced its `predecessor`. A
  // failure is only a warning.
  void take_pid_file();
  const std::string& pid_file() const { return options_.pid_file; }  // absolute, or empty
  // Makes the waiting command succeed and print `message`, if any, on standard output.
  void ready(std::string_view message);
  // Has the waiting command print `message` and keep waiting.
  void send_note(std::string_view message);
  // Like send_note(), and also logs `message` as a warning.
  void still_waits(std::string_view message);
  // Logs the error, and makes the waiting command fail with it.
  void failed(const Error& error, int exit_code);
  // Logs the signal, and returns whether it asks the daemon to stop. In the background SIGHUP does
  // not: it reopens the log file.
  bool take_signal(int signal);
  // Exits at once if the daemon is not ready() yet, so that a request to stop need not wait for the
  // start-up to finish. Otherwise does nothing.
  void end_if_starting(int signal);
  // Ends the process at once, as a crash would.
  [[noreturn]] void die(const Error& error, int exit_code);
  // Restarts the daemon: abandons all state as a crash would, and executes the program again with
  // the same arguments, environment and process id. If the daemon was not ready() yet, the next
  // attempt starts after a pause that grows.
  [[noreturn]] void begin_again(const Error& error);
  // A value of DaemonOptions::log with which another daemon logs where this one does. It is
  // "syslog" unless this one's messages go to a regular file that can safely be opened again.
  std::string log_for_another() const;
  // For a process that the daemon has forked before it was ready, and that has closed the log. It
  // then logs where log_for_another() says, or else to syslog.
  void log_again();
  // Whether begin_again() started this run, for code that runs before the Daemon is constructed.
  // Afterwards it returns false, and is_again() has the answer.
  static bool is_next_life();
  // Whether begin_again() started this run, and the daemon has not been ready() since. No command
  // waits for it, and errors may be transient.
  bool is_again() const { return attempts_ > 0; }
  // 128 random bits in hexadecimal, which begin_again() keeps.
  const std::string& secret() const { return secret_; }

 private:
  void tell(int exit_code, std::string_view message);

  DaemonOptions options_;
  std::optional<PathToReopen> log_file_;             // none in the foreground, and with syslog
  std::optional<PathToReopen> standard_error_file_;  // only in the foreground
  std::string started_in_;
  int attempts_ = 0;  // restarts since the daemon was last ready
  std::string secret_;
  bool is_ready_ = false;
  int to_command_ = -1;  // pipe; -1 once the result was sent, and in the foreground
};

}  // namespace plumeria::os
