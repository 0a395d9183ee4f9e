#include "runtime/os/process/signals.h"

#include <absl/strings/str_cat.h>
#include <sys/epoll.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include <csignal>
#include <ctime>
#include <utility>

#include "runtime/base/log/log.h"

namespace plumeria::os {
namespace {

sigset_t ending_signals() {
  sigset_t set;
  sigemptyset(&set);
  for (int signal : {SIGTERM, SIGINT, SIGHUP}) sigaddset(&set, signal);
  return set;
}

}  // namespace

EndingSignals::EndingSignals() {
  const sigset_t set = ending_signals();
  arrived_ = FileDescriptor(::signalfd(-1, &set, SFD_NONBLOCK | SFD_CLOEXEC));
}

EndingSignals::~EndingSignals() {
  if (executor_ != nullptr) executor_->unwatch(arrived_.get());
}

void EndingSignals::hold() {
  const sigset_t set = ending_signals();
  ::pthread_sigmask(SIG_BLOCK, &set, nullptr);
}

std::optional<int> EndingSignals::take() {
  signalfd_siginfo info;
  if (::read(arrived_.get(), &info, sizeof info) != sizeof info) return std::nullopt;
  return static_cast<int>(info.ssi_signo);
}

void EndingSignals::watch(RealExecutor& executor, std::function<void(int)> handler) {
  const Status watched =
      executor.watch(arrived_.get(), EPOLLIN, [this, handler = std::move(handler)] {
        while (const std::optional<int> signal = take()) handler(*signal);
      });
  if (!watched) return log_warning(absl::StrCat("signals: ", watched.error().message()));
  executor_ = &executor;
  hold();
}

void EndingSignals::let_through() {
  const sigset_t set = ending_signals();
  ::pthread_sigmask(SIG_UNBLOCK, &set, nullptr);
}

void raise_after(int signal, Duration delay) {
  sigevent event{};
  event.sigev_notify = SIGEV_SIGNAL;
  event.sigev_signo = signal;
  itimerspec when{};
  when.it_value.tv_sec = delay / 1s;
  when.it_value.tv_nsec = (delay % 1s).count();
  timer_t timer{};
  const bool is_armed = delay > 0s && ::timer_create(CLOCK_MONOTONIC, &event, &timer) == 0 &&
                        ::timer_settime(timer, 0, &when, nullptr) == 0;
  if (!is_armed) ::kill(::getpid(), signal);
}

void restore_ending_signals() {
  sigset_t set;
  sigemptyset(&set);
  for (const int signal : {SIGINT, SIGTERM}) {
    std::signal(signal, SIG_DFL);
    sigaddset(&set, signal);
  }
  ::pthread_sigmask(SIG_UNBLOCK, &set, nullptr);
}

void ignore_signals_of_writes() {
  std::signal(SIGPIPE, SIG_IGN);
  std::signal(SIGXFSZ, SIG_IGN);
}

}  // namespace plumeria::os
