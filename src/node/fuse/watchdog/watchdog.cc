#include "node/fuse/watchdog/watchdog.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <syslog.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <fstream>
#include <optional>
#include <string>

#include "node/fuse/mounting/control_files.h"
#include "node/fuse/timeouts.h"
#include "node/fuse/watchdog/kept_connection.h"
#include "node/fuse/watchdog/purge.h"
#include "runtime/base/log/log.h"
#include "runtime/os/net/local_sockets.h"
#include "runtime/os/process/descriptor_table.h"
#include "runtime/os/process/pidfd.h"
#include "runtime/os/process/signals.h"

namespace plumeria::fuse {
namespace {

// Whether the process is dying but cannot end, because one of its threads sleeps in the kernel. Its
// main thread is then a zombie, or the process is waiting for its threads in order to dump core.
bool is_stuck(pid_t process) {
  std::ifstream status("/proc/" + std::to_string(process) + "/status");
  for (std::string line; std::getline(status, line);) {
    if (line.starts_with("State:\tZ") || line.starts_with("State:\tX")) return true;
    if (line == "CoreDumping:\t1") return true;
  }
  return false;
}

// Separates the forked watchdog from the daemon. It must survive signals that are sent to the
// daemon's process group. And it must not keep any of the daemon's files open, not even the log, so
// it closes all descriptors but those in `kept`.
void detach_from_daemon(std::vector<int> kept) {
  ::setsid();
  for (const int signal : {SIGINT, SIGTERM, SIGHUP}) ::signal(signal, SIG_IGN);
  set_log_sink([](Severity, std::string_view) {});
  ::closelog();
  ::prctl(PR_SET_NAME, "plumeria-guard");
  if (::chdir("/") != 0) std::_Exit(1);
  const int null = ::open("/dev/null", O_RDWR);
  for (int fd = 0; fd <= STDERR_FILENO && null >= 0; ++fd) ::dup2(null, fd);
  os::close_other_descriptors(std::move(kept));
}

Error watchdog_error(const char* what) {
  return fail_because(Errc::io, std::string(what) + ": " + std::strerror(errno)).error();
}

// What the watchdog holds of a connection.
struct WatchedConnection {
  WatchedConnection(os::RealExecutor& executor, std::uint32_t number, os::FileDescriptor device)
      : connection(number),
        clone(std::move(device)),
        control(number),
        threads(executor, /*threads_kept=*/1,
                {clone.get(), control.sleepers_mark(), mount_namespace.get()}) {}

  const std::uint32_t connection;
  const os::FileDescriptor mount_namespace = hold_mount_namespace();
  const os::FileDescriptor clone;
  ControlFiles control;
  ThreadPool threads;
};

}  // namespace

// The watchdog's side, which runs in the forked process.
class Watchdog::Child {
 public:
  struct Daemon {
    pid_t pid = 0;
    std::uint32_t id = 0;
    const os::FileDescriptor& pidfd;
  };

  Child(Daemon daemon, CacheRegister& shared, os::FileDescriptor from_daemon)
      : daemon_(daemon), register_(shared), from_daemon_(std::move(from_daemon)) {}

  // Watches the daemon until it is dead or dying, and then stands in for it, or purges and aborts
  // its connection. Returns the time that the cleanup may take, or zero if that is not armed.
  std::chrono::seconds run(const StandIn& stand_in) {
    signals_.hold();
    executor_.run_until_done(watch_daemon());
    finish_take_over();
    if (is_connected() && original_ && register_.is_complete()) {
      KeptConnection kept(purge_uses(), std::move(original_), std::move(sync_loop_));
      // No destructor must run, because a thread may sleep until the successor answers.
      if (!offer_.empty() && executor_.run_until_done(stand_in(&kept, offer_))) std::_Exit(0);
      if (has_writers()) executor_.run_until_done(kept.signal_writers(watched_->connection));
    }
    original_.reset();
    sync_loop_ = {};
    if (is_connected()) {
      const auto has_ended = [this] { return has_daemon_ended(); };
      (void)executor_.run_until_done(Purge(purge_uses()).and_abort(watched_->control, has_ended));
    }
    return cleanup_timeout_;
  }

 private:
  Task<void> watch_daemon() {
    const auto wake = [this] { woken_.notify_all(); };
    Alarm next_look(executor_, wake);
    for (TimePoint purged_for = TimePoint::max();;) {
      // The daemon is looked at before its orders are read. In the opposite order it could send a
      // last order and die in between, and that order would be missed.
      const bool is_told_to_end = signals_.take() == SIGTERM;
      const bool is_dying = is_daemon_dying();
      if (!obey_orders() || is_dying) {
        // It is for the stand-in: a supervisor is ending the rest of the daemon's processes.
        if (is_told_to_end) ::raise(SIGTERM);
        co_return;
      }
      const TimePoint deadline = register_.deadline();
      if (watched_ && deadline != purged_for) {
        if (deadline <= executor_.now()) {
          Purge stalled(purge_uses());
          std::function<bool()> is_over = [this] { return is_daemon_dying(); };
          co_await stalled.beside_stalled_daemon(deadline, std::move(is_over));
          purged_for = deadline;
        }
        next_look.set(deadline);
      }
      next_look.set(executor_.now() + watchdog_interval);
      (void)executor_.watch(from_daemon_.fd(), EPOLLIN, wake);
      co_await woken_.next();
      executor_.unwatch(from_daemon_.fd());
    }
  }

  // Carries out the orders that have arrived. Returns false if the daemon has closed its socket,
  // which it does only when it ends.
  bool obey_orders() {
    while (from_daemon_.is_readable()) {
      Result<os::Packet> packet = from_daemon_.receive(Duration());
      if (!packet) return packet.error().code != Errc::unavailable;
      const auto argument = Arguments(packet->body).get<std::uint32_t>();
      switch (Order{packet->kind}) {
        case Order::watch:
          take_over_.reset();
          watch(argument, std::move(packet->attached));
          break;
        case Order::keep:
          original_ = std::move(packet->attached);
          break;
        case Order::keep_loop:
          sync_loop_.add(std::move(packet->attached));
          break;
        case Order::hold:
          held_.push_back(std::move(packet->attached));
          break;
        case Order::release:
          take_over_.reset();
          sync_loop_ = {};
          original_.reset();
          watched_.reset();
          break;
        case Order::release_to:
          watched_.reset();
          [[fallthrough]];
        case Order::expect_from:
          take_over_ = {Order{packet->kind}, argument,
                        os::PacketSocket(std::move(packet->attached))};
          break;
        case Order::offer:
          offer_ = std::move(packet->body);
          break;
        case Order::arm:
          cleanup_timeout_ = std::chrono::seconds(argument);
          break;
      }
    }
    return true;
  }

  // For a daemon that has died while the device was on its way. The shutdown decides atomically:
  // either the device is in the socket already, or the old daemon fails to send it and goes on.
  void finish_take_over() {
    std::optional<TakeOver> unfinished = std::exchange(take_over_, std::nullopt);
    if (!unfinished) return;
    os::PacketSocket& socket = unfinished->socket;
    if (unfinished->order == Order::release_to) {
      if (original_)
        (void)socket.send(static_cast<char>(unfinished->argument), {}, original_.get());
      return;
    }
    ::shutdown(socket.fd(), SHUT_RD);
    Result<os::Packet> packet = socket.receive(Duration());
    Result<os::FileDescriptor> clone = open_fuse_device();
    if (!packet || !packet->attached || !clone) return;
    original_ = std::move(packet->attached);
    auto number = static_cast<std::uint32_t>(original_.get());
    if (::ioctl(clone->get(), FUSE_DEV_IOC_CLONE, &number) != 0) return;
    watch(unfinished->argument, *std::move(clone));
  }

  void watch(std::uint32_t connection, os::FileDescriptor clone) {
    watched_.emplace(executor_, connection, std::move(clone));
    // If the connection has ended already, the kernel may have given its number to another mount.
    // The control files that were just opened would then be that mount's.
    if (!is_device_connected(watched_->clone.get())) return watched_.reset();
    watched_->control.attend(daemon_.id);
  }

  bool has_writers() {
    const std::optional<SavedSession> report = register_.risks().read();
    return report &&
           std::ranges::any_of(report->lock_holders, &mount::LockHolder::has_had_write_lock);
  }

  bool has_daemon_ended() const { return os::wait_for_end(daemon_.pidfd, Duration()); }
  bool is_daemon_dying() const { return has_daemon_ended() || is_stuck(daemon_.pid); }
  bool is_connected() const { return watched_ && is_device_connected(watched_->clone.get()); }
  PurgeUses purge_uses() {
    return {executor_, watched_->threads, register_, watched_->clone.get()};
  }

  // An order `release_to` or `expect_from` that is in force.
  struct TakeOver {
    Order order{};
    std::uint32_t argument = 0;
    os::PacketSocket socket;
  };

  const Daemon daemon_;
  CacheRegister& register_;
  os::PacketSocket from_daemon_;
  os::RealExecutor executor_;
  Event woken_{executor_};
  os::EndingSignals signals_;
  std::optional<WatchedConnection> watched_;
  os::FileDescriptor original_;  // of the device; the threads of `watched_` do not have it
  SyncLoop sync_loop_;
  std::vector<os::FileDescriptor> held_;
  std::optional<TakeOver> take_over_;
  Bytes offer_;
  std::chrono::seconds cleanup_timeout_{};
};

Result<Watchdog> Watchdog::start(std::uint32_t daemon_id, const std::function<void()>& clean_up,
                                 const StandIn& stand_in) {
  TRY(CacheRegister shared, CacheRegister::map(/*is_complete=*/stand_in != nullptr));
  std::array<int, 2> ends{};
  if (::socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, ends.data()) != 0) {
    return fail(watchdog_error("cannot make a socket"));
  }
  os::FileDescriptor from_daemon(ends[0]), to_child(ends[1]);
  const pid_t daemon = ::getpid();
  const os::FileDescriptor pidfd = os::open_pidfd(daemon);
  if (!pidfd) return fail(watchdog_error("cannot watch this process"));
  const pid_t child = ::fork();
  if (child < 0) return fail(watchdog_error("cannot fork"));
  if (child > 0) return Watchdog(std::move(shared), std::move(to_child));

  detach_from_daemon({pidfd.get(), from_daemon.get()});
  const auto timeout =
      Child({daemon, daemon_id, pidfd}, shared, std::move(from_daemon)).run(stand_in);
  if (timeout > 0s) {
    os::raise_after(SIGKILL, timeout);
    if (os::wait_for_end(pidfd, timeout)) clean_up();
  }
  std::_Exit(0);
}

void Watchdog::watch(const Device& device) {
  if (register_.is_complete()) send(Order::keep, 0, device.fd());
  send(Order::watch, device.connection(), device.clone_fd());
  keep(device.sync_loop());
}

void Watchdog::keep(const SyncLoop& loop) {
  if (!register_.is_complete()) return;
  const Status sent = loop.send(to_child_, static_cast<char>(Order::keep_loop));
  if (!sent) log_warning("cannot reach the watchdog: " + sent.error().message());
}

void Watchdog::release() { send(Order::release); }

void Watchdog::release_to(const os::PacketSocket& socket, char kind) {
  send(Order::release_to, static_cast<std::uint32_t>(kind), socket.fd());
}

void Watchdog::expect_from(const os::PacketSocket& socket, std::uint32_t connection) {
  send(Order::expect_from, connection, socket.fd());
}

void Watchdog::set_offer(ByteView offer) { send(Order::offer, offer); }

void Watchdog::arm(std::chrono::seconds timeout) {
  send(Order::arm, static_cast<std::uint32_t>(timeout.count()));
}

void Watchdog::send(Order order, std::uint32_t argument, int attached) {
  send(order, std::as_bytes(std::span(&argument, 1)), attached);
}

void Watchdog::send(Order order, ByteView body, int attached) {
  const Status sent = to_child_.send(static_cast<char>(order), body, attached);
  if (!sent) log_warning("cannot reach the watchdog: " + sent.error().message());
}

}  // namespace plumeria::fuse
