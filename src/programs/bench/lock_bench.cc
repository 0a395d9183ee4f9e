#include "programs/bench/lock_bench.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <cstdlib>

#include "lock_service/clerk/clerk.h"
#include "programs/access/identity.h"
#include "programs/access/runtime.h"
#include "programs/bench/partner.h"
#include "runtime/base/coro/async.h"
#include "runtime/base/number.h"
#include "runtime/os/process/this_process.h"
#include "schema/lock/name.h"

namespace plumeria::bench {
namespace {

constexpr const char* bench_table = "plumeria bench";
constexpr Duration bench_join_timeout = 10s;
constexpr int together = 256;  // requests in flight in the pipelined part

class Times {
 public:
  explicit Times(const Clock& clock) : clock_(clock), began_(clock.now()) {}
  void begin() { last_ = clock_.now(); }
  void end() { all_.push_back(clock_.now() - last_); }
  LockFigure part(const char* name) {
    LockFigure part = total(name, all_.size());
    std::sort(all_.begin(), all_.end());
    const auto at = [&](std::size_t percent) {
      return static_cast<double>(all_[(all_.size() - 1) * percent / 100].count()) / 1e3;
    };
    part.p50_us = at(50);
    part.p99_us = at(99);
    return part;
  }
  LockFigure total(const char* name, std::uint64_t count) const {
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
Result<LockFigure> bare_round_trips(const Clock& clock, std::uint64_t count) {
  LoopbackEcho echo;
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
  Client(access::Runtime& runtime, const std::string& address, const access::Context& context)
      : tell_(context.tell),
        transport_(runtime.executor, runtime.random,
                   access::client_options(context.identity.tls())),
        clerk_(runtime.world(), transport_, transport_.connect(address), options()) {
    clerk_.set_handler(this);
  }

  Task<Result<clerk::JoinResult>> join() { return clerk_.join(bench_join_timeout); }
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
    tell_(absl::StrCat("the lease is lost: ", std::string(reason)));
  }

  const access::Tell tell_;
  os::AsioTransport transport_;
  clerk::Clerk clerk_;
};

Task<Status> use_once(clerk::Clerk& clerk, lock::LockName name) {
  CO_TRY_STATUS(co_await clerk.acquire(name, lock::Mode::exclusive));
  co_return Status{};
}

Task<Status> contend_for_ever(Executor& executor, Client& client, std::string name) {
  CO_TRY_STATUS(co_await client.join());
  for (const lock::LockName lock = client.lock(std::move(name));;) {
    CO_TRY_STATUS(co_await use_once(client.clerk(), lock));
    co_await yield_to(executor);
  }
}

class Bench {
 public:
  Bench(std::string address, const access::Context& context, std::uint64_t count)
      : count_(count),
        address_(std::move(address)),
        run_(absl::StrCat(os::process_id(), "-", raw(runtime_.executor.wall()), "-")),
        client_(runtime_, address_, context) {
    runtime_.on_signal([](int signal) { std::_Exit(128 + signal); });
  }

  Result<std::vector<LockFigure>> run(const LockFigure& baseline) {
    std::vector<LockFigure> parts = {baseline};
    TRY_STATUS(runtime_.run(client_.join()));
    for (const auto part :
         {&Bench::sticky, &Bench::one_by_one, &Bench::pipelined, &Bench::handed_over}) {
      const Result<LockFigure> measured = runtime_.run((this->*part)());
      if (!measured) {
        (void)runtime_.run(client_.clerk().leave());
        return fail(measured.error());
      }
      parts.push_back(*measured);
    }
    TRY_STATUS(runtime_.run(client_.clerk().leave()));
    return parts;
  }

 private:
  Task<Result<LockFigure>> sticky() {
    const lock::LockName name = client_.lock(run_ + "sticky");
    CO_TRY_STATUS(co_await use_once(client_.clerk(), name));
    const std::uint64_t times_more = 100;
    const Times times(runtime_.executor);
    for (std::uint64_t i = 0; i < times_more * count_; ++i) {
      CO_TRY_STATUS(co_await use_once(client_.clerk(), name));
      if (i % 1024 == 0) co_await yield_to(runtime_.executor);  // Lets the lease be renewed.
    }
    co_return times.total("a lock that is kept, again", times_more * count_);
  }

  Task<Result<LockFigure>> one_by_one() {
    Times times(runtime_.executor);
    for (std::uint64_t i = 0; i < count_; ++i) {
      const lock::LockName name = client_.lock(absl::StrCat(run_, i));
      times.begin();
      CO_TRY_STATUS(co_await use_once(client_.clerk(), name));
      times.end();
    }
    co_return times.part("a free lock, one at a time");
  }

  static Task<void> use_many(Bench* bench, std::uint64_t* next, std::uint64_t until, int* running,
                             Event* changed, Status* result) {
    while (*next < until && *result) {
      const lock::LockName name = bench->client_.lock(absl::StrCat(bench->run_, (*next)++));
      const Status used = co_await use_once(bench->client_.clerk(), name);
      if (!used) *result = used;
    }
    if (--*running == 0) changed->notify_all();
  }
  Task<Result<LockFigure>> pipelined() {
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
    CO_TRY_STATUS(result);
    co_return times.total("free locks, 256 requests at a time", all);
  }

  Task<Result<LockFigure>> handed_over() {
    const std::string name = run_ + "contended";
    const std::vector<std::string> words = {"plumeria", "bench",     "lock",
                                            address_,   "--contend", name};
    const Partner other(words);
    const lock::LockName lock = client_.lock(name);
    // The first rounds are not counted, because the other process is still starting.
    const std::uint64_t first = 10, all = first + count_ / 4;
    std::optional<Times> times;
    for (std::uint64_t handed = 0; handed < all;) {
      const bool is_elsewhere = client_.clerk().held(lock) == lock::Mode::none;
      if (is_elsewhere && ++handed == first) times.emplace(runtime_.executor);
      if (times) times->begin();
      CO_TRY_STATUS(co_await use_once(client_.clerk(), lock));
      if (is_elsewhere && times) times->end();
      co_await yield_to(runtime_.executor);
    }
    co_return times->part("one lock, wanted by two processes");
  }

  const std::uint64_t count_;
  const std::string address_;
  access::Runtime runtime_;
  const std::string run_;  // the prefix of all lock names
  Client client_;
};

}  // namespace

Result<std::vector<LockFigure>> bench_locks(const std::string& address,
                                            const access::Context& context, std::uint64_t count) {
  TRY(const LockFigure bare, bare_round_trips(os::RealExecutor(), count));
  return Bench(address, context, count).run(bare);
}

void contend_for_lock(const std::string& address, const access::Context& context,
                      const std::string& name) {
  access::Runtime runtime;
  Client client(runtime, address, context);
  (void)runtime.run(contend_for_ever(runtime.executor, client, name));
}

}  // namespace plumeria::bench
