// plumeria bench lock [HOST:PORT]
#include "access/programs/lock_bench.h"

#include <absl/strings/str_cat.h>
#include <absl/strings/str_format.h>

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <memory>
#include <nlohmann/json.hpp>

#include "access/identity.h"
#include "access/runtime.h"
#include "base/coro/async.h"
#include "base/number.h"
#include "clerk/clerk.h"
#include "cli/admin/lock_store.h"
#include "cli/command.h"
#include "cli/output/status_report.h"
#include "os/bench/partner.h"
#include "os/net/asio_transport.h"
#include "os/process/this_process.h"

namespace plumeria::cli {
namespace {

constexpr const char* bench_table = "plumeria bench";
constexpr Duration bench_join_timeout = 10s;
constexpr int together = 256;  // requests in flight in the pipelined part

struct BenchLockArguments {
  std::string store;
  std::uint64_t count = 20'000;
  bool json = false;
};

struct Part {
  const char* name;
  std::uint64_t count = 0;
  double per_second = 0;
  std::optional<double> p50_us, p99_us;  // latency; absent if requests overlap
};

class Times {
 public:
  explicit Times(const Clock& clock) : clock_(clock), began_(clock.now()) {}
  void begin() { last_ = clock_.now(); }
  void end() { all_.push_back(clock_.now() - last_); }
  Part part(const char* name) {
    Part part = total(name, all_.size());
    std::sort(all_.begin(), all_.end());
    const auto at = [&](std::size_t percent) {
      return static_cast<double>(all_[(all_.size() - 1) * percent / 100].count()) / 1e3;
    };
    part.p50_us = at(50);
    part.p99_us = at(99);
    return part;
  }
  Part total(const char* name, std::uint64_t count) const {
    const auto ns = std::max<std::int64_t>(1, (clock_.now() - began_).count());
    return {name, count, static_cast<double>(count) * 1e9 / static_cast<double>(ns), {}, {}};
  }

 private:
  const Clock& clock_;
  const TimePoint began_;
  TimePoint last_{};
  std::vector<Duration> all_;
};

// Measures a bare TCP round trip on this machine, as a baseline.
Result<Part> bare_round_trips(const Clock& clock, std::uint64_t count) {
  os::LoopbackEcho echo;
  TRY_STATUS(echo.start());
  Times times(clock);
  for (std::uint64_t i = 0; i < count; ++i) {
    times.begin();
    TRY_STATUS(echo.round_trip());
    times.end();
  }
  return times.part("bare TCP round trip");
}

// A client that releases an unused lock as soon as it is revoked.
class Client final : public clerk::RevokeHandler {
 public:
  Client(Runtime& runtime, const std::string& address)
      : world_(runtime.world()),
        transport_(runtime.executor, runtime.random, secured({.retry_max = reconnect_pause_max})),
        clerk_(world_, transport_, transport_.connect(address), options()) {
    clerk_.set_handler(this);
  }

  Task<Status> join() {
    Task<Result<clerk::JoinResult>> joining = clerk_.join(bench_join_timeout);
    const Result<clerk::JoinResult> joined = co_await joining;
    if (!joined) co_return fail(joined.error());
    co_return Status{};
  }
  clerk::Clerk& clerk() { return clerk_; }
  lock::LockName lock(std::string name) {
    return clerk_.program_lock({bench_table, std::move(name)});
  }

 private:
  static clerk::ClerkOptions options() {
    clerk::ClerkOptions options;
    options.label = absl::StrCat("bench:", os::process_id());
    options.has_log = false;
    options.linger_idle = options.linger_max = Duration::zero();
    return options;
  }
  void revoke_begins(lock::LockName, lock::Mode) override {}
  Task<void> prepare_release(lock::LockName, lock::Mode) override { co_return; }
  void revoke_ended(lock::LockName, lock::Mode) override {}
  bool may_take(lock::LockName) override { return true; }
  Task<void> suspended(TimePoint) override { co_return; }
  void resumed() override {}
  void lost(std::string_view reason) override {
    complain(absl::StrCat("the lease is lost: ", std::string(reason)));
  }

  World world_;
  os::AsioTransport transport_;
  clerk::Clerk clerk_;
};

Task<Status> use_once(clerk::Clerk& clerk, lock::LockName name) {
  Task<Result<clerk::Pin>> acquiring = clerk.acquire(name, lock::Mode::exclusive);
  const Result<clerk::Pin> pin = co_await acquiring;
  if (!pin) co_return fail(pin.error());
  co_return Status{};
}

class Bench {
 public:
  Bench(const BenchLockArguments& arguments, std::string address)
      : count_(arguments.count),
        address_(std::move(address)),
        run_(absl::StrCat(os::process_id(), "-", raw(runtime_.executor.wall()), "-")),
        client_(runtime_, address_) {
    runtime_.on_signal([](int signal) { std::_Exit(128 + signal); });
  }

  Task<Status> run(std::vector<Part>& parts) {
    Task<Status> joining = client_.join();
    CO_TRY_STATUS(co_await joining);
    for (const auto part :
         {&Bench::sticky, &Bench::one_by_one, &Bench::pipelined, &Bench::handed_over}) {
      Task<Result<Part>> measuring = (this->*part)();
      Result<Part> measured = co_await measuring;
      if (!measured) co_return fail(measured.error());
      parts.push_back(*measured);
    }
    Task<Status> leaving = client_.clerk().leave();
    const Status left = co_await leaving;
    co_return left;
  }

  os::RealExecutor& executor() { return runtime_.executor; }

  // Runs in the second process of the contention benchmark, and acquires the lock repeatedly.
  static void contend(const std::string& address, const std::string& name) {
    Runtime runtime;
    Client client(runtime, address);
    runtime.executor.run_until_done(contend_for_ever(runtime.executor, client, name));
  }

 private:
  static Task<void> contend_for_ever(Executor& executor, Client& client, std::string name) {
    Task<Status> joining = client.join();
    Status status = co_await joining;
    const lock::LockName lock = client.lock(std::move(name));
    while (status) {
      Task<Status> using_it = use_once(client.clerk(), lock);
      status = co_await using_it;
      co_await yield_to(executor);
    }
  }

  Task<Result<Part>> sticky() {
    const lock::LockName name = client_.lock(run_ + "sticky");
    Task<Status> first = use_once(client_.clerk(), name);
    CO_TRY_STATUS(co_await first);
    const std::uint64_t times_more = 100;
    const Times times(runtime_.executor);
    for (std::uint64_t i = 0; i < times_more * count_; ++i) {
      Task<Status> again = use_once(client_.clerk(), name);
      CO_TRY_STATUS(co_await again);
      if (i % 1024 == 0) co_await yield_to(runtime_.executor);  // Lets the lease be renewed.
    }
    co_return times.total("a lock that is kept, again", times_more * count_);
  }

  Task<Result<Part>> one_by_one() {
    Times times(runtime_.executor);
    for (std::uint64_t i = 0; i < count_; ++i) {
      const lock::LockName name = client_.lock(absl::StrCat(run_, i));
      times.begin();
      Task<Status> using_it = use_once(client_.clerk(), name);
      CO_TRY_STATUS(co_await using_it);
      times.end();
    }
    co_return times.part("a free lock, one at a time");
  }

  static Task<void> use_many(Bench* bench, std::uint64_t* next, std::uint64_t until, int* running,
                             Event* changed, Status* result) {
    while (*next < until && *result) {
      const lock::LockName name = bench->client_.lock(absl::StrCat(bench->run_, (*next)++));
      Task<Status> using_it = use_once(bench->client_.clerk(), name);
      const Status used = co_await using_it;
      if (!used) *result = used;
    }
    if (--*running == 0) changed->notify_all();
  }
  Task<Result<Part>> pipelined() {
    const std::uint64_t all = 10 * count_;
    std::uint64_t next = count_;
    int running = together;
    Event changed(runtime_.executor);
    Status result;
    TaskScope scope;
    const Times times(runtime_.executor);
    for (int i = 0; i < together; ++i) {
      scope.spawn(use_many(this, &next, count_ + all, &running, &changed, &result));
    }
    while (running > 0) co_await changed.next();
    if (!result) co_return fail(result.error());
    co_return times.total("free locks, 256 requests at a time", all);
  }

  Task<Result<Part>> handed_over() {
    const std::string name = run_ + "contended";
    const std::vector<std::string> words = {"plumeria", "bench",     "lock",
                                            address_,   "--contend", name};
    const os::Partner other(words);
    const lock::LockName lock = client_.lock(name);
    // The first rounds are not counted, because the other process is still starting.
    const std::uint64_t first = 10, all = first + count_ / 4;
    std::optional<Times> times;
    for (std::uint64_t handed = 0; handed < all;) {
      const bool is_elsewhere = client_.clerk().held(lock) == lock::Mode::none;
      if (is_elsewhere && ++handed == first) times.emplace(runtime_.executor);
      if (times) times->begin();
      Task<Status> using_it = use_once(client_.clerk(), lock);
      CO_TRY_STATUS(co_await using_it);
      if (is_elsewhere && times) times->end();
      co_await yield_to(runtime_.executor);
    }
    co_return times->part("one lock, wanted by two processes");
  }

  const std::uint64_t count_;
  const std::string address_;
  Runtime runtime_;
  const std::string run_;  // the prefix of all lock names
  Client client_;
};

std::string table_of(const std::vector<Part>& parts) {
  std::string text = absl::StrFormat("%-36s%12s%10s%10s\n", "", "a second", "p50 us", "p99 us");
  for (const Part& part : parts) {
    absl::StrAppendFormat(&text, "%-36s%12.0f", part.name, part.per_second);
    if (part.p50_us) absl::StrAppendFormat(&text, "%10.1f%10.1f", *part.p50_us, *part.p99_us);
    text += "\n";
  }
  return text;
}

nlohmann::json json_of(const std::vector<Part>& parts) {
  nlohmann::json all = nlohmann::json::array();
  for (const Part& part : parts) {
    nlohmann::json one = {
        {"name", part.name}, {"count", part.count}, {"per_second", part.per_second}};
    if (part.p50_us) one["p50_us"] = *part.p50_us, one["p99_us"] = *part.p99_us;
    all.push_back(std::move(one));
  }
  return {{"parts", std::move(all)}};
}

Exit run_bench_lock(const BenchLockArguments& arguments) {
  const auto store = lock_store(arguments.store);
  if (!store) return complain(store.error());
  if (store->kind == Target::Kind::pool) {
    complain("name the address of a `plumeria lockd` that coordinates " + store->text +
             ", with --tls and a certificate from `plumeria cert issue`");
    return Exit::usage;
  }
  std::vector<Part> parts;
  {
    const os::RealExecutor clock;
    const auto bare = bare_round_trips(clock, arguments.count);
    if (!bare) return complain(bare.error());
    parts.push_back(*bare);
  }
  Bench bench(arguments, store->text);
  const Status done = bench.executor().run_until_done(bench.run(parts));
  if (!done) return complain(done.error());
  const std::string text = arguments.json ? to_json_text(json_of(parts)) : table_of(parts);
  std::fputs(text.c_str(), stdout);
  return Exit::ok;
}

}  // namespace

void add_bench_lock(CLI::App& bench, Exit& exit) {
  auto arguments = std::make_shared<BenchLockArguments>();
  auto contended = std::make_shared<std::string>();
  CLI::App* command =
      bench.add_subcommand("lock", "Measure the locks of programs, beside a bare TCP round trip");
  command->footer(
      "Takes locks in a table of its own. What another machine's server does is compared with a\n"
      "round trip on this one.\n"
      "  plumeria bench lock 127.0.0.1:7411\n" +
      exit_codes());
  command
      ->add_option("STORE", arguments->store, "HOST:PORT of `plumeria serve` (or PLUMERIA_STORE)")
      ->type_name("");
  command->add_option("--count", arguments->count, "locks to take singly; scales the other parts")
      ->check(CLI::Range(std::uint64_t{10}, std::uint64_t{10'000'000}))
      ->type_name("N")
      ->capture_default_str();
  command->add_flag("--json", arguments->json, "as JSON, for programs");
  command->add_option("--contend", *contended)->group("");  // the second process
  command->callback([arguments, contended, &exit] {
    if (!contended->empty()) return Bench::contend(arguments->store, *contended);
    exit = run_bench_lock(*arguments);
  });
}

}  // namespace plumeria::cli
