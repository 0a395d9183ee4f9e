#include "fuse/mounting/watchdog.h"

#include <fcntl.h>
#include <poll.h>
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
#include <optional>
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

// Returns the daemon's last orders, when it has ended or cannot.
Watchdog::Orders watch_daemon(pid_t daemon, const os::FileDescriptor& pidfd,
                              const os::FileDescriptor& pipe) {
  ::fcntl(pipe.get(), F_SETFL, O_NONBLOCK);
  Watchdog::Orders orders;
  std::optional<ControlFiles> control;
  for (pollfd events[] = {{pidfd.get(), POLLIN, 0}, {pipe.get(), POLLIN, 0}};;) {
    ::poll(events, 2, watchdog_interval / 1ms);
    if ((events[1].revents & POLLHUP) != 0) events[1].fd = -1;
    // This comes first, so that no order of a dying daemon is missed.
    const bool has_ended = events[0].revents != 0, is_dying = has_ended || is_stuck(daemon);
    while (::read(pipe.get(), &orders, sizeof orders) == sizeof orders) continue;
    if (orders.connection != 0 && !has_ended) {
      if (!control) control.emplace(orders.connection);
      if (is_dying) (void)control->abort();
    }
    if (is_dying) return orders;
  }
}

void clean_up_within(std::uint32_t seconds, const os::FileDescriptor& pidfd,
                     const std::function<void()>& clean_up) {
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
  const Orders orders = watch_daemon(daemon, kept_pidfd, kept_pipe);
  clean_up_within(orders.cleanup_seconds, kept_pidfd, clean_up);
  std::_Exit(0);
}

void Watchdog::watch(std::uint32_t connection) {
  orders_.connection = connection;
  send_orders();
}

void Watchdog::arm(std::chrono::seconds timeout) {
  orders_.cleanup_seconds = static_cast<std::uint32_t>(timeout.count());
  send_orders();
}

void Watchdog::send_orders() {
  if (::write(to_child_.get(), &orders_, sizeof orders_) < 0) std::perror("watchdog");
}

}  // namespace plumeria::fuse
