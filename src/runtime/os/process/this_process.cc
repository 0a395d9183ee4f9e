#include "runtime/os/process/this_process.h"

#include <absl/strings/str_cat.h>
#include <fcntl.h>
#include <pthread.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <cstdlib>
#include <fstream>

#include "runtime/base/check.h"
#include "runtime/base/checksum.h"

namespace plumeria::os {

int process_id() { return ::getpid(); }
std::uint32_t user_id() { return ::geteuid(); }
std::uint32_t group_id() { return ::getegid(); }

std::string host_name() {
  char name[256] = {};
  if (::gethostname(name, sizeof name - 1) != 0) return "localhost";
  return name;
}

std::string boot_id() {
  std::string id;
  std::ifstream("/proc/sys/kernel/random/boot_id") >> id;
  return id;
}

std::uint64_t network_stack_id() {
  std::string boot = boot_id();
  if (boot.empty()) boot = host_name();
  struct stat space{};
  (void)::stat("/proc/self/ns/net", &space);
  return checksum(as_bytes(boot), space.st_ino);
}

std::string process_label(const std::string& what) {
  return absl::StrCat(host_name(), ":", process_id(), " ",
                      what.empty() ? program_invocation_short_name : what.c_str());
}

int fork_depth() {
  static std::atomic<int> depth = 0;
  static const bool is_counted = ::pthread_atfork(nullptr, nullptr, [] { ++depth; }) == 0;
  CHECK(is_counted);
  return depth;
}

void fill_standard_descriptors() {
  for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; ++fd) {
    if (::fcntl(fd, F_GETFD) < 0) CHECK(::open("/dev/null", O_RDWR) == fd);
  }
}

bool is_terminal(std::FILE* stream) { return ::isatty(::fileno(stream)) == 1; }

std::string read_line() {
  // Without a buffer, so that what follows the line is left for the next reader.
  std::string line;
  for (char next = 0; ::read(STDIN_FILENO, &next, 1) == 1 && next != '\n';) line += next;
  return line;
}

void drop_oom_protection(int child) {
  const std::string path = absl::StrCat("/proc/", child, "/oom_score_adj");
  int present = 0;
  if (std::ifstream(path) >> present && present == daemon_oom_score_adj) std::ofstream(path) << 0;
}

void raise_open_files_max() {
  rlimit limit{};
  if (::getrlimit(RLIMIT_NOFILE, &limit) != 0 || limit.rlim_cur == limit.rlim_max) return;
  limit.rlim_cur = limit.rlim_max;
  (void)::setrlimit(RLIMIT_NOFILE, &limit);
}

std::size_t open_files_max() {
  constexpr std::size_t modest = 512;
  rlimit limit{};
  return ::getrlimit(RLIMIT_NOFILE, &limit) == 0 ? limit.rlim_cur : modest;
}

void pass_on_variable(const char* name, const std::string& value) {
  ::setenv(name, value.c_str(), 1);
}

void withhold_variable(const char* name) { ::unsetenv(name); }

}  // namespace plumeria::os
