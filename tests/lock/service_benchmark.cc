// The lock service in real time: the product's lock server and clerks, each clerk with a TCP
// connection of its own on loopback, the view in a real store.
//
// All of them share one thread, so a time is the sum of everybody's work.
#include <benchmark/benchmark.h>
#include <sys/resource.h>

#include <algorithm>
#include <cstdlib>
#include <deque>
#include <filesystem>
#include <optional>

#include "lock_service/clerk/clerk.h"
#include "lock_service/clerk/ranges/ranges.h"
#include "lock_service/lockd/server.h"
#include "runtime/base/check.h"
#include "runtime/base/coro/async.h"
#include "runtime/base/log/log.h"
#include "runtime/os/loop/real_world.h"
#include "runtime/os/net/asio_transport.h"
#include "virtual_disk/store/directory/directory_store.h"

namespace plumeria::lock_test::service_benchmark {
namespace {

using lock::LockName;
using lock::Mode;

// It has nothing to write back.
class Client final : public clerk::RevokeHandler {
 public:
  Client(os::RealExecutor& executor, Random& random, const std::string& address)
      : transport(executor, random, {}),
        clerk({executor, random, executor}, transport, transport.connect(address),
              {.has_log = false, .linger_idle = {}, .linger_max = {}}) {
    clerk.set_handler(this);
  }
  os::AsioTransport transport;
  clerk::Clerk clerk;

 private:
  void revoke_begins(LockName, Mode) override {}
  Task<void> prepare_release(LockName, Mode) override { co_return; }
  void revoke_ended(LockName, Mode) override {}
  bool may_take(LockName) override { return true; }
  Task<void> suspended(TimePoint) override { co_return; }
  void resumed() override {}
  void lost(std::string_view) override { CHECK(false); }
};

class Service final : public lockd::Recoverer {
 public:
  explicit Service(std::int64_t clerks) {
    CHECK(::mkdtemp(directory_.data()) != nullptr);
    store_ = stores::DirectoryStore::create(executor_, pool_, directory_ + "/store", {}).value();
    start_server();
    const std::string address = transport_.listen("127.0.0.1:0").value();
    for (std::int64_t i = 0; i < clerks; ++i) {
      CHECK(run(clients.emplace_back(executor_, random_, address).clerk.join(60s)).has_value());
    }
  }
  ~Service() override {
    CHECK(run(server_->stop()).has_value());
    server_.reset();
    store_.reset();
    std::filesystem::remove_all(directory_);
  }

  // With an empty table, in the place of the one before. The connections stay.
  void start_server() {
    server_.emplace(World{executor_, random_, executor_}, transport_, *store_, *this,
                    lockd::LockServerOptions{.lease_duration = 1h});
    CHECK(run(server_->prepare()).has_value());
    server_->serve();
  }
  void kill_server() { server_.reset(); }
  lockd::LockServerStatus status() const { return server_->status(); }

  template <class T>
  T run(Task<T> task) {
    return executor_.run_until_done(std::move(task));
  }
  // All clerks at once; returns when each has had its lock.
  void all_acquire(const std::function<LockName()>& name, Mode mode) {
    TaskScope scope;
    std::size_t left = clients.size();
    Event done(executor_);
    for (Client& client : clients) scope.spawn(acquire(client.clerk, name(), mode, left, done));
    run(wait(left, done));
  }

 private:
  static Task<void> acquire(clerk::Clerk& clerk, LockName name, Mode mode, std::size_t& left,
                            Event& done) {
    auto asking = clerk.acquire(name, mode);
    const auto pin = co_await asking;
    CHECK(pin.has_value());
    if (--left == 0) done.notify_all();
  }
  static Task<void> wait(const std::size_t& left, Event& done) {
    while (left > 0) co_await done.next();
  }
  Task<Status> recover(lock::LeaseNumber, std::uint32_t) override {
    co_return fail(Errc::invalid, "nobody here has a log");
  }

  std::string directory_ = std::filesystem::temp_directory_path() / "plumeria-benchmark-XXXXXX";
  os::RealExecutor executor_;
  os::RealRandom random_;
  os::ThreadPool pool_{executor_, 2};
  os::AsioTransport transport_{executor_, random_, {.connections_max = 20'000}};
  std::unique_ptr<stores::DirectoryStore> store_;
  std::optional<lockd::LockServer> server_;

 public:
  std::deque<Client> clients;  // the first to go
};

template <class Acquire>
Task<void> again_and_again(benchmark::State& state, clerk::Clerk& clerk, Acquire acquire) {
  {
    auto asking = acquire();
    const auto pin = co_await asking;
    CHECK(pin.has_value());
  }
  const std::uint64_t messages = clerk.status().messages_sent;
  while (state.KeepRunning()) {
    auto asking = acquire();
    const auto pin = co_await asking;
    CHECK(pin.has_value());
  }
  CHECK(clerk.status().messages_sent == messages);
  state.SetItemsProcessed(state.iterations());
}

void sticky_lock(benchmark::State& state) {
  Service service(1);
  clerk::Clerk& clerk = service.clients[0].clerk;
  const LockName name = clerk.program_lock({"t", "sticky"});
  service.run(again_and_again(state, clerk, [&] { return clerk.acquire(name, Mode::exclusive); }));
}
BENCHMARK(sticky_lock);

void sticky_range(benchmark::State& state) {
  Service service(1);
  clerk::Clerk& clerk = service.clients[0].clerk;
  const LockName name = clerk.program_lock({"t", "sticky"});
  std::uint64_t first = 0;
  service.run(again_and_again(state, clerk, [&] {
    first += 4096;
    return clerk.ranges().acquire(name, {first, first + 4095}, Mode::exclusive);
  }));
}
BENCHMARK(sticky_range);

// From the start of a server with an empty table until it has granted every clerk one more lock.
void rebuild(benchmark::State& state) {
  Service service(state.range(0));
  std::uint64_t locks = 0;
  const auto next_name = [&locks] { return LockName{lock::LockClass::inode, ++locks}; };
  for (Client& client : service.clients) {
    std::vector<LockName> names(static_cast<std::size_t>(state.range(1)));
    std::generate(names.begin(), names.end(), next_name);
    CHECK(service.run(client.clerk.prefetch(names, Mode::exclusive, clerk::Take::always)) ==
          names.size());
  }
  service.kill_server();
  for (auto _ : state) {
    service.start_server();
    service.all_acquire(next_name, Mode::exclusive);
  }
  CHECK(service.status().locks == locks);
}
BENCHMARK(rebuild)
    ->ArgNames({"clerks", "locks"})
    ->Args({32, 420})
    ->Args({32, 31'250})
    ->Iterations(1)
    ->Unit(benchmark::kMillisecond);

// From the request of a writer until it has the lock that all these have kept.
void revoke_readers(benchmark::State& state) {
  constexpr LockName name{lock::LockClass::inode, 1};
  Service service(state.range(0) + 1);
  for (auto _ : state) {
    state.PauseTiming();
    service.all_acquire([name] { return name; }, Mode::shared);
    state.ResumeTiming();
    CHECK(service.run(service.clients[0].clerk.acquire(name, Mode::exclusive)).has_value());
  }
  CHECK(service.clients.back().clerk.held(name) == Mode::none);
}
BENCHMARK(revoke_readers)->Arg(10)->Arg(5000)->Iterations(10)->Unit(benchmark::kMillisecond);

}  // namespace
}  // namespace plumeria::lock_test::service_benchmark

int main(int argc, char** argv) {
  plumeria::set_log_sink([](plumeria::Severity, std::string_view) {});
  rlimit descriptors{};  // two for each connection
  CHECK(::getrlimit(RLIMIT_NOFILE, &descriptors) == 0);
  descriptors.rlim_cur = descriptors.rlim_max;
  CHECK(::setrlimit(RLIMIT_NOFILE, &descriptors) == 0);
  benchmark::Initialize(&argc, argv);
  if (benchmark::ReportUnrecognizedArguments(argc, argv)) return 2;
  return benchmark::RunSpecifiedBenchmarks() > 0 ? 0 : 1;
}
