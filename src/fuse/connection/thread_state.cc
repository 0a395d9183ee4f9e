#include "fuse/connection/thread_state.h"

#include <absl/strings/str_cat.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <signal.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <cstdlib>
#include <iterator>
#include <sstream>
#include <string>
#include <string_view>

#include "os/file/host_file.h"

namespace plumeria::fuse {
namespace {

// Empty if it cannot be read. /proc/THREAD/stat is avoided, because reading it waits while the
// thread is in execve(2), which may wait for a reply of the daemon.
std::string read_proc(std::uint32_t thread, const char* name) {
  const std::string path = absl::StrCat("/proc/", thread, "/", name);
  const os::FileDescriptor file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  std::string text;
  std::array<char, 4096> buffer;
  for (ssize_t length = buffer.size(); file && length == std::ssize(buffer);) {
    length = ::read(file.get(), buffer.data(), buffer.size());
    if (length > 0) text.append(buffer.data(), length);
  }
  return text;
}

// The value of one line of /proc/THREAD/status.
std::string status_field(std::uint32_t thread, const char* name) {
  const std::string text = read_proc(thread, "status"), head = absl::StrCat("\n", name, ":\t");
  const std::size_t at = text.find(head);
  if (at == std::string::npos) return {};
  const std::size_t begin = at + head.size();
  return text.substr(begin, text.find('\n', begin) - begin);
}

// Whether one of these capabilities, which are among the first 32, is in effect for the id. The
// map of the daemon's own namespace has its ids inside, that of any other outside.
bool is_capable(std::uint32_t thread, std::uint32_t any_of, const char* map_name,
                std::uint32_t id) {
  __user_cap_header_struct header{_LINUX_CAPABILITY_VERSION_3, static_cast<int>(thread)};
  std::array<__user_cap_data_struct, _LINUX_CAPABILITY_U32S_3> sets{};
  if (::syscall(SYS_capget, &header, sets.data()) != 0) return false;
  if ((sets[0].effective & any_of) == 0) return false;
  const std::string text = read_proc(thread, map_name);
  if (text == read_proc(::getpid(), map_name)) return true;
  std::istringstream map(text);
  for (std::uint64_t inside = 0, outside = 0, count = 0; map >> inside >> outside >> count;) {
    if (outside <= id && id < outside + count) return true;
  }
  return false;
}

}  // namespace

std::optional<ThreadState> state_of(std::uint32_t thread) {
  const std::string letter = status_field(thread, "State");
  ThreadState state;
  if (letter.empty()) {
    const bool has_ended = ::kill(static_cast<pid_t>(thread), 0) != 0 && errno == ESRCH;
    return has_ended ? std::optional(state) : std::nullopt;
  }
  if (letter[0] == 'R') state.activity = ThreadState::Activity::runnable;
  if (letter[0] == 'D') state.activity = ThreadState::Activity::blocked;
  // Documentation/scheduler/sched-stats.rst of Linux.
  const long long used = std::atoll(read_proc(thread, "schedstat").c_str());
  if (used > 0) state.cpu_time = std::chrono::nanoseconds(used);
  return state;
}

Status check_proc() {
  std::array<char, 32> self{};
  if (::readlink("/proc/self", self.data(), self.size() - 1) > 0 &&
      std::atoi(self.data()) == ::getpid()) {
    return {};
  }
  return fail(Errc::not_supported, "mounting without the /proc of this PID namespace");
}

std::vector<std::uint32_t> groups_of(std::uint32_t thread) {
  std::istringstream groups(status_field(thread, "Groups"));
  return {std::istream_iterator<std::uint32_t>(groups), std::istream_iterator<std::uint32_t>()};
}

bool overrides_owner(std::uint32_t thread, std::uint32_t uid) {
  return is_capable(thread, 1u << CAP_FOWNER | 1u << CAP_CHOWN, "uid_map", uid);
}

bool overrides_group(std::uint32_t thread, std::uint32_t gid) {
  return is_capable(thread, 1u << CAP_FSETID | 1u << CAP_CHOWN, "gid_map", gid);
}

}  // namespace plumeria::fuse
