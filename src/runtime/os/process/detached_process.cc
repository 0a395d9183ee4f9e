#include "runtime/os/process/detached_process.h"

#include <absl/strings/str_cat.h>
#include <fcntl.h>
#include <spawn.h>
#include <sys/epoll.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <cstring>
#include <utility>

#include "runtime/os/process/pidfd.h"

namespace plumeria::os {
namespace {

// Unlike fork(2), posix_spawn(3) does not copy the page tables of a process with a large cache.
// Returns 0 or an error number.
int spawn_this_program(std::vector<std::string> words, int input, pid_t& pid) {
  std::vector<char*> word_pointers = {program_invocation_name};
  for (std::string& word : words) word_pointers.push_back(word.data());
  word_pointers.push_back(nullptr);

  posix_spawn_file_actions_t actions;
  ::posix_spawn_file_actions_init(&actions);
  if (input >= 0) ::posix_spawn_file_actions_adddup2(&actions, input, STDIN_FILENO);
  const int first_closed = input >= 0 ? STDOUT_FILENO : STDIN_FILENO;
  ::posix_spawn_file_actions_addclosefrom_np(&actions, first_closed);
  for (int fd = first_closed; fd <= STDERR_FILENO; ++fd) {
    ::posix_spawn_file_actions_addopen(&actions, fd, "/dev/null", O_RDWR, 0);
  }
  ::posix_spawn_file_actions_addchdir_np(&actions, "/");

  posix_spawnattr_t attributes;
  ::posix_spawnattr_init(&attributes);
  sigset_t none;
  ::sigemptyset(&none);
  ::posix_spawnattr_setsigmask(&attributes, &none);
  ::posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSID | POSIX_SPAWN_SETSIGMASK);

  const int error =
      ::posix_spawn(&pid, "/proc/self/exe", &actions, &attributes, word_pointers.data(), environ);
  ::posix_spawnattr_destroy(&attributes);
  ::posix_spawn_file_actions_destroy(&actions);
  return error;
}

}  // namespace

Result<std::unique_ptr<DetachedProcess>> DetachedProcess::start(RealExecutor& executor,
                                                                std::vector<std::string> arguments,
                                                                FileDescriptor input, Ended ended) {
  const auto cannot_start = [](int error) {
    return fail_because(Errc::io,
                        absl::StrCat("cannot start a process (", std::strerror(error), ")"));
  };
  pid_t pid = 0;
  const int error = spawn_this_program(std::move(arguments), input.get(), pid);
  if (error != 0) return cannot_start(error);
  const int handle = ::pidfd_open(pid, 0);
  if (handle < 0) {
    const int why = errno;
    ::kill(pid, SIGKILL);
    ::waitpid(pid, nullptr, 0);
    return cannot_start(why);
  }
  std::unique_ptr<DetachedProcess> process(
      new DetachedProcess(executor, pid, FileDescriptor(handle), std::move(ended)));
  TRY_STATUS(executor.watch(handle, EPOLLIN, [watched = process.get()] { watched->reap(); }));
  return process;
}

DetachedProcess::DetachedProcess(RealExecutor& executor, pid_t pid, FileDescriptor handle,
                                 Ended ended)
    : executor_(executor), pid_(pid), handle_(std::move(handle)), ended_(std::move(ended)) {}

DetachedProcess::~DetachedProcess() {
  if (handle_) executor_.unwatch(handle_.get());
}

// The process id cannot be reused before reap(), so the signal cannot hit another process.
void DetachedProcess::kill(int signal) const {
  if (!has_ended()) ::kill(pid_, signal);
}

bool DetachedProcess::is_stopped() const {
  siginfo_t stop{};
  return handle_ &&
         ::waitid(P_PID, static_cast<id_t>(pid_), &stop, WSTOPPED | WNOHANG | WNOWAIT) == 0 &&
         stop.si_pid == pid_;
}

void DetachedProcess::reap() {
  int status = 0;
  // This fails if SIGCHLD is ignored, and the kernel has dropped the status.
  if (::waitpid(pid_, &status, WNOHANG) == 0) return;
  executor_.unwatch(handle_.get());
  handle_ = FileDescriptor();
  ended_(WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status));
}

}  // namespace plumeria::os
