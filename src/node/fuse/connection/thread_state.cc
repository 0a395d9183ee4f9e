#include "node/fuse/connection/thread_state.h"

#include <absl/strings/match.h>
#include <absl/strings/str_cat.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <signal.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <fstream>
#include <iterator>
#include <sstream>
#include <string>
#include <string_view>

#include "node/fuse/protocol/wire.h"
#include "runtime/os/file/host_file.h"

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

// The value of one line, other than the first, in the text of /proc/THREAD/status.
std::string field_of_status(const std::string& text, const char* name) {
  const std::string head = absl::StrCat("\n", name, ":\t");
  const std::size_t at = text.find(head);
  if (at == std::string::npos) return {};
  const std::size_t begin = at + head.size();
  return text.substr(begin, text.find('\n', begin) - begin);
}

std::string status_field(std::uint32_t thread, const char* name) {
  return field_of_status(read_proc(thread, "status"), name);
}

std::uint64_t status_mask(std::uint32_t thread, const char* name) {
  return std::strtoull(status_field(thread, name).c_str(), nullptr, 16);
}

std::vector<std::uint32_t> status_ids(std::uint32_t thread, const char* name) {
  std::istringstream ids(status_field(thread, name));
  return {std::istream_iterator<std::uint32_t>(ids), std::istream_iterator<std::uint32_t>()};
}

// Whether the thread's user namespace maps the id. A thread in the daemon's own namespace has all
// ids that the daemon sees. For any other, /proc shows the daemon's ids in the second column of the
// map. `may_be_shifted`: an idmapped mount may have changed the id in an unknown way.
bool maps_id(std::uint32_t thread, const char* map_name, std::uint32_t id, bool may_be_shifted) {
  const std::string text = read_proc(thread, map_name);
  if (text == read_proc(::getpid(), map_name)) return true;
  if (may_be_shifted) return false;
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

bool waits_in_lookup(std::uint32_t thread) {
  const std::string function = read_proc(thread, "wchan");
  for (const char* known : {"lookup_slow", "walk_component", "d_alloc_parallel"}) {
    if (absl::StartsWith(function, known)) return true;
  }
  return false;
}

// The text has the number of the call, and then its arguments in hexadecimal.
bool waits_in_call_without_path(std::uint32_t thread) {
  constexpr long calls[] = {SYS_fchmod, SYS_fchown,     SYS_fremovexattr, SYS_fsetxattr,
                            SYS_fstat,  SYS_getdents64, SYS_ioctl};
  long number = -1;
  unsigned long path = 0;
  if (std::sscanf(read_proc(thread, "syscall").c_str(), "%ld %*x %lx", &number, &path) != 2) {
    return false;
  }
  return number == SYS_utimensat ? path == 0 : std::ranges::count(calls, number) > 0;
}

bool is_being_killed(std::uint32_t thread) {
  return (status_mask(thread, "SigPnd") & (std::uint64_t{1} << (SIGKILL - 1))) != 0;
}

bool may_be_killed(std::uint32_t thread) {
  const std::string pending = status_field(thread, "SigPnd");
  if (pending.empty()) return ::kill(static_cast<pid_t>(thread), 0) == 0 || errno != ESRCH;
  return (std::strtoull(pending.c_str(), nullptr, 16) >> (SIGKILL - 1) & 1) != 0;
}

void force_sigbus(std::uint32_t thread) {
  const std::optional<ProcessState> process = thread != 0 ? process_of(thread) : std::nullopt;
  if (!process || ::syscall(SYS_tgkill, process->pid, thread, SIGBUS) != 0) return;
  const std::uint64_t due = status_mask(thread, "SigPnd") & ~status_mask(thread, "SigBlk");
  if ((due >> (SIGBUS - 1) & 1) == 0) ::syscall(SYS_tgkill, process->pid, thread, SIGKILL);
}

std::uint64_t capabilities_of(std::uint32_t thread) { return status_mask(thread, "CapEff"); }

std::optional<ProcessState> process_of(std::uint32_t thread) {
  const std::string text = "\n" + read_proc(thread, "status");
  const auto number = [&text](const char* name) {
    return static_cast<std::uint32_t>(
        std::strtoul(field_of_status(text, name).c_str(), nullptr, 10));
  };
  const std::uint32_t pid = number("Tgid");
  if (pid == 0) return std::nullopt;
  // A thread may have a name of its own.
  if (pid != thread) return process_of(pid);
  return ProcessState{pid, number("PPid"), number("Uid"), field_of_status(text, "Name")};
}

Status check_proc() {
  std::array<char, 32> self{};
  if (::readlink("/proc/self", self.data(), self.size() - 1) > 0 &&
      std::atoi(self.data()) == ::getpid()) {
    return {};
  }
  return fail(Errc::not_supported, "mounting without the /proc of this PID namespace");
}

// Requests name their callers by the numbers of the namespaces that have mounted.
Status check_successor(std::uint32_t process, std::uint32_t uid) {
  const auto refuse = [](const std::string& why) { return fail_because(Errc::not_permitted, why); };
  const auto self = static_cast<std::uint32_t>(::getpid());
  if (uid != ::geteuid()) {
    return refuse(
        absl::StrCat("user ", ::geteuid(), " has mounted it; run the command as that user"));
  }
  const std::vector<std::uint32_t> numbers = status_ids(process, "NSpid");
  if (process == 0 || numbers.size() != status_ids(self, "NSpid").size()) {
    return refuse("the new daemon must run in the PID namespace of the old one");
  }
  if (read_proc(process, "uid_map") != read_proc(self, "uid_map")) {
    return refuse("the new daemon must run in the user namespace of the old one");
  }
  constexpr std::uint64_t needed = 1u << CAP_SYS_ADMIN | 1u << CAP_DAC_READ_SEARCH;
  if ((capabilities_of(self) & ~capabilities_of(process) & needed) != 0) {
    return refuse("the old daemon has CAP_SYS_ADMIN or CAP_DAC_READ_SEARCH, and the new one not");
  }
  return {};
}

// Each line has four ids, of which the last counts for files.
void identify(fs::Caller& caller) {
  if (caller.uid != unknown_id) return;
  const std::vector<std::uint32_t> users = status_ids(caller.thread, "Uid");
  const std::vector<std::uint32_t> groups = status_ids(caller.thread, "Gid");
  if (users.empty() || groups.empty()) return;
  caller.uid = users.back();
  caller.gid = groups.back();
}

std::vector<std::uint32_t> groups_of(std::uint32_t thread) { return status_ids(thread, "Groups"); }

fs::Credentials credentials_of(const fs::Caller& caller, const fs::Permissions& file) {
  const std::uint32_t thread = caller.thread;
  const std::vector<std::uint32_t> users = status_ids(thread, "Uid");
  fs::Credentials found{.is_complete = !users.empty() && users.back() == caller.uid};
  if (!found.is_complete && caller.uid == 0) return fs::Credentials::of_root();
  if (found.is_complete) found.groups = groups_of(thread);

  // A thread of the kernel, such as nfsd, has all capabilities while it acts for any user.
  const bool lacks_ids = caller.uid == unknown_id;
  const bool are_its_own =
      found.is_complete || (lacks_ids && status_field(thread, "Kthread") == "0");
  const std::uint64_t capabilities = are_its_own ? capabilities_of(thread) : 0;
  if (capabilities != 0 && maps_id(thread, "uid_map", file.uid, lacks_ids)) {
    const auto has = [capabilities](int one) { return (capabilities >> one & 1) != 0; };
    const bool maps_group = maps_id(thread, "gid_map", file.gid, lacks_ids);
    found.acts_as_owner = has(CAP_FOWNER);
    found.changes_owners = maps_group && has(CAP_CHOWN);
    found.keeps_set_id = maps_group && has(CAP_FSETID);
    found.overrides_mode = maps_group && has(CAP_DAC_OVERRIDE);
  }
  found.links_any_file =
      found.acts_as_owner || std::ifstream("/proc/sys/fs/protected_hardlinks").get() == '0';
  return found;
}

}  // namespace plumeria::fuse
