#include "node/fuse/connection/thread_state.h"

#include <absl/strings/match.h>
#include <absl/strings/str_cat.h>
#include <dirent.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <signal.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <fstream>
#include <iterator>
#include <map>
#include <sstream>
#include <string>
#include <string_view>

#include "node/fuse/protocol/wire.h"
#include "runtime/os/file/host_file.h"

namespace plumeria::fuse {

// /proc/THREAD/stat is avoided, because reading it waits while the thread is in execve(2), which
// may wait for a reply of the daemon.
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

namespace {

// `certain` reads the entry even of a hidden user.
enum class Need : std::uint8_t { rationed, certain };

// Rations the long texts of /proc/THREAD/status. With 65,536 supplementary groups one has 722 kB,
// and takes the kernel 15 ms. Each byte is a debt of time, so that one user's texts take about a
// twentieth of the reading thread, and all users' a fifth.
class LongTexts {
  using Time = std::chrono::steady_clock::time_point;

 public:
  bool may_read(std::uint32_t thread) {
    if (users_.empty()) return true;
    const Time now = Time::clock::now();
    std::erase_if(users_, [now](const auto& user) { return user.second <= now; });
    const auto user = users_.find(user_of(thread));
    return std::max(all_, user != users_.end() ? user->second : now) < now + credit;
  }
  bool is_overdrawn_by(std::uint32_t thread) {
    return !may_read(thread) && users_.contains(user_of(thread));
  }
  void charge(std::uint32_t thread, std::size_t bytes) {
    if (bytes < long_from) return;
    const Time now = Time::clock::now();
    Time& user = users_[user_of(thread)];
    user = std::max(user, now) + static_cast<int>(bytes) * 400ns;
    all_ = std::max(all_, now) + static_cast<int>(bytes) * 100ns;
  }

 private:
  static constexpr std::size_t long_from = 8192;
  static constexpr Duration credit = 1s;
  static uid_t user_of(std::uint32_t thread) {
    struct stat entry{};
    return ::stat(absl::StrCat("/proc/", thread).c_str(), &entry) == 0 ? entry.st_uid : unknown_id;
  }

  std::map<uid_t, Time> users_;  // when each has paid its debt
  Time all_{};
};

thread_local LongTexts ration;

// One reading of /proc/THREAD/status. All fields are empty if the thread is hidden or has ended.
class StatusText {
 public:
  explicit StatusText(std::uint32_t thread, Need need = Need::rationed) {
    is_refused_ = need == Need::rationed && !ration.may_read(thread) &&
                  ::syscall(SYS_tgkill, ::getpid(), thread, 0) != 0;
    if (is_refused_) return;
    text_ += read_proc(thread, "status");
    ration.charge(thread, text_.size());
  }

  bool is_refused() const { return is_refused_; }
  std::string field(const char* name) const {
    const std::string head = absl::StrCat("\n", name, ":\t");
    const std::size_t at = text_.find(head);
    if (at == std::string::npos) return {};
    const std::size_t begin = at + head.size();
    return text_.substr(begin, text_.find('\n', begin) - begin);
  }
  std::uint64_t mask(const char* name) const {
    return std::strtoull(field(name).c_str(), nullptr, 16);
  }
  bool has_signal(const char* name, int signal) const {
    return (mask(name) >> (signal - 1) & 1) != 0;
  }
  std::vector<std::uint32_t> ids(const char* name) const {
    std::istringstream all(field(name));
    return {std::istream_iterator<std::uint32_t>(all), std::istream_iterator<std::uint32_t>()};
  }

 private:
  std::string text_ = "\n";
  bool is_refused_ = false;
};

bool has_ended(std::uint32_t thread) {
  return ::kill(static_cast<pid_t>(thread), 0) != 0 && errno == ESRCH;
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

bool is_over_ration(std::uint32_t thread) { return ration.is_overdrawn_by(thread); }

// The wait channel is short for every thread. It is "0" for one that can run.
std::optional<ThreadState> state_of(std::uint32_t thread) {
  const StatusText status(thread);
  std::string letter = status.field("State");
  const std::string channel = status.is_refused() ? read_proc(thread, "wchan") : "";
  if (!channel.empty()) letter = channel == "0" ? "R" : "D";
  ThreadState state;
  if (letter.empty()) return has_ended(thread) ? std::optional(state) : std::nullopt;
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
  return StatusText(thread).has_signal("SigPnd", SIGKILL);
}

// do_exit() in Linux's kernel/exit.c drops the memory before it closes the files.
bool is_exiting(std::uint32_t thread) {
  const StatusText status(thread);
  return status.has_signal("SigPnd", SIGKILL) ||
         (!status.field("SigPnd").empty() && status.field("VmSize").empty());
}

bool may_be_killed(std::uint32_t thread) {
  const StatusText status(thread);
  return status.field("SigPnd").empty() ? !has_ended(thread) : status.has_signal("SigPnd", SIGKILL);
}

bool force_sigbus(std::uint32_t thread) {
  const std::uint32_t process = process_id_of(thread);
  if (process == 0 || ::syscall(SYS_tgkill, process, thread, SIGBUS) != 0) return false;
  const StatusText status(thread, Need::certain);
  if (status.has_signal("SigPnd", SIGBUS) && !status.has_signal("SigBlk", SIGBUS)) return true;
  ::syscall(SYS_tgkill, process, thread, SIGKILL);
  return true;
}

std::uint64_t capabilities_of(std::uint32_t thread) { return StatusText(thread).mask("CapEff"); }

// The directory `task` of any thread lists its process's first thread first.
std::uint32_t process_id_of(std::uint32_t thread) {
  if (thread == 0 || ::syscall(SYS_tgkill, thread, thread, 0) == 0) return thread;
  const std::string path = absl::StrCat("/proc/", thread, "/task");
  const os::FileDescriptor tasks(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  std::array<dirent64, 1> buffer;  // It has room for about ten entries with short names.
  const auto* const bytes = reinterpret_cast<const char*>(buffer.data());
  const ssize_t length = ::getdents64(tasks.get(), buffer.data(), sizeof buffer);
  for (ssize_t at = 0; at < length;) {
    const auto* const entry = reinterpret_cast<const dirent64*>(bytes + at);
    if (const int id = std::atoi(entry->d_name); id > 0) return id;
    at += entry->d_reclen;
  }
  return 0;
}

// A thread may have a name of its own, so that of the process's first thread is read.
std::optional<ProcessState> process_of(std::uint32_t thread) {
  const std::uint32_t pid = process_id_of(thread);
  const StatusText status(pid);
  const std::vector<std::uint32_t> parent = status.ids("PPid"), users = status.ids("Uid");
  if (parent.empty() || users.empty()) return std::nullopt;
  return ProcessState{pid, parent.front(), users.front(), status.field("Name")};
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
  const std::vector<std::uint32_t> numbers = StatusText(process).ids("NSpid");
  if (process == 0 || numbers.size() != StatusText(self).ids("NSpid").size()) {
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
  const StatusText status(caller.thread, Need::certain);
  const std::vector<std::uint32_t> users = status.ids("Uid"), groups = status.ids("Gid");
  if (users.empty() || groups.empty() || status.field("Kthread") == "1") return;
  caller.uid = users.back();
  caller.gid = groups.back();
}

std::vector<std::uint32_t> groups_of(std::uint32_t thread) {
  return StatusText(thread, Need::certain).ids("Groups");
}

fs::Credentials credentials_of(const fs::Caller& caller, const fs::Permissions& file) {
  const std::uint32_t thread = caller.thread;
  const StatusText status(thread, Need::certain);
  const std::vector<std::uint32_t> users = status.ids("Uid");
  fs::Credentials found{.is_complete = !users.empty() && users.back() == caller.uid};
  if (!found.is_complete && caller.uid == 0) return fs::Credentials::of_root();
  if (found.is_complete) found.groups = status.ids("Groups");

  // A thread of the kernel, such as nfsd, has all capabilities while it acts for any user.
  const bool lacks_ids = caller.uid == unknown_id;
  const bool are_its_own = found.is_complete || (lacks_ids && status.field("Kthread") == "0");
  const std::uint64_t capabilities = are_its_own ? status.mask("CapEff") : 0;
  if (capabilities != 0 && maps_id(thread, "uid_map", file.uid, lacks_ids)) {
    const auto has = [capabilities](int one) { return (capabilities >> one & 1) != 0; };
    const bool maps_group = maps_id(thread, "gid_map", file.gid, lacks_ids);
    found.acts_as_owner = has(CAP_FOWNER);
    found.changes_owners = maps_group && has(CAP_CHOWN);
    found.keeps_set_id = maps_group && has(CAP_FSETID);
    found.overrides_mode = maps_group && has(CAP_DAC_OVERRIDE);
    found.reads_any_file = found.overrides_mode || (maps_group && has(CAP_DAC_READ_SEARCH));
  }
  found.links_any_file =
      found.acts_as_owner || std::ifstream("/proc/sys/fs/protected_hardlinks").get() == '0';
  return found;
}

}  // namespace plumeria::fuse
