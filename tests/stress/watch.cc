#include "tests/stress/watch.h"

#include <fcntl.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <cstring>
#include <string>
#include <thread>
#include <vector>

#include "tests/stress/work.h"

namespace plumeria::stress {
namespace {

// whole_limit_ms, half a lease, bounds a call including the time in which the machine stood still.
// If the machine stands still for longer, mounts lose their leases.
constexpr std::uint64_t stall_limit_ms = 1000, whole_limit_ms = 5000;
constexpr std::uint64_t hang_limit_ms = 20000;

bool is_stall(const CallTime& time, const Options& options) {
  if (options.hangs_only) return time.whole_ms >= hang_limit_ms;
  return time.own_ms >= stall_limit_ms || time.whole_ms >= whole_limit_ms;
}

struct Running {
  pid_t pid;
  std::string name;
};

// The process that calls it does not outlive its parent, which may have ended since it forked.
void end_with(pid_t parent) {
  prctl(PR_SET_PDEATHSIG, SIGKILL);
  if (getppid() != parent) _exit(0);
}

void show_stack(const Running& worker) {
  for (const char* file : {"status", "stack", "syscall"}) {
    const std::string path = "/proc/" + std::to_string(worker.pid) + "/" + file;
    FILE* in = std::fopen(path.c_str(), "re");
    if (in == nullptr) continue;
    char line[256];
    while (std::fgets(line, sizeof line, in) != nullptr) {
      if (file[2] != 'a' || std::strncmp(line, "State", 5) == 0 || file[3] == 'c') {
        std::fprintf(stderr, "    %s", line);
      }
    }
    std::fclose(in);
  }
}

// Only a thread with a higher priority than the file system's daemons can tell a machine that
// stands still from a busy daemon. Without that priority, no time is discounted.
bool go_first() {
  sched_param first{};
  first.sched_priority = 1;
  return sched_setscheduler(0, SCHED_FIFO, &first) == 0 || setpriority(PRIO_PROCESS, 0, -20) == 0;
}

// On one CPU: notices when it runs nobody.
void watch_cpu(int cpu) {
  if (!go_first()) _exit(0);
  constexpr std::uint64_t nap_ms = 5, usual_ms = 20;
  stay_on(cpu);
  for (;;) {
    const std::uint64_t before = now_ms();
    usleep(nap_ms * 1000);
    const std::uint64_t took = now_ms() - before;
    if (took > nap_ms + usual_ms) shared->away_ms[cpu] += took - nap_ms;
  }
}

// Notices when the disk takes far longer than usual for a page: no lock can change hands then.
void watch_disk(const std::string& directory) {
  constexpr std::uint64_t nap_ms = 5, pause_ms = 20, usual_ms = 50;
  const int fd = open(directory.c_str(), O_TMPFILE | O_WRONLY | O_DSYNC, 0600);
  must(fd >= 0, "a file on the disk that is to be watched");
  if (!go_first()) _exit(0);
  static std::atomic<std::uint64_t> since;  // 0: no write is under way
  std::thread([fd] {
    for (static const char bytes[block_size] = {};; usleep(pause_ms * 1000)) {
      since = now_ms();
      must(pwrite(fd, bytes, block_size, 0) == block_size, "a write to the disk that is watched");
      since = 0;
    }
  }).detach();
  for (;; usleep(nap_ms * 1000)) {
    const std::uint64_t began = since;
    if (began != 0 && now_ms() - began > usual_ms) shared->disk_away_ms += nap_ms;
  }
}

// Whether a worker sits in one call for too long.
bool find_stall(const std::vector<Running>& running, const Options& options) {
  bool stalled = false;
  for (std::size_t i = 0; i < running.size(); ++i) {
    const Heartbeat& beat = shared->heartbeats[i];
    const std::uint64_t since = beat.since;
    if (since == 0) continue;
    const std::string path = "/proc/" + std::to_string(running[i].pid) + "/schedstat";
    const int schedstat = open(path.c_str(), O_RDONLY | O_CLOEXEC);
    const CallTime time = time_in_call(beat, since, schedstat);
    close(schedstat);
    if (!is_stall(time, options)) continue;
    std::fprintf(
        stderr, "STALL %s (pid %d): %s has been running for %lu ms, %lu without the machine's\n",
        running[i].name.c_str(), running[i].pid, beat.what.load(), time.whole_ms, time.own_ms);
    show_stack(running[i]);
    stalled = true;
  }
  return stalled;
}

// Files are made before anybody works, so nobody is late then but the file system. A process of its
// own watches, as one whose call the kernel does not give back cannot even exit.
int watched(const std::function<int()>& work) {
  constexpr int timeout_ms = 10 * stall_limit_ms;
  const pid_t parent = getpid();
  const pid_t worker = fork();
  if (worker == 0) {
    end_with(parent);
    const int result = work();
    std::fflush(stdout);
    _exit(result);
  }
  pollfd ended{static_cast<int>(syscall(SYS_pidfd_open, worker, 0)), POLLIN, 0};
  if (worker < 0 || ended.fd < 0) {
    std::perror("cannot watch the work");
    return 4;
  }
  if (poll(&ended, 1, timeout_ms) == 0 && !shared->prepared) {
    std::fprintf(stderr, "STALL before the start: %s\n",
                 shared->heartbeats[workers_max - 1].what.load());
    std::printf("seen after 0 s\n");
    kill(worker, SIGKILL);
    return 3;
  }
  int status = 0;
  if (waitpid(worker, &status, 0) != worker) return 4;
  return WIFEXITED(status) ? WEXITSTATUS(status) : 4;
}

bool end_all(std::vector<Running>& running, const Options& options) {
  const std::uint64_t timeout = now_ms() + (options.hangs_only ? hang_limit_ms : 10000);
  bool killed = false;
  while (!running.empty()) {
    std::erase_if(running, [](const Running& worker) {
      int status = 0;
      if (waitpid(worker.pid, &status, WNOHANG) != worker.pid) return false;
      if (!WIFEXITED(status) || WEXITSTATUS(status) != 0) {
        failure("%s ended with status %x", worker.name.c_str(), status);
      }
      return true;
    });
    if (now_ms() > timeout) {
      for (const Running& worker : running) {
        std::fprintf(stderr, "STUCK %s (pid %d)\n", worker.name.c_str(), worker.pid);
        show_stack(worker);
        kill(worker.pid, SIGKILL);
      }
      if (killed) return false;
      killed = true;
      usleep(500000);
    }
    usleep(20000);
  }
  return !killed;
}

struct Children {
  std::vector<Running> workers;
  std::vector<pid_t> watchers;
};

pid_t start(const std::function<void()>& work) {
  const pid_t parent = getpid(), pid = fork();
  if (pid < 0) {
    std::perror("cannot start a process");
    _exit(5);
  }
  if (pid != 0) return pid;
  end_with(parent);
  work();
  _exit(0);
}

Children start_all(const Options& options) {
  Children children;
  shared->cpus = std::min(static_cast<int>(sysconf(_SC_NPROCESSORS_ONLN)), cpus_max);
  for (int i = 0; i < shared->cpus; ++i) {
    children.watchers.push_back(start([i] { watch_cpu(i); }));
  }
  if (!options.disk.empty()) children.watchers.push_back(start([&] { watch_disk(options.disk); }));
  for (std::size_t i = 0; i < workers.size(); ++i) {
    const pid_t pid = start([&] {
      heartbeat = &shared->heartbeats[i];
      seed_random((options.seed + i + 1) * 0x9e3779b97f4a7c15ull);
      workers[i].body();
    });
    children.workers.push_back({pid, workers[i].name});
  }
  return children;
}

// Says what was done, and what took longest. Returns whether that was too long.
bool sum_up(const Options& options) {
  std::uint64_t calls = 0, away = 0;
  CallTime longest;
  const char *longest_own = "none", *longest_whole = "none";
  for (const Heartbeat& beat : shared->heartbeats) {
    calls += beat.calls;
    if (beat.longest_ms > longest.own_ms) {
      longest.own_ms = beat.longest_ms;
      longest_own = beat.longest;
    }
    if (beat.longest_whole_ms > longest.whole_ms) {
      longest.whole_ms = beat.longest_whole_ms;
      longest_whole = beat.longest_whole;
    }
  }
  for (const auto& one : shared->away_ms) away = std::max(away, one.load());
  std::printf(
      "calls %lu, checks %lu, violations %d, failures %d, longest call %lu ms (%s), by the clock "
      "%lu ms (%s), machine away %lu ms, its disk %lu ms\n",
      calls, shared->checks.load(), shared->violations.load(), shared->failures.load(),
      longest.own_ms, longest_own, longest.whole_ms, longest_whole, away,
      shared->disk_away_ms.load());
  return is_stall(longest, options);
}

int result_of(bool stalled) {
  if (stalled) return 3;
  if (shared->violations > 0) return 1;  // Stale names make calls fail, too.
  return shared->failures > 0 ? 5 : 0;
}

int run(const Options& options) {
  Children children = start_all(options);
  const std::uint64_t began = now_ms(), end = began + options.seconds * 1000ull;
  bool stalled = false;
  while (now_ms() < end && result_of(stalled) == 0) {
    usleep(50000);
    stalled = find_stall(children.workers, options);
  }
  if (options.end_at_first && result_of(stalled) != 0) {
    std::printf("seen after %.1f s\n", static_cast<double>(now_ms() - began) / 1000);
    std::fflush(stdout);
    _exit(result_of(stalled));
  }
  shared->stop = true;
  const bool ended = end_all(children.workers, options);
  shared->stop = false;
  heartbeat = &shared->heartbeats[workers_max - 1];
  if (ended && result_of(stalled) == 0) {
    for (const auto& check : final_checks) check();
  }
  for (const pid_t watcher : children.watchers) {
    kill(watcher, SIGKILL);
    waitpid(watcher, nullptr, 0);
  }
  const bool took_too_long = sum_up(options);
  if (stalled || took_too_long || !ended) std::printf("%s\n", ended ? "STALLED" : "STUCK");
  return result_of(stalled || took_too_long || !ended);
}

}  // namespace

int watch(const std::function<void()>& prepare, const Options& options) {
  return watched([&] {
    prepare();
    shared->prepared = true;
    return run(options);
  });
}

}  // namespace plumeria::stress
