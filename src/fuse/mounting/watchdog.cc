#include "fuse/mounting/watchdog.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/prctl.h>
#include <syslog.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <fstream>
#include <string>

#include "fuse/mounting/control_files.h"
#include "fuse/timeouts.h"
#include "os/net/local_sockets.h"
#include "os/process/pidfd.h"
#include "os/process/signals.h"

namespace plumeria::fuse {
namespace {

// Whether the process is dying but cannot end: its first thread is gone while others are not, or it
// waits for them in order to dump core.
bool is_stuck(pid_t process) {
  std::ifstream status("/proc/" + std::to_string(process) + "/status");
  for (std::string line; std::getline(status, line);) {
    if (line.starts_with("State:\tZ") || line.starts_with("State:\tX")) return true;
    if (line == "CoreDumping:\t1") return true;
  }
  return false;
}

// Signals to the process group are meant for the daemon, and none of the daemon's files may stay
// open here. The two descriptors that are kept get the numbers 3 and 4.
void detach_from_daemon(int pidfd, int pipe) {
  ::setsid();
  for (const int signal : {SIGINT, SIGTERM, SIGHUP}) ::signal(signal, SIG_IGN);
  ::closelog();
  ::prctl(PR_SET_NAME, "plumeria-guard");
  const int high_pidfd = ::fcntl(pidfd, F_DUPFD, 5), high_pipe = ::fcntl(pipe, F_DUPFD, 5);
  if (::dup2(high_pidfd, 3) < 0 || ::dup2(high_pipe, 4) < 0 || ::chdir("/") != 0) std::_Exit(1);
  ::close_range(5, ~0u, 0);
  const int null = ::open("/dev/null", O_RDWR);
  for (int fd = 0; fd < 3 && null >= 0; ++fd) ::dup2(null, fd);
  if (null > 4) ::close(null);
}

void watch_daemon(pid_t daemon, const os::FileDescriptor& pidfd, const os::FileDescriptor& pipe) {
  std::uint32_t connection = 0;
  if (::read(pipe.get(), &connection, sizeof connection) != sizeof connection) return;
  const ControlFiles control(connection);
  while (!os::wait_for_end(pidfd, watchdog_interval)) {
    if (!is_stuck(daemon)) continue;
    (void)control.abort();
    return;
  }
}

// The pipe has the timeouts of Watchdog::arm(), of which the last one counts.
void clean_up_if_armed(const os::FileDescriptor& pidfd, const os::FileDescriptor& pipe,
                       const std::function<void()>& clean_up) {
  ::fcntl(pipe.get(), F_SETFL, O_NONBLOCK);
  std::uint32_t seconds = 0;
  for (std::uint32_t word = 0; ::read(pipe.get(), &word, sizeof word) == sizeof word;)
    seconds = word;
  if (seconds == 0) return;
  os::raise_after(SIGKILL, std::chrono::seconds(seconds));
  if (os::wait_for_end(pidfd, std::chrono::seconds(seconds))) clean_up();
}

Error watchdog_error(const char* what) {
  return fail_because(Errc::io, std::string(what) + ": " + std::strerror(errno)).value();
}

}  // namespace

Result<Watchdog> Watchdog::start(const std::function<void()>& clean_up) {
  std::array<int, 2> ends{};
  if (::pipe2(ends.data(), O_CLOEXEC) != 0) return fail(watchdog_error("cannot make a pipe"));
  os::FileDescriptor from_daemon(ends[0]), to_child(ends[1]);
  const pid_t daemon = ::getpid();
  const os::FileDescriptor pidfd = os::open_pidfd(daemon);
  if (!pidfd) return fail(watchdog_error("cannot watch this process"));
  const pid_t child = ::fork();
  if (child < 0) return fail(watchdog_error("cannot fork"));
  if (child > 0) return Watchdog(std::move(to_child));
  detach_from_daemon(pidfd.get(), from_daemon.get());
  const os::FileDescriptor kept_pidfd(3), kept_pipe(4);
  watch_daemon(daemon, kept_pidfd, kept_pipe);
  clean_up_if_armed(kept_pidfd, kept_pipe, clean_up);
  std::_Exit(0);
}

void Watchdog::watch(std::uint32_t connection) { send(connection); }

void Watchdog::arm(std::chrono::seconds timeout) {
  send(static_cast<std::uint32_t>(timeout.count()));
}

void Watchdog::send(std::uint32_t word) {
  if (::write(to_child_.get(), &word, sizeof word) < 0) std::perror("watchdog");
}

}  // namespace plumeria::fuse
