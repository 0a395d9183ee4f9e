#include "runtime/os/process/child_call.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <csignal>

#include "runtime/os/file/host_file.h"
#include "runtime/os/process/this_process.h"

namespace plumeria::os {
namespace {

// The answer ends with this mark, so that one that was cut off is not taken for a whole one.
constexpr char end_of_answer = '\n';

[[noreturn]] void answer_and_exit(const std::function<std::string()>& call, int to_parent) {
  ::prctl(PR_SET_PDEATHSIG, SIGKILL);
  ::close_range(0, to_parent - 1, 0);
  ::close_range(to_parent + 1, ~0u, 0);
  const std::string answer = call() + end_of_answer;
  ::_exit(::write(to_parent, answer.data(), answer.size()) < 0 ? 1 : 0);
}

// Returns nothing if the writer is silent for `timeout`.
std::optional<std::string> read_until_closed(int from, Duration timeout) {
  std::string all;
  std::array<char, 4096> buffer;
  pollfd readable{from, POLLIN, 0};
  while (::poll(&readable, 1, static_cast<int>(whole_milliseconds(timeout))) == 1) {
    const ssize_t got = ::read(from, buffer.data(), buffer.size());
    if (got <= 0) return all;
    all.append(buffer.data(), static_cast<std::size_t>(got));
  }
  return std::nullopt;
}

}  // namespace

std::optional<std::string> call_in_child(const std::function<std::string()>& call,
                                         Duration timeout) {
  int ends[2];
  if (::pipe2(ends, O_CLOEXEC) != 0) return std::nullopt;
  const FileDescriptor from_child(ends[0]);
  const pid_t child = ::fork();
  if (child == 0) answer_and_exit(call, ends[1]);
  ::close(ends[1]);
  if (child < 0) return std::nullopt;
  drop_oom_protection(child);
  std::optional<std::string> answer = read_until_closed(from_child.get(), timeout);
  if (!answer) ::kill(child, SIGKILL);
  // Even a killed child stays for as long as a FUSE daemon keeps its request.
  ::waitpid(child, nullptr, answer ? 0 : WNOHANG);
  if (!answer || !answer->ends_with(end_of_answer)) return std::nullopt;
  answer->pop_back();
  return answer;
}

}  // namespace plumeria::os
