// plumeria-fake-mounts DIR... [--latency-us N] [--fault NAME]: mounts one file system in memory at
// each of the directories, for tests of the kernel protocol. Says "ready" when it is mounted, ends
// when all are unmounted or at SIGTERM. If PLUMERIA_CACHED_WRITERS is set, O_RDWR handles are
// cached as before Linux 6.6.
#include <signal.h>
#include <sys/resource.h>

#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <string>
#include <thread>
#include <vector>

#include "base/testing/fault.h"
#include "fuse/session.h"
#include "tests/stress/fake_fs.h"

namespace plumeria {
namespace {

// Not a rule, but what the stress must not take for a machine that is away: the thread that decides
// is busy, and one CPU with it, for longer than a call may take.
void be_busy(os::RealExecutor& executor) {
  const TimePoint end = executor.now() + 1500ms;
  while (executor.now() < end) {
  }
}

struct FakeMount {
  std::unique_ptr<fuse::Session> session;
  std::unique_ptr<fake::FakeFs> operations;
};

void print(fuse::Session& session) {
  const fuse::SessionStatistics s = session.statistics();
  std::printf(
      "connection %u: requests %lu, drops %lu in %lu rounds, invalidated dentries %lu, "
      "placeholders %lu, failed invalidations %lu, expired waits %lu, longest drop %ld us\n",
      session.connection(), s.requests, s.cache.page_drops, s.cache.page_rounds,
      s.cache.invalidated_dentries, s.cache.placeholders, s.cache.failed_invalidations,
      s.cache.expired_waits,
      static_cast<long>(
          std::chrono::duration_cast<std::chrono::microseconds>(s.cache.longest_drop).count()));
}

int run(int argc, char** argv) {
  std::vector<std::string> directories;
  long latency = 0;
  bool is_busy = false;
  for (int i = 1; i < argc; ++i) {
    const std::string argument = argv[i];
    if (argument == "--latency-us" && i + 1 < argc) {
      latency = std::atol(argv[++i]);
    } else if (argument == "--fault" && i + 1 < argc) {
      is_busy = std::strcmp(argv[++i], "busy_daemon") == 0;
      if (is_busy) continue;
      if (!plant_named(argv[i])) {
        std::fprintf(stderr, "unknown fault %s\n", argv[i]);
        return 2;
      }
    } else {
      directories.push_back(argument);
    }
  }
  if (directories.empty()) {
    std::fprintf(stderr, "usage: plumeria-fake-mounts DIR... [--latency-us N] [--fault NAME]\n");
    return 2;
  }
  sigset_t ending;
  sigemptyset(&ending);
  sigaddset(&ending, SIGTERM);
  sigaddset(&ending, SIGINT);
  sigaddset(&ending, SIGUSR1);  // print what waits
  pthread_sigmask(SIG_BLOCK, &ending, nullptr);

  (void)::setpriority(PRIO_PROCESS, 0, -10);  // as the product's daemon (os/process/daemon.h)
  os::RealExecutor executor;
  os::RealRandom random;
  World world{executor, random, executor};
  fake::Store store(world, std::chrono::microseconds(latency));
  std::vector<FakeMount> mounts(directories.size());
  std::size_t left = mounts.size();
  for (std::size_t i = 0; i < mounts.size(); ++i) {
    fuse::SessionOptions options;
    options.mount_point.source = "fake";
    options.mount_point.directory = directories[i];
    options.wants_direct_map = std::getenv("PLUMERIA_CACHED_WRITERS") == nullptr;
    auto session = fuse::Session::open(executor, options);
    if (!session) {
      std::fprintf(stderr, "%s\n", session.error().message().c_str());
      return 1;
    }
    mounts[i].session = std::move(*session);
    mounts[i].operations = std::make_unique<fake::FakeFs>(store, mounts[i].session->kernel_cache());
    mounts[i].session->start(*mounts[i].operations, 1s, [&left, &executor] {
      if (--left == 0) executor.stop();
    });
  }
  std::thread([ending, &executor, &mounts, &store] {
    int signal = 0;
    while (sigwait(&ending, &signal) == 0 && signal == SIGUSR1) {
      executor.post_from_any_thread([&mounts, &store] {
        for (const FakeMount& mount : mounts) {
          print(*mount.session);
          mount.operations->locks().print(stdout);
        }
        store.locks.print(stdout);
        std::fflush(stdout);
      });
    }
    executor.stop();
  }).detach();
  if (is_busy) executor.at(executor.now() + 3s, [&executor] { be_busy(executor); });
  std::printf("ready");
  for (const FakeMount& mount : mounts) std::printf(" %u", mount.session->connection());
  std::printf("\n");
  std::fflush(stdout);
  executor.run();
  for (const FakeMount& mount : mounts) print(*mount.session);
  std::printf("revokes %lu\n", store.locks.revokes);
  std::fflush(stdout);
  for (FakeMount& mount : mounts) {
    if (left > 0) (void)mount.session->abort();
    mount.session.reset();
  }
  return 0;
}

}  // namespace
}  // namespace plumeria

int main(int argc, char** argv) { return plumeria::run(argc, argv); }
