#include "tests/stress/work.h"

#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

#include <algorithm>
#include <cstdarg>
#include <cstdio>
#include <cstdlib>
#include <cstring>

namespace plumeria::stress {

Shared* shared = nullptr;
Heartbeat* heartbeat = nullptr;
std::string directories[2];
thread_local sigjmp_buf bus_jump;
volatile sig_atomic_t bus_expected = 0;
std::vector<Worker> workers;
std::vector<std::function<void()>> final_checks;

namespace {
std::uint64_t random_state = 0;
}  // namespace

std::uint64_t now_ms() {
  timespec t;
  clock_gettime(CLOCK_MONOTONIC, &t);
  return static_cast<std::uint64_t>(t.tv_sec) * 1000 +
         static_cast<std::uint64_t>(t.tv_nsec) / 1000000;
}

bool stay_on(int cpu) {
  cpu_set_t set;
  CPU_ZERO(&set);
  CPU_SET(static_cast<unsigned>(cpu), &set);
  return sched_setaffinity(0, sizeof set, &set) == 0;
}

void* share_bytes(std::size_t size) {
  void* at = mmap(nullptr, size, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
  if (at == MAP_FAILED) {
    std::perror("mmap");
    std::exit(2);
  }
  return at;
}

void seed_random(std::uint64_t seed) {
  random_state = seed;
  for (int i = 0; i < 8; ++i) random_number();
}

std::uint64_t random_number() {
  random_state ^= random_state << 13;
  random_state ^= random_state >> 7;
  random_state ^= random_state << 17;
  return random_state;
}

std::uint64_t below(std::uint64_t bound) { return (random_number() >> 11) % bound; }

namespace {

void say(const char* what, std::atomic<int>& count, const char* format, va_list arguments) {
  if (count.fetch_add(1) >= 20) return;
  char text[512];
  std::vsnprintf(text, sizeof text, format, arguments);
  std::fprintf(stderr, "%s %s\n", what, text);
}

constexpr std::uint64_t worth_a_look_ms = 20;

// Of this process, which may have been forked since the last call.
int own_schedstat() {
  static pid_t owner = 0;
  static int file = -1;
  if (owner != getpid()) {
    owner = getpid();
    file = open("/proc/self/schedstat", O_RDONLY | O_CLOEXEC);
  }
  return file;
}

}  // namespace

void violation(const char* format, ...) {
  va_list arguments;
  va_start(arguments, format);
  say("VIOLATION", shared->violations, format, arguments);
  va_end(arguments);
}

void failure(const char* format, ...) {
  va_list arguments;
  va_start(arguments, format);
  say("FAILURE", shared->failures, format, arguments);
  va_end(arguments);
}

std::uint64_t ready_ms(int schedstat) {
  char text[128] = {};
  unsigned long ran = 0, ready = 0;
  if (pread(schedstat, text, sizeof text - 1, 0) <= 0) return 0;
  return std::sscanf(text, "%lu %lu", &ran, &ready) == 2 ? ready / 1000000 : 0;
}

// What is away at the same time holds a call up once.
CallTime time_in_call(const Heartbeat& beat, std::uint64_t since, int schedstat) {
  CallTime time;
  time.whole_ms = now_ms() - since;
  if (time.whole_ms < worth_a_look_ms) return {time.whole_ms, time.whole_ms};
  const std::uint64_t ready = ready_ms(schedstat), before = beat.ready_before;
  std::uint64_t away = ready > before ? ready - before : 0;
  for (int i = 0; i < shared->cpus; ++i) {
    away = std::max(away, shared->away_ms[i] - beat.away_before[i]);
  }
  away = std::max(away, shared->disk_away_ms - beat.disk_away_before);
  time.own_ms = time.whole_ms > away ? time.whole_ms - away : 0;
  return time;
}

Call::Call(const char* what) {
  heartbeat->what = what;
  for (int i = 0; i < shared->cpus; ++i) {
    heartbeat->away_before[i] = shared->away_ms[i].load();
  }
  heartbeat->disk_away_before = shared->disk_away_ms.load();
  heartbeat->ready_before = ready_ms(own_schedstat());
  heartbeat->since = now_ms();
}

Call::~Call() {
  const CallTime took = time_in_call(*heartbeat, heartbeat->since, own_schedstat());
  if (took.own_ms > heartbeat->longest_ms) {
    heartbeat->longest_ms = took.own_ms;
    heartbeat->longest = heartbeat->what.load();
  }
  if (took.whole_ms > heartbeat->longest_whole_ms) {
    heartbeat->longest_whole_ms = took.whole_ms;
    heartbeat->longest_whole = heartbeat->what.load();
  }
  heartbeat->since = 0;
  ++heartbeat->calls;
}

void must(bool done, const char* what) {
  if (done || shared->stop) return;
  failure("%s: %s", what, std::strerror(errno));
  shared->stop = true;
  _exit(1);
}

int open_file(const std::string& path, int flags) {
  Call call("open");
  const int fd = open(path.c_str(), flags, 0644);
  must(fd >= 0, "open");
  return fd;
}

void on_bus(int) {
  if (bus_expected) siglongjmp(bus_jump, 1);
  _exit(99);
}

void add(std::string name, std::function<void()> body) {
  workers.push_back({std::move(name), std::move(body)});
}

}  // namespace plumeria::stress
