// Counters in a file under fcntl and flock locks; and a waiter that is killed.
#include <fcntl.h>
#include <signal.h>
#include <sys/file.h>
#include <sys/wait.h>
#include <unistd.h>

#include <atomic>

#include "tests/stress/parts.h"
#include "tests/stress/work.h"

namespace plumeria::stress {
namespace {

struct Counters {
  std::atomic<std::uint64_t> done[2];
};

void locks_worker(const std::string& path, Counters* counters, int kind) {
  while (!stopping()) {
    const int fd = open_file(path, O_RDWR);
    for (int i = 0; i < 20 && !stopping(); ++i) {
      struct flock range{};
      range.l_type = F_WRLCK;
      range.l_len = 8;
      {
        Call call(kind == 0 ? "fcntl lock" : "flock");
        must(kind == 0 ? fcntl(fd, F_SETLKW, &range) == 0 : flock(fd, LOCK_EX) == 0, "lock");
      }
      std::uint64_t value = 0;
      {
        Call call("locked read and write");
        must(pread(fd, &value, 8, 0) == 8, "pread");
        ++value;
        must(pwrite(fd, &value, 8, 0) == 8, "pwrite");
      }
      ++counters->done[kind];
      range.l_type = F_UNLCK;
      Call call("unlock");
      must(kind == 0 ? fcntl(fd, F_SETLK, &range) == 0 : flock(fd, LOCK_UN) == 0, "unlock");
    }
    close(fd);
    usleep(static_cast<useconds_t>(below(500)));
  }
}

// A process that waits for a file lock can be killed at once.
void locks_killed(const std::string& path) {
  const int fd = open_file(path, O_RDWR);
  struct flock range{};
  range.l_type = F_WRLCK;
  must(fcntl(fd, F_SETLKW, &range) == 0, "fcntl");
  while (!stopping()) {
    const pid_t child = fork();
    if (child == 0) {
      struct flock mine{};
      mine.l_type = F_WRLCK;
      fcntl(fd, F_SETLKW, &mine);
      _exit(0);
    }
    usleep(20000);
    {
      Call call("killing a waiter");
      kill(child, SIGKILL);
      waitpid(child, nullptr, 0);
    }
    ++shared->checks;
    usleep(50000);
  }
}

}  // namespace

void add_locks() {
  auto* counters = share<Counters>();
  for (int kind = 0; kind < 2; ++kind) {
    const std::string name = kind == 0 ? "/fcntl" : "/flock";
    const int fd = open_file(directories[0] + name, O_RDWR | O_CREAT | O_TRUNC);
    const std::uint64_t zero = 0;
    must(pwrite(fd, &zero, 8, 0) == 8, "pwrite");
    close(fd);
    for (int i = 0; i < 2; ++i) {
      add("locks", [=] { locks_worker(directories[i] + name, counters, kind); });
    }
    final_checks.push_back([=] {
      for (int i = 0; i < 2; ++i) {
        const int file = open_file(directories[i] + name, O_RDONLY);
        std::uint64_t value = 0;
        must(pread(file, &value, 8, 0) == 8, "pread");
        close(file);
        if (value == counters->done[kind]) continue;
        violation("locks: %s counts %lu on mount %c, %lu updates were made", name.c_str() + 1,
                  value, 'A' + i, counters->done[kind].load());
      }
    });
  }
  close(open_file(directories[0] + "/killed", O_RDWR | O_CREAT | O_TRUNC));
  add("locks.killed", [] { locks_killed(directories[1] + "/killed"); });
}

}  // namespace plumeria::stress
