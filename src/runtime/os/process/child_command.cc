#include "runtime/os/process/child_command.h"

#include <absl/strings/str_cat.h>
#include <poll.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <cstring>
#include <optional>
#include <string_view>
#include <tuple>

#include "runtime/os/process/descriptor_table.h"
#include "runtime/os/process/process_tree.h"
#include "runtime/os/process/this_process.h"

namespace plumeria::os {
namespace {

// Pointers to texts that outlive them, as execvpe() wants them.
std::vector<char*> pointers(const std::vector<std::string>& texts) {
  std::vector<char*> all;
  for (const std::string& text : texts) all.push_back(const_cast<char*>(text.c_str()));
  all.push_back(nullptr);
  return all;
}

std::vector<std::string> environment(const std::vector<std::string>& variables) {
  std::vector<std::string> all = variables;
  for (char** one = environ; *one != nullptr; ++one) {
    const std::string_view text = *one;
    const std::string_view name = text.substr(0, text.find('='));
    bool is_set = false;
    for (const std::string& variable : variables) {
      is_set = is_set || variable.substr(0, variable.find('=')) == name;
    }
    if (!is_set) all.emplace_back(text);
  }
  return all;
}

// Runs in the child, so it may only make calls that are safe between fork and exec.
[[noreturn]] void become(char* const* words, char* const* variables, pid_t parent) {
  sigset_t none;
  ::sigemptyset(&none);
  ::sigprocmask(SIG_SETMASK, &none, nullptr);
  ::signal(SIGPIPE, SIG_DFL);
  ::signal(SIGXFSZ, SIG_DFL);
  ::prctl(PR_SET_PDEATHSIG, SIGKILL);
  if (::getppid() != parent) ::_exit(1);
  ::execvpe(words[0], words, variables);
  const int error = errno;
  const char* why = ::strerror(error);
  for (const char* part : {"plumeria: ", static_cast<const char*>(words[0]), ": ", why, "\n"}) {
    if (::write(STDERR_FILENO, part, std::strlen(part)) < 0) break;
  }
  ::_exit(error == ENOENT ? 127 : 126);
}

// The guard sends two numbers: the errno of the command's start or 0, and then its exit code. Any
// number that it receives releases it.
void send_number(int socket, int number) { ::send(socket, &number, sizeof number, MSG_NOSIGNAL); }

// Nothing if the other process has ended.
std::optional<int> receive_number(int socket) {
  int number = 0;
  for (;;) {
    const ssize_t length = ::recv(socket, &number, sizeof number, 0);
    if (length > 0) return number;
    // ECONNRESET only says that the other process has left a number unread.
    if (length == 0 || (errno != EINTR && errno != ECONNRESET)) return std::nullopt;
  }
}

// Returns false if no child is left.
bool reap_children() {
  pid_t child = 0;
  do {
    child = ::waitpid(-1, nullptr, WNOHANG);
  } while (child > 0);
  return child == 0;
}

// Reaps orphans until the command has ended, or the socket has something to read.
void await_command(pid_t command, int socket, int signals) {
  for (;;) {
    siginfo_t ended{};
    ::waitid(P_ALL, 0, &ended, WEXITED | WNOHANG | WNOWAIT);
    if (ended.si_pid == command) {
      return send_number(socket, ended.si_status + (ended.si_code == CLD_EXITED ? 0 : 128));
    }
    if (ended.si_pid != 0) {
      ::waitpid(ended.si_pid, nullptr, 0);
      continue;
    }
    pollfd sources[] = {{socket, POLLIN, 0}, {signals, POLLIN, 0}};
    if (::poll(sources, 2, -1) > 0 && sources[0].revents != 0) return;
    signalfd_siginfo signal{};
    std::ignore = ::read(signals, &signal, sizeof signal);
  }
}

// Runs in the child of a process that may have threads, so it takes no lock but that of malloc,
// which fork(2) leaves usable.
[[noreturn]] void become_guard(char* const* words, char* const* variables, int socket) {
  sigset_t set;
  ::sigfillset(&set);
  ::sigprocmask(SIG_SETMASK, &set, nullptr);
  ::signal(SIGCHLD, SIG_DFL);
  ::sigemptyset(&set);
  ::sigaddset(&set, SIGCHLD);
  const int signals = ::signalfd(-1, &set, SFD_NONBLOCK | SFD_CLOEXEC);
  const pid_t guard = ::getpid();
  adopt_orphans();
  drop_oom_protection(guard);
  const pid_t command = signals < 0 ? -1 : ::fork();
  if (command == 0) become(words, variables, guard);
  const int error = command < 0 ? errno : 0;
  ::setsid();  // The guard must outlive a SIGKILL to the whole process group.
  ::prctl(PR_SET_NAME, "plumeria-reaper");
  close_other_descriptors({socket, signals});
  send_number(socket, error);
  if (error == 0) await_command(command, socket, signals);
  const bool is_released = receive_number(socket).has_value();
  // A scan can miss a process that is just being orphaned, so only the lack of children counts.
  while (reap_children() && !is_released) {
    signal_descendants(SIGKILL);
    ::poll(nullptr, 0, /*timeout=*/100);
  }
  ::_exit(0);
}

}  // namespace

Status ChildCommand::start(const std::vector<std::string>& words,
                           const std::vector<std::string>& variables, std::function<void()> ended) {
  const auto cannot_start = [&words](int error) {
    return fail_because(Errc::io, absl::StrCat(words[0], ": ", std::strerror(error)));
  };
  ended_ = std::move(ended);
  const std::vector<std::string> whole_environment = environment(variables);
  const std::vector<char*> word_pointers = pointers(words);
  const std::vector<char*> variable_pointers = pointers(whole_environment);
  int ends[2];
  if (::socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0) {
    return cannot_start(errno);
  }
  FileDescriptor own_end(ends[0]), its_end(ends[1]);
  guard_ = ::fork();
  if (guard_ == 0) become_guard(word_pointers.data(), variable_pointers.data(), its_end.get());
  if (guard_ < 0) return cannot_start(errno);
  its_end.reset();
  to_guard_ = std::move(own_end);
  // Until the command exists, a signal to this process's descendants would miss it.
  const int error = receive_number(to_guard_.get()).value_or(0);
  const Status started =
      error != 0 ? Status(cannot_start(error))
                 : executor_.watch(to_guard_.get(), EPOLLIN, [this] { read_exit_code(); });
  if (!started) release();
  return started;
}

void ChildCommand::read_exit_code() {
  executor_.unwatch(to_guard_.get());
  const std::optional<int> code = receive_number(to_guard_.get());
  has_lost_guard_ = !code;
  exit_code_ = code.value_or(128 + SIGKILL);
  ended_();
}

void ChildCommand::release() {
  if (!to_guard_) return;
  if (runs()) executor_.unwatch(to_guard_.get());
  send_number(to_guard_.get(), 0);
  ::waitpid(guard_, nullptr, 0);
  to_guard_.reset();
}

}  // namespace plumeria::os
