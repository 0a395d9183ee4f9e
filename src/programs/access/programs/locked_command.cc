#include "programs/access/programs/locked_command.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <csignal>
#include <cstdlib>

#include "lock_service/clerk/clerk.h"
#include "lock_service/clerk/program_pin.h"
#include "runtime/base/coro/alarm.h"
#include "runtime/base/coro/async.h"
#include "runtime/os/process/child_command.h"
#include "runtime/os/process/process_tree.h"
#include "runtime/os/process/this_process.h"

namespace plumeria::access {
namespace {

constexpr Duration join_timeout = 10s;
constexpr Duration end_timeout = 5s;  // from SIGTERM to SIGKILL
constexpr Duration end_look_again = 20ms, lease_look_again = 20ms;
constexpr Duration try_timeout = 10s;  // for any answer at all

// The lock, and the command that runs under it.
class Holder final : public clerk::RevokeHandler {
 public:
  Holder(Runtime& runtime, const LockedCommand& wanted, Link& link, Store& store)
      : runtime_(runtime),
        world_(runtime.world()),
        wanted_(wanted),
        link_(link),
        store_(store),
        clerk_(world_, link.transport(), link.lock_server(), options(wanted)),
        child_(runtime.executor),
        changed_(runtime.executor) {
    clerk_.set_handler(this);
    runtime.on_signal([this](int signal) { signalled(signal); });
  }

  Task<Result<int>> run() {
    Result<clerk::JoinResult> joined = co_await clerk_.join(join_timeout);
    is_joined_ = joined.has_value();
    if (!joined) co_return told(joined.error());
    Result<clerk::ProgramPin> pin = co_await acquire();
    Result<int> code;
    if (signal_ != 0) {
      code = 128 + signal_;
    } else if (!pin) {
      store_.context().tell(pin.error().message());
      code = fail(failure_without_lock(pin.error().code));
    } else {
      code = co_await run_command();
      is_in_command_ = false;
      child_.release();
      pin->drop();
    }
    // After a signal, do not wait for an unreachable server. It frees the lock when the lease
    // expires.
    if (signal_ != 0 && !clerk_.usable()) co_return code;
    is_leaving_ = true;
    if (last_signal_ != 0) runtime_.end_soon(last_signal_);
    (void)co_await clerk_.leave();
    co_return code;
  }

 private:
  static clerk::ClerkOptions options(const LockedCommand& wanted) {
    clerk::ClerkOptions options;
    options.label = os::process_label(wanted.command[0]);
    options.has_log = false;
    return options;
  }

  std::unexpected<Error> told(const Error& error) const {
    store_.context().tell(error.message());
    return fail(error);
  }
  Errc failure_without_lock(Errc code) const {
    if (is_lost_) return Errc::lost;
    return code == Errc::unavailable || code == Errc::read_only ? code : Errc::again;
  }
  bool is_try() const { return wanted_.timeout == 0s; }
  std::string lock_name() const { return wanted_.name.table + "/" + wanted_.name.name; }

  Task<Result<clerk::ProgramPin>> acquire() {
    scope_.spawn(wait_for_lock(clerk_.program_lock(wanted_.name)));
    const TimePoint until = deadline();
    Alarm late(world_.executor, [this] { changed_.notify_all(); });
    while (!answer_ && signal_ == 0 && world_.clock.now() < until) {
      late.set(until);
      co_await changed_.next();
    }
    if (answer_ && *answer_) fence_ = (*answer_)->fence;
    if (answer_ && !*answer_ && answer_->error().code != Errc::again) {
      co_return fail(answer_->error());
    }
    if (answer_ && *answer_) co_return std::move(*answer_);
    if (!answer_ && is_try()) co_return fail(Errc::unavailable, "lock service: it does not answer");
    const char* const why = is_try() ? " is held by somebody else, or waited for"
                                     : " was not free before the time ran out";
    co_return fail_because(Errc::again, absl::StrCat(lock_name(), why));
  }

  Task<void> wait_for_lock(lock::LockName name) {
    const clerk::ProgramWish wish{name, wanted_.mode, wanted_.range};
    Task<Result<clerk::ProgramPin>> waiting =
        clerk::pin_for_program(clerk_, wish, is_try(), /*request=*/1);
    Result<clerk::ProgramPin> pin = co_await waiting;
    answer_.emplace(std::move(pin));
    changed_.notify_all();
  }

  TimePoint deadline() const {
    if (is_try()) return world_.clock.now() + try_timeout;
    return wanted_.timeout ? world_.clock.now() + *wanted_.timeout : TimePoint::max();
  }

  Task<Result<int>> run_command() {
    const std::vector<std::string> variables = {absl::StrCat("PLUMERIA_FENCE=", fence_),
                                                absl::StrCat("PLUMERIA_STORE=", store_.name())};
    co_await until_lease_is_sure();
    if (signal_ != 0) co_return 128 + signal_;
    if (is_lost_) {
      store_.context().tell(absl::StrCat("the lock ", lock_name(), " was lost before ",
                                         wanted_.command[0], " began"));
      co_return fail(Errc::lost);
    }
    const Status started =
        child_.start(wanted_.command, variables, [this] { changed_.notify_all(); });
    if (!started) co_return told(started.error());
    is_in_command_ = true;
    while (child_.runs()) co_await changed_.next();
    if (child_.has_lost_guard()) {
      signal_command(SIGKILL);
      co_await until_descendants_have_ended();
    }
    // This process may have been stopped while the command ran, so the lease must be confirmed.
    co_await until_lease_is_sure();
    if (clerk_.usable() && !is_killed_) co_return child_.exit_code();
    co_await until_descendants_have_ended();  // Others may hold the lock now.
    if (kill_timer_ != TimerId::none) world_.executor.cancel(kill_timer_);
    if (is_lost_) co_return fail(Errc::lost);
    co_return 128 + signal_;
  }

  // Waits until the lease is known to be valid or lost, or until a signal arrives.
  Task<void> until_lease_is_sure() {
    while (!clerk_.usable() && !is_lost_ && signal_ == 0)
      co_await sleep_for(world_, lease_look_again);
  }

  Task<void> until_descendants_have_ended() {
    while (!os::descendants(link_.helpers(), child_.guard()).empty()) {
      co_await sleep_for(world_, end_look_again);
    }
  }

  void signal_command(int signal) {
    os::signal_descendants(signal, link_.helpers(), child_.guard());
  }

  void signalled(int signal) {
    last_signal_ = signal;
    if (is_leaving_) return runtime_.end_soon(signal);
    // A stopped command cannot handle a signal, and must not continue without the lease: kill it.
    if (is_in_command_ && !clerk_.usable() && !is_lost_) {
      signal_command(SIGKILL);
      is_killed_ = true;
      signal_ = signal;
      return;
    }
    // At a terminal the command has received the ^C itself, so SIGINT is not forwarded.
    if (child_.runs() && (signal != SIGINT || !os::is_terminal(stdin))) {
      signal_command(signal);
    }
    if (child_.runs()) return;
    if (!is_joined_) std::_Exit(128 + signal);  // There is nothing to release.
    signal_ = signal;
    changed_.notify_all();
  }

  // ---- clerk::RevokeHandler ----

  void revoke_begins(lock::LockName, lock::Mode) override {}
  Task<void> prepare_release(lock::LockName, lock::Mode) override { co_return; }
  void revoke_ended(lock::LockName, lock::Mode) override {}
  bool may_take(lock::LockName) override { return true; }  // unless it is pinned: in use
  // The lease may expire soon, and the lock pass to others. Stop the command until that is known.
  Task<void> suspended(TimePoint) override {
    if (is_in_command_) signal_command(SIGSTOP);
    co_return;
  }
  void resumed() override {
    if (is_in_command_) signal_command(SIGCONT);
  }
  void lost(std::string_view reason) override {
    is_lost_ = true;
    changed_.notify_all();
    if (!is_in_command_) return;
    store_.context().tell(absl::StrCat("the lock ", lock_name(), " is lost: ", std::string(reason),
                                       "; ", wanted_.command[0], " is ended"));
    signal_command(SIGTERM);
    signal_command(SIGCONT);
    kill_timer_ = world_.executor.at(world_.clock.now() + end_timeout, [this] {
      kill_timer_ = TimerId::none;
      signal_command(SIGKILL);
    });
  }

  Runtime& runtime_;
  const World world_;
  const LockedCommand& wanted_;
  Link& link_;
  Store& store_;
  clerk::Clerk clerk_;
  os::ChildCommand child_;
  Event changed_;
  std::optional<Result<clerk::ProgramPin>> answer_;
  std::uint64_t fence_ = 0;
  int signal_ = 0;       // one that ends this process
  int last_signal_ = 0;  // also one that was left to the command
  bool is_joined_ = false, is_lost_ = false, is_killed_ = false, is_leaving_ = false;
  bool is_in_command_ = false;  // from its start until the lease is confirmed or lost after it
  TimerId kill_timer_{};
  TaskScope scope_;
};

}  // namespace

Result<int> run_under_lock(Store& store, const LockedCommand& wanted) {
  Context& context = store.context();
  context.set_timeout(join_timeout);
  // Connecting to Ceph takes a moment even if the lock is free.
  if (wanted.timeout > 0s) context.ceph.timeout = std::max<Duration>(*wanted.timeout, 2s);
  os::adopt_orphans();
  Runtime runtime;
  runtime.on_signal([](int signal) { std::_Exit(128 + signal); });  // There is nothing to release.
  const auto link = store.join(runtime, {.as = JoinOptions::As::program});
  if (!link) {
    context.tell(link.error().message());
    return fail(link.error());
  }
  Holder holder(runtime, wanted, **link, store);
  Result<int> code = runtime.run(holder.run());
  (void)runtime.run((*link)->stop());
  return code;
}

}  // namespace plumeria::access
