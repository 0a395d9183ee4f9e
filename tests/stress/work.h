// What the processes of the stress work with. They are forked by one parent (watch.h), which sees
// how long each of their calls takes, and talk through shared memory.
#pragma once

#include <setjmp.h>
#include <signal.h>
#include <sys/types.h>
#include <unistd.h>

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <string>
#include <vector>

namespace plumeria::stress {

constexpr std::size_t block_size = 4096;  // of the file system
inline const auto page = static_cast<std::size_t>(sysconf(_SC_PAGESIZE));
constexpr int workers_max = 128, cpus_max = 256;

// How long a call takes: by the clock, and without the time in which the machine was away, or the
// caller ready to go on and not let to (watch.h).
struct CallTime {
  std::uint64_t whole_ms = 0, own_ms = 0;
};

struct Heartbeat {
  std::atomic<std::uint64_t> since;  // when the running call began; 0: none runs
  std::atomic<const char*> what;
  std::atomic<std::uint64_t> away_before[cpus_max];  // see Shared::away_ms
  std::atomic<std::uint64_t> disk_away_before;
  std::atomic<std::uint64_t> ready_before;  // see ready_ms()
  std::atomic<std::uint64_t> calls;
  std::atomic<std::uint64_t> longest_ms, longest_whole_ms;
  std::atomic<const char*> longest, longest_whole;
};

// All that the processes share outside of the file system.
struct Shared {
  std::atomic<bool> prepared;  // the files are there, and the work begins
  std::atomic<bool> stop;
  std::atomic<int> violations;  // wrong answers
  std::atomic<int> failures;    // calls that failed, processes that ended: no answer at all
  std::atomic<std::uint64_t> checks;
  std::atomic<int> cpus;
  // Of each CPU: time in which it did not even run the thread of the highest priority.
  std::atomic<std::uint64_t> away_ms[cpus_max];
  // Time in which the disk below the file system kept somebody else waiting, too.
  std::atomic<std::uint64_t> disk_away_ms;
  Heartbeat heartbeats[workers_max];
};

extern Shared* shared;
extern Heartbeat* heartbeat;        // of this process
extern std::string directories[2];  // on the two mounts, the same one

std::uint64_t now_ms();
bool stay_on(int cpu);  // False: this process may not run there.

// Memory that this process and its children share.
void* share_bytes(std::size_t size);
template <class T>
T* share() {
  return new (share_bytes(sizeof(T))) T();
}

void seed_random(std::uint64_t seed);
std::uint64_t random_number();
std::uint64_t below(std::uint64_t bound);

[[gnu::format(printf, 1, 2)]] void violation(const char* format, ...);
[[gnu::format(printf, 1, 2)]] void failure(const char* format, ...);

// How long a process, all its life, has been ready to run while others ran. `schedstat`: its file
// of this name in /proc, open.
std::uint64_t ready_ms(int schedstat);
// How long the call has been running that began at `since`.
CallTime time_in_call(const Heartbeat& beat, std::uint64_t since, int schedstat);

// A call that touches the file system, watched by the parent.
class Call {
 public:
  explicit Call(const char* what);
  ~Call();
};

void must(bool done, const char* what);
int open_file(const std::string& path, int flags);
inline bool stopping() { return shared->stop.load(std::memory_order_relaxed); }

// Accesses to a mapping of a file that others truncate end in SIGBUS.
extern thread_local sigjmp_buf bus_jump;
extern volatile sig_atomic_t bus_expected;
void on_bus(int);
template <class Body>
bool survives_bus(Body body) {
  if (sigsetjmp(bus_jump, 1) != 0) {
    bus_expected = 0;
    return false;
  }
  bus_expected = 1;
  body();
  bus_expected = 0;
  return true;
}

struct Worker {
  std::string name;
  std::function<void()> body;
};
extern std::vector<Worker> workers;
extern std::vector<std::function<void()>> final_checks;
void add(std::string name, std::function<void()> body);

}  // namespace plumeria::stress
