#include "runtime/os/process/daemon.h"

#include <absl/strings/escaping.h>
#include <absl/strings/str_cat.h>
#include <absl/strings/str_replace.h>
#include <fcntl.h>
#include <linux/close_range.h>
#include <malloc.h>
#include <sched.h>
#include <spdlog/sinks/stdout_color_sinks.h>
#include <spdlog/sinks/syslog_sink.h>
#include <spdlog/spdlog.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <syslog.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cerrno>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <memory>
#include <vector>

#include "runtime/base/log/log.h"
#include "runtime/base/visible.h"
#include "runtime/os/file/host_file.h"
#include "runtime/os/file/host_path.h"
#include "runtime/os/process/log_writer.h"
#include "runtime/os/process/this_process.h"

namespace plumeria::os {
namespace {

spdlog::level::level_enum level_of(Severity severity) {
  switch (severity) {
    case Severity::debug:
      return spdlog::level::debug;
    case Severity::info:
      return spdlog::level::info;
    case Severity::warning:
      return spdlog::level::warn;
    case Severity::error:
      break;
  }
  return spdlog::level::err;
}

void write_line(spdlog::logger& logger, const LogWriter::Line& line) {
  logger.log(line.time, {}, level_of(line.severity), line.text);
}

// Null until the daemon is ready, because the daemon forks until then, and a thread does not
// survive a fork. The writer is never freed, because other threads may log until the process ends.
std::atomic<LogWriter*> log_writer = nullptr;
int log_writer_depth = 0;  // fork_depth() of the process that has the writer's thread

void to_spdlog(Severity severity, std::string_view message) {
  if (!spdlog::should_log(level_of(severity))) return;
  LogWriter::Line line{std::chrono::system_clock::now(), severity, std::string(message)};
  LogWriter* const writer = log_writer;
  if (writer == nullptr) return write_line(*spdlog::default_logger_raw(), line);
  if (fork_depth() == log_writer_depth) writer->add(std::move(line));
}

// If the thread cannot be started, callers go on writing their lines themselves.
void start_log_writer() {
  if (log_writer != nullptr) return;
  auto writer = LogWriter::start([logger = spdlog::default_logger()](const LogWriter::Line& line) {
    write_line(*logger, line);
  });
  log_writer_depth = fork_depth();
  if (writer) log_writer = writer->release();
}

// Standard error is the log, so that lines of libraries and a failed CHECK are in it as well.
void log_to_stderr(const std::string& name) {
  spdlog::set_default_logger(spdlog::stderr_color_mt("stderr"));
  spdlog::set_pattern(absl::StrCat("%Y-%m-%d %H:%M:%S.%e %P ", name, " %^%l%$ %v"));
}

// Sends standard error to syslog. A pipe would not do: nothing reads it once the process aborts.
void send_stderr_to_syslog() {
  cookie_io_functions_t functions{};
  functions.write = [](void*, const char* text, std::size_t size) {
    ::syslog(LOG_ERR, "%.*s", static_cast<int>(size), text);
    return static_cast<ssize_t>(size);
  };
  std::FILE* const stream = ::fopencookie(nullptr, "w", functions);
  if (stream == nullptr) return;
  ::setlinebuf(stream);
  stderr = stream;
}

void open_log(const DaemonOptions& options) {
  const std::string name = absl::StrReplaceAll(visible(options.name), {{"%", "%%"}});
  if (!options.foreground && options.log == "syslog") {
    spdlog::set_default_logger(spdlog::syslog_logger_mt("syslog", "plumeria", LOG_PID, LOG_DAEMON));
    spdlog::set_pattern(absl::StrCat(name, " %v"));
    send_stderr_to_syslog();
  } else {
    log_to_stderr(name);
  }
  spdlog::set_level(std::getenv("PLUMERIA_DEBUG") != nullptr ? spdlog::level::debug
                                                             : spdlog::level::info);
  spdlog::flush_on(spdlog::level::info);
  set_log_sink(to_spdlog);
}

// The log names private files. Of the groups only root's is trusted with it, because any other may
// have all users as members. The operator can admit one, in a log that is closed to others.
constexpr mode_t log_mode_for(gid_t group) { return group == 0 ? 0640 : 0600; }

// Returns false if others can still read the file.
bool close_log_to_others(int file) {
  struct stat found{};
  if (::fstat(file, &found) != 0) return false;
  if (!S_ISREG(found.st_mode) || (found.st_mode & S_IROTH) == 0) return true;
  return ::fchmod(file, found.st_mode & log_mode_for(found.st_gid)) == 0;
}

Result<FileDescriptor> open_log_file(const std::string& path) {
  FileDescriptor file(::open(path.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC | O_NOCTTY,
                             log_mode_for(::getegid())));
  if (file && close_log_to_others(file.get())) return file;
  const char* const why =
      file ? "all users can read it; have its owner run chmod o= on it" : std::strerror(errno);
  return fail_because(Errc::access, absl::StrCat("log file ", path, ": ", why));
}

// As the XDG Base Directory Specification has it. Empty if the user has no such place.
std::string state_directory() {
  const char* const chosen = std::getenv("XDG_STATE_HOME");
  if (chosen != nullptr && *chosen == '/') return chosen;
  const char* const home = std::getenv("HOME");
  if (home == nullptr || *home != '/') return {};
  ::mkdir(absl::StrCat(home, "/.local").c_str(), 0700);
  return absl::StrCat(home, "/.local/state");
}

std::string default_log() {
  std::string directory = "/var/log";
  if (::geteuid() != 0 || ::access(directory.c_str(), W_OK) != 0) directory = state_directory();
  if (directory.empty()) return "syslog";
  ::mkdir(directory.c_str(), 0700);
  const std::string path = directory + "/plumeria.log";
  return open_log_file(path) ? path : "syslog";
}

// If the file cannot be opened, the old one stays in use.
void reopen_log_file(const PathToReopen& path) {
  if (const Status safe = path.check(); !safe) {
    return log_warning("the log file is not opened again: " + safe.error().what);
  }
  const Result<FileDescriptor> file = open_log_file(path.name());
  if (!file) return log_warning(file.error().message());
  ::dup2(file->get(), STDERR_FILENO);
}

// Replaces the three standard descriptors. Returns an empty text or what went wrong.
std::string redirect(const std::string& log) {
  const int null = ::open("/dev/null", O_RDWR | O_CLOEXEC);
  if (null < 0) return absl::StrCat("/dev/null: ", std::strerror(errno));
  Result<FileDescriptor> file;
  if (log != "syslog") file = open_log_file(log);
  if (!file) return file.error().message();
  ::dup2(null, STDIN_FILENO);
  ::dup2(null, STDOUT_FILENO);
  ::dup2(*file ? file->get() : null, STDERR_FILENO);
  ::close(null);
  return {};
}

// It kills a successor until that ignores it. A late SIGTERM would unmount what it has taken over.
constexpr int signal_for_successor = SIGUSR1;

pid_t daemon_that_starts = 0;
int signal_for_daemon = SIGTERM;

// Interrupting the command also stops the daemon, which may already have called setsid(2).
void pass_on(int /*signal*/) { ::kill(daemon_that_starts, signal_for_daemon); }

// While it starts, the daemon writes notes to the pipe, each preceded by this mark and ended by a
// zero byte. Last come its exit code and a message.
constexpr char note_mark = '\x7f';

// Prints the complete notes in `told` and removes them. An empty one is from Daemon::detach().
void pass_on_notes(std::string& told, Daemon::Complain complain) {
  while (!told.empty() && told[0] == note_mark) {
    const std::size_t end = told.find('\0');
    if (end == std::string::npos) return;
    if (end > 1) {
      complain(std::string_view(told).substr(1, end - 1));
    } else {
      for (const int signal : {SIGINT, SIGTERM, SIGHUP}) std::signal(signal, SIG_DFL);
    }
    told.erase(0, end + 1);
  }
}

// Runs in the original process: waits for the daemon's start-up and exits with its result.
[[noreturn]] void wait_for_daemon(int from_daemon, pid_t daemon, Daemon::Complain complain) {
  daemon_that_starts = daemon;
  struct sigaction passing{};
  passing.sa_handler = pass_on;
  for (const int signal : {SIGINT, SIGTERM, SIGHUP}) ::sigaction(signal, &passing, nullptr);
  std::string told;
  char buffer[4096];
  ssize_t got = 0;
  while ((got = ::read(from_daemon, buffer, sizeof buffer)) != 0) {
    if (got > 0) told.append(buffer, static_cast<std::size_t>(got));
    pass_on_notes(told, complain);
    if (got < 0 && errno != EINTR) break;
  }
  if (told.empty()) {  // The daemon died without a result; see the log.
    int status = 0;
    ::waitpid(daemon, &status, 0);
    if (!WIFSIGNALED(status)) {
      complain("the daemon ended while it started; see its log");
    } else if (WTERMSIG(status) == signal_for_successor) {
      complain("interrupted before the daemon was ready");
    } else {
      complain(absl::StrCat("the daemon died of signal ", WTERMSIG(status),
                            " while it started; see its log"));
    }
    ::_exit(EXIT_FAILURE);
  }
  const int exit_code = static_cast<unsigned char>(told[0]);
  const std::string message = told.substr(1);
  if (exit_code != EXIT_SUCCESS) complain(message);
  if (exit_code == EXIT_SUCCESS && !message.empty()) std::printf("%s\n", visible(message).c_str());
  std::fflush(stdout);
  ::_exit(exit_code);
}

void take_priority(std::optional<int> nice) {
  constexpr int usual = 0, ours = -10;
  const int now = ::getpriority(PRIO_PROCESS, 0);
  const int wanted = nice.value_or(now == usual ? ours : now);
  if (wanted == now || ::setpriority(PRIO_PROCESS, 0, wanted) == 0 || !nice) return;
  log_info(absl::StrCat("runs at nice level ", now, ", not ", wanted, ": ", std::strerror(errno)));
}

// All users of the store depend on the daemon, so other processes are to die first when memory runs
// out. This needs CAP_SYS_RESOURCE, and a value that somebody has set stays.
void avoid_oom_killer() {
  const char* const path = "/proc/self/oom_score_adj";
  int present = 0;
  if (std::ifstream(path) >> present && present == 0) std::ofstream(path) << daemon_oom_score_adj;
}

// Otherwise the daemon would be stopped with the login session that has started it. A line is
// "ID:CONTROLLERS:PATH", and the hierarchy of cgroup v2 names no controllers (cgroups(7)).
void join_unit_of(int process) {
  std::ifstream lines(absl::StrCat("/proc/", process, "/cgroup"));
  for (std::string line; std::getline(lines, line);) {
    const std::size_t first = line.find(':'), second = line.find(':', first + 1);
    const std::string path = line.substr(second + 1);
    if (!path.ends_with(".mount") && path.find("/plumeria-mount-") == path.npos) {
      continue;
    }
    std::string hierarchy = line.substr(first + 1, second - first - 1);
    hierarchy.erase(0, hierarchy.find('=') + 1);
    if (hierarchy.empty() && ::access("/sys/fs/cgroup/unified", F_OK) == 0) hierarchy = "unified";
    std::ofstream(absl::StrCat("/sys/fs/cgroup/", hierarchy, path, "/cgroup.procs")) << ::getpid();
  }
}

// By default glibc returns the memory of a few large messages to the kernel as soon as they are
// sent, and has it cleared and mapped again for the next ones. That took more than half of a
// server's time in a sequential read.
void keep_memory_of_messages() {
  constexpr int mapped_from = 8 << 20, kept_max = 16 << 20;  // bytes
  (void)::mallopt(M_MMAP_THRESHOLD, mapped_from);
  (void)::mallopt(M_TRIM_THRESHOLD, kept_max);
}

// Returns an empty text or what went wrong.
std::string write_pid_file(const std::string& path) {
  if (path.empty()) return {};
  std::FILE* file = std::fopen(path.c_str(), "we");
  bool written = file != nullptr && std::fprintf(file, "%d\n", static_cast<int>(::getpid())) > 0;
  if (file != nullptr) written = std::fclose(file) == 0 && written;
  return written ? std::string() : absl::StrCat("pid file ", path, ": ", std::strerror(errno));
}

// Removes the file only if it has this process's id. A successor may have written its own.
void remove_pid_file(const std::string& path) {
  pid_t written = 0;
  if (std::ifstream(path) >> written && written == ::getpid()) ::unlink(path.c_str());
}

std::string absolute(const std::string& path) {
  return path.empty() || path == "syslog" ? path : absolute_path(path);
}

std::string working_directory_or_root() {
  std::error_code error;
  const std::string here = std::filesystem::current_path(error);
  return error ? "/" : here;
}

// Returns nothing unless standard error is a regular file that still has a name.
std::optional<PathToReopen> file_of_standard_error() {
  std::error_code error;
  const std::filesystem::path path = std::filesystem::read_symlink("/proc/self/fd/2", error);
  if (error || !std::filesystem::is_regular_file(path, error)) return std::nullopt;
  return PathToReopen(path);
}

constexpr const char* attempts_variable = "PLUMERIA_ATTEMPTS";
constexpr const char* secret_variable = "PLUMERIA_SECRET";
constexpr int pause_max = 30;  // seconds

int count_attempts() {
  const char* text = std::getenv(attempts_variable);
  const int attempts = text == nullptr ? 0 : std::atoi(text);
  ::unsetenv(attempts_variable);
  return attempts;
}

// Unlike the arguments of a process, its environment is closed to other users.
std::string take_secret(bool is_again) {
  const char* const kept = std::getenv(secret_variable);
  std::array<char, 16> bytes{};
  ::arc4random_buf(bytes.data(), bytes.size());
  std::string secret =
      is_again && kept != nullptr ? kept : absl::BytesToHexString({bytes.data(), bytes.size()});
  ::unsetenv(secret_variable);
  return secret;
}

// Pauses before the next attempt to start. A termination signal ends the process meanwhile.
void pause_before_retry(int attempts, bool foreground) {
  sigset_t all;
  sigfillset(&all);
  if (!foreground) sigdelset(&all, SIGHUP);
  ::pthread_sigmask(SIG_UNBLOCK, &all, nullptr);
  ::sleep(std::min(1 << std::min(attempts - 1, 10), pause_max));
}

std::vector<std::string> arguments_of_this_process() {
  std::ifstream file("/proc/self/cmdline");
  std::vector<std::string> words;
  for (std::string word; std::getline(file, word, '\0');) words.push_back(word);
  return words;
}

}  // namespace

Daemon::Daemon(DaemonOptions options, Complain complain)
    : options_(std::move(options)),
      started_in_(working_directory_or_root()),
      attempts_(count_attempts()),
      secret_(take_secret(is_again())) {
  if (options_.log.empty() && !options_.foreground) options_.log = default_log();
  options_.log = absolute(options_.log);
  options_.pid_file = absolute(options_.pid_file);
  if (!options_.foreground && options_.log != "syslog") log_file_.emplace(options_.log);
  if (options_.foreground) standard_error_file_ = file_of_standard_error();
  // That file may be another user's, who has then chosen its readers.
  if (options_.foreground) (void)close_log_to_others(STDERR_FILENO);
  // A DetachedProcess, which a successor may be too, would otherwise have the name "exe".
  if (options_.is_detached || options_.predecessor != 0) {
    ::prctl(PR_SET_NAME, program_invocation_short_name);
  }
  std::string wrong;
  if (is_again()) {
    pause_before_retry(attempts_, options_.foreground);
    if (!options_.foreground && ::chdir("/") != 0) wrong = "cannot change to /";
  } else if (options_.is_detached) {
    if (!redirect(options_.log).empty()) {
      options_.log = "syslog";
      log_file_.reset();
    }
  } else if (!options_.foreground) {
    int ends[2];
    if (::pipe2(ends, O_CLOEXEC) != 0) {
      complain(absl::StrCat("pipe: ", std::strerror(errno)));
      std::exit(EXIT_FAILURE);
    }
    std::fflush(nullptr);
    const pid_t daemon = ::fork();
    if (daemon < 0) {
      complain(absl::StrCat("fork: ", std::strerror(errno)));
      std::exit(EXIT_FAILURE);
    }
    if (daemon > 0) {
      ::close(ends[1]);
      if (options_.predecessor != 0) signal_for_daemon = signal_for_successor;
      wait_for_daemon(ends[0], daemon, complain);
    }
    ::close(ends[0]);
    to_command_ = ends[1];
    if (options_.predecessor != 0) join_unit_of(options_.predecessor);
    wrong = redirect(options_.log);
    // Close inherited descriptors, or the daemon would hold its parent's locks and pipes for ever.
    ::close_range(STDERR_FILENO + 1, to_command_ - 1, 0);
    ::close_range(to_command_ + 1, ~0u, 0);
    if (wrong.empty() && ::chdir("/") != 0) wrong = "cannot change to /";
  } else if (options_.predecessor != 0) {  // It must not keep its own mount busy.
    ::close_range(STDERR_FILENO + 1, ~0u, 0);
    if (::chdir("/") != 0) wrong = "cannot change to /";
  }
  open_log(options_);
  if (options_.nice || options_.raises_priority) take_priority(options_.nice);
  if (options_.raises_priority) avoid_oom_killer();
  keep_memory_of_messages();
  if (wrong.empty() && options_.predecessor == 0) wrong = write_pid_file(options_.pid_file);
  if (!wrong.empty()) {
    if (options_.foreground) complain(wrong);
    tell(EXIT_FAILURE, wrong);
    std::exit(EXIT_FAILURE);
  }
}

Daemon::~Daemon() {
  remove_pid_file(options_.pid_file);
  set_log_sink(nullptr);
}

void Daemon::tell(int exit_code, std::string_view message) {
  if (to_command_ < 0) return;
  std::string told(1, static_cast<char>(exit_code));
  told += message;
  // The pipe takes a message of this size at once; if the command is gone nobody needs it.
  if (::write(to_command_, told.data(), told.size()) < 0) log_debug("nobody waits for our start");
  ::close(to_command_);
  to_command_ = -1;
}

void Daemon::still_waits(std::string_view message) {
  log_warning(message);
  send_note(message);
}

void Daemon::send_note(std::string_view message) {
  if (to_command_ < 0) return;
  std::string note(1, note_mark);
  note.append(message).push_back('\0');
  if (::write(to_command_, note.data(), note.size()) < 0) log_debug("nobody waits for our start");
}

void Daemon::detach() {
  // setsid() comes this late because autofs lets only the process group of its own daemon (systemd)
  // access a mount point for which it is waiting.
  if (to_command_ >= 0) ::setsid();
  if (options_.predecessor != 0) {
    std::signal(signal_for_successor, SIG_IGN);
    // What has come so far is meant for this process, and not for the mount that it is to serve.
    sigset_t pending;
    ::sigpending(&pending);
    for (const int signal : {SIGINT, SIGTERM, SIGHUP}) {
      if (::sigismember(&pending, signal) == 1 && take_signal(signal)) end_if_starting(signal);
    }
  }
  is_ready_ = true;
  send_note("");
}

void Daemon::take_pid_file() {
  const std::string wrong = write_pid_file(options_.pid_file);
  if (!wrong.empty()) still_waits("warning: " + wrong);
}

void Daemon::ready(std::string_view message) {
  attempts_ = 0;
  if (!is_ready_) detach();
  start_log_writer();
  if (!message.empty()) log_info(message);
  tell(EXIT_SUCCESS, message);
}

std::string Daemon::log_for_another() const {
  if (log_file_) return log_file_->check() ? log_file_->name() : "syslog";
  // In the foreground, standard error is often a pipe or a terminal, which must not be kept open.
  return standard_error_file_ && standard_error_file_->check() ? standard_error_file_->name()
                                                               : "syslog";
}

void Daemon::log_again() {
  DaemonOptions options{.log = log_for_another(), .name = options_.name};
  if (!redirect(options.log).empty()) {
    options.log = "syslog";
    log_file_.reset();
    standard_error_file_.reset();
  }
  spdlog::drop_all();
  open_log(options);
}

bool Daemon::is_next_life() { return std::getenv(attempts_variable) != nullptr; }

bool Daemon::take_signal(int signal) {
  const bool asks_for_end = signal != SIGHUP || options_.foreground;
  if (!asks_for_end && log_file_) reopen_log_file(*log_file_);
  log_info(absl::StrCat("signal ", signal));
  return asks_for_end;
}

void Daemon::end_if_starting(int signal) {
  if (is_ready_) return;
  const std::string why = absl::StrCat("ended by signal ", signal, " before it was ready");
  die(fail_because(Errc::interrupted, why).error(), EXIT_FAILURE);
}

void Daemon::die(const Error& error, int exit_code) {
  failed(error, exit_code);
  remove_pid_file(options_.pid_file);
  std::_Exit(exit_code);
}

void Daemon::begin_again(const Error& error) {
  log_error(absl::StrCat(error.message(), "; beginning anew"));
  std::vector<std::string> words = arguments_of_this_process();
  std::vector<char*> pointers;
  for (std::string& word : words) pointers.push_back(word.data());
  pointers.push_back(nullptr);
  ::setenv(attempts_variable, std::to_string(attempts_ + 1).c_str(), 1);
  ::setenv(secret_variable, secret_.c_str(), 1);
  ::close_range(STDERR_FILENO + 1, ~0u, CLOSE_RANGE_CLOEXEC);
  // The other threads run on until execv() ends them. While it is under way, clone(2) fails with
  // EAGAIN for all that share this thread's working directory (copy_fs() in Linux's kernel/fork.c).
  (void)::unshare(CLONE_FS);
  // Relative paths in the arguments refer to the original working directory.
  if (::chdir(started_in_.c_str()) == 0) ::execv("/proc/self/exe", pointers.data());
  die(Error{Errc::io, absl::StrCat("cannot begin anew: ", std::strerror(errno))}, EXIT_FAILURE);
}

void Daemon::failed(const Error& error, int exit_code) {
  log_error(error.message());
  tell(exit_code, error.message());
}

}  // namespace plumeria::os
