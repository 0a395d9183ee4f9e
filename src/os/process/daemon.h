// From a command to a daemon, so that the command ends when the daemon is usable, with its error
// and exit code if it is not.
//
// Making one forks (unless in the foreground): the command's own process waits for ready() or
// failed() and leaves; the constructor returns in the daemon only. To be made before any thread.
// The daemon works in /, reads nothing and, once ready, has a session of its own; its messages go
// to the log file (or syslog), what it prints on standard error too (a failed CHECK).
//
// On a busy machine a mount that waits for a CPU keeps waiting everybody who wants its locks,
// and at last loses its lease; so it goes before ordinary processes, if it may (CAP_SYS_NICE).
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "base/result.h"
#include "os/file/host_path.h"

namespace plumeria::os {

struct DaemonOptions {
  bool foreground = false;
  std::string log = "/var/log/plumeria.log";  // or "syslog"; unused in the foreground
  std::string pid_file;                       // empty: none
  std::string name;                           // in each line of the log
  std::optional<int> nice;  // -20 to 19; without, -10 unless whoever starts us has set another
};

class Daemon {
 public:
  // How the command tells its user what is wrong.
  using Complain = void (*)(std::string_view text);

  // If it cannot become a daemon, the command complains and exits with 1.
  Daemon(DaemonOptions options, Complain complain);
  // Removes the pid file.
  ~Daemon();
  Daemon(const Daemon&) = delete;
  Daemon& operator=(const Daemon&) = delete;

  // The command that started us succeeds with `message` on standard output (if any).
  void ready(std::string_view message);
  // The command that started us says this to its user and goes on waiting; the log gets it, too.
  void still_waits(std::string_view message);
  // The command that started us fails with this error, which is logged too.
  void failed(const Error& error, int exit_code);
  // Logs the signal, and returns whether it asks for the end. In the background SIGHUP does not:
  // it opens the log file again.
  bool take_signal(int signal);
  // Whoever asks to end a daemon that is not ready() yet need not wait for what it waits for: then
  // this does not return.
  void end_if_starting(int signal);
  // Ends the process at once, as a crash would.
  [[noreturn]] void die(const Error& error, int exit_code);
  // Ends this life of the process at once, as a crash would, and begins the next one with the same
  // arguments and number; if that was not ready() either, after a pause that grows. The environment
  // is passed on.
  [[noreturn]] void begin_again(const Error& error);
  static bool is_next_life();
  // Whether it was begun so: nobody waits for it, and what it finds wrong may pass.
  bool is_again() const { return attempts_ > 0; }

 private:
  void tell(int exit_code, std::string_view message);

  DaemonOptions options_;
  std::optional<PathToReopen> log_file_;  // none in the foreground, and with syslog
  std::string started_in_;
  int attempts_ = 0;  // since a life that was ready
  bool is_ready_ = false;
  int to_command_ = -1;  // pipe; -1 when it has been told, or in the foreground
};

}  // namespace plumeria::os
