// plumeria lock exclusive|shared NAME -- CMD [ARG...]
#include <absl/strings/str_cat.h>

#include <algorithm>
#include <csignal>
#include <cstdlib>
#include <memory>
#include <optional>

#include "access/pool/ceph_access.h"
#include "access/runtime.h"
#include "access/served/contact.h"
#include "base/coro/async.h"
#include "base/log/log.h"
#include "base/number.h"
#include "clerk/clerk.h"
#include "clerk/program_pin.h"
#include "cli/admin/lock_store.h"
#include "cli/command.h"
#include "cli/lock_source.h"
#include "os/process/child_command.h"
#include "os/process/process_tree.h"
#include "os/process/this_process.h"

namespace plumeria::cli {
namespace {

constexpr Duration join_timeout = 10s;
constexpr Duration end_timeout = 5s;  // from SIGTERM to SIGKILL
constexpr Duration end_look_again = 20ms, lease_look_again = 20ms;
constexpr Duration try_timeout = 10s;  // for any answer at all
constexpr int exit_late = 8;           // only this command has it: --timeout has passed

struct LockArguments {
  std::string store, table{default_table}, name, mode, range;
  std::optional<double> timeout_seconds;
  bool is_try = false;
  std::vector<std::string> command;
};

// The lock, and the command that runs under it.
class Holder final : public clerk::RevokeHandler {
 public:
  // `source` has been started. `store` is its name.
  Holder(Runtime& runtime, const LockArguments& arguments, LockSource& source, std::string store)
      : runtime_(runtime),
        world_(runtime.world()),
        arguments_(arguments),
        source_(source),
        store_(std::move(store)),
        clerk_(world_, source.transport(), source.lock_server(), options(arguments)),
        child_(runtime.executor),
        changed_(runtime.executor) {
    clerk_.set_handler(this);
    runtime.on_signal([this](int signal) { signalled(signal); });
  }

  Task<int> run() {
    Result<clerk::JoinResult> joined = co_await clerk_.join(join_timeout);
    is_joined_ = joined.has_value();
    if (!joined) co_return static_cast<int>(complain(joined.error()));
    Task<Result<clerk::ProgramPin>> acquiring = acquire();
    Result<clerk::ProgramPin> pin = co_await acquiring;
    int code = 0;
    if (signal_ != 0) {
      code = 128 + signal_;
    } else if (!pin) {
      complain(pin.error().message());
      code = exit_without_lock(pin.error());
    } else {
      Task<int> running = run_command();
      code = co_await running;
      is_in_command_ = false;
      pin->drop();
    }
    // After a signal, do not wait for an unreachable server. It frees the lock when the lease
    // expires.
    if (signal_ != 0 && !clerk_.usable()) co_return code;
    is_leaving_ = true;
    if (last_signal_ != 0) runtime_.end_soon(last_signal_);
    Task<Status> leaving = clerk_.leave();
    Status left = co_await leaving;
    (void)left;
    co_return code;
  }

 private:
  static clerk::ClerkOptions options(const LockArguments& arguments) {
    clerk::ClerkOptions options;
    options.label = os::process_label(arguments.command[0]);
    options.has_log = false;
    return options;
  }

  int exit_without_lock(const Error& error) const {
    if (is_lost_) return static_cast<int>(Exit::lost);
    if (error.code == Errc::unavailable) return static_cast<int>(Exit::unreachable);
    if (error.code == Errc::read_only) return static_cast<int>(Exit::failed);
    return is_try() ? static_cast<int>(Exit::in_use) : exit_late;
  }
  bool is_try() const { return arguments_.is_try || arguments_.timeout_seconds == 0.0; }

  Task<Result<clerk::ProgramPin>> acquire() {
    const lock::ProgramName called{arguments_.table, arguments_.name};
    const lock::LockName name = clerk_.program_lock(called);
    const lock::Mode mode =
        arguments_.mode == "shared" ? lock::Mode::shared : lock::Mode::exclusive;
    scope_.spawn(wait_for_lock(name, mode));
    const TimePoint until = deadline();
    while (!answer_ && signal_ == 0 && world_.clock.now() < until) {
      TimerId timer{};
      if (until != TimePoint::max()) {
        timer = world_.executor.at(until, [this] { changed_.notify_all(); });
      }
      co_await changed_.next();
      if (timer != TimerId::none) world_.executor.cancel(timer);
    }
    if (answer_ && *answer_) fence_ = (*answer_)->fence;
    if (answer_ && !*answer_ && answer_->error().code != Errc::again) {
      co_return fail(answer_->error());
    }
    if (answer_ && *answer_) co_return std::move(*answer_);
    if (!answer_ && is_try()) co_return fail(Errc::unavailable, "lock service: it does not answer");
    const char* const why = is_try() ? " is held by somebody else, or waited for"
                                     : " was not free before the time ran out";
    co_return fail_because(Errc::again, absl::StrCat(arguments_.table, "/", arguments_.name, why));
  }

  Task<void> wait_for_lock(lock::LockName name, lock::Mode mode) {
    const clerk::ProgramWish wish{name, mode, lock::parse_range(arguments_.range)};
    Task<Result<clerk::ProgramPin>> waiting =
        clerk::pin_for_program(clerk_, wish, is_try(), /*request=*/1);
    Result<clerk::ProgramPin> pin = co_await waiting;
    answer_.emplace(std::move(pin));
    changed_.notify_all();
  }

  TimePoint deadline() const {
    if (is_try()) return world_.clock.now() + try_timeout;
    if (!arguments_.timeout_seconds) return TimePoint::max();
    const auto timeout = duration_of(*arguments_.timeout_seconds);
    return world_.clock.now() + timeout;
  }

  Task<int> run_command() {
    const std::vector<std::string> variables = {absl::StrCat("PLUMERIA_FENCE=", fence_),
                                                absl::StrCat("PLUMERIA_STORE=", store_)};
    co_await until_lease_is_sure();
    if (signal_ != 0) co_return 128 + signal_;
    if (is_lost_) {
      complain(absl::StrCat("the lock ", arguments_.table, "/", arguments_.name,
                            " was lost before ", arguments_.command[0], " began"));
      co_return static_cast<int>(Exit::lost);
    }
    const Status started =
        child_.start(arguments_.command, variables, [this] { changed_.notify_all(); });
    if (!started) co_return static_cast<int>(complain(started.error()));
    is_in_command_ = true;
    while (child_.runs()) co_await changed_.next();
    // This process may have been stopped while the command ran, so the lease must be confirmed.
    co_await until_lease_is_sure();
    if (clerk_.usable() && !is_killed_) co_return child_.exit_code();
    // Others may hold the lock now, so wait until all of the command's descendants have ended.
    while (!os::descendants(source_.helpers()).empty()) {
      Task<void> sleeping = sleep_for(world_, end_look_again);
      co_await sleeping;
    }
    if (kill_timer_ != TimerId::none) world_.executor.cancel(kill_timer_);
    co_return is_lost_ ? static_cast<int>(Exit::lost) : 128 + signal_;
  }

  // Waits until the lease is known to be valid or lost, or until a signal arrives.
  Task<void> until_lease_is_sure() {
    while (!clerk_.usable() && !is_lost_ && signal_ == 0)
      co_await sleep_for(world_, lease_look_again);
  }

  void signal_command(int signal) { os::signal_descendants(signal, source_.helpers()); }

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
    complain(absl::StrCat("the lock ", arguments_.table, "/", arguments_.name, " is lost: ",
                          std::string(reason), "; ", arguments_.command[0], " is ended"));
    signal_command(SIGTERM);
    signal_command(SIGCONT);
    kill_timer_ = world_.executor.at(world_.clock.now() + end_timeout, [this] {
      kill_timer_ = TimerId::none;
      signal_command(SIGKILL);
    });
  }

  Runtime& runtime_;
  const World world_;
  const LockArguments& arguments_;
  LockSource& source_;
  const std::string store_;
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

// How long to try to reach the store. Connecting to Ceph takes a moment even if the lock is free.
Duration start_timeout(const LockArguments& arguments, const Target& store) {
  const double seconds = arguments.timeout_seconds.value_or(0);
  if (store.kind != Target::Kind::pool || seconds == 0) return join_timeout;
  return std::max<Duration>(duration_of(seconds), 2s);
}

void run_lock(const LockArguments& arguments, int& code) {
  const Result<Target> store = lock_store(arguments.store);
  if (!store) {
    code = static_cast<int>(complain(store.error()));
    return;
  }
  if (!lock::is_valid({arguments.table, arguments.name})) {
    complain("a name has 1 to 4096 bytes, the name of a table 1 to 255");
    code = static_cast<int>(Exit::usage);
    return;
  }
  os::adopt_orphans();
  Runtime runtime;
  runtime.on_signal([](int signal) { std::_Exit(128 + signal); });  // There is nothing to release.
  const std::unique_ptr<LockSource> source = make_lock_source(runtime, *store);
  const Status started = runtime.executor.run_until_done(
      source->start(start_timeout(arguments, *store), tell_terminal));
  if (!started) {
    code = static_cast<int>(complain(started.error()));
    return;
  }
  Holder holder(runtime, arguments, *source, store->text);
  code = runtime.executor.run_until_done(holder.run());
  (void)runtime.executor.run_until_done(source->stop());
}

}  // namespace

void add_lock(CLI::App& app, Exit& exit, std::vector<std::string> words) {
  auto arguments = std::make_shared<LockArguments>();
  arguments->command = std::move(words);
  CLI::App* command =
      app.add_subcommand("lock", "Run a command while it holds a lock that other machines see");
  command->footer(
      "Waits for the lock, then runs the command and exits as it does. PLUMERIA_FENCE is a number "
      "that\n"
      "grows with every grant: what the command writes to can refuse a smaller one than it has "
      "seen.\n"
      "With --range, compare these numbers only between ranges that overlap.\n"
      "While the lease cannot be renewed the command is stopped (SIGSTOP).\n"
      "After kill -9 of `plumeria lock` only the command itself is killed, not its children:\n"
      "against those, PLUMERIA_FENCE is the protection.\n"
      "  plumeria lock exclusive nightly-backup --store 192.0.2.1:7411 -- backup /srv\n"
      "Exit codes: those of the command; 3 in use (--try); 5 nobody answers; 7 the lease was lost "
      "and the\n"
      "command ended; 8 not free in time (--timeout); 126, 127 the command cannot be run.");
  command->add_option("MODE", arguments->mode, "exclusive, or shared with others that are shared")
      ->required()
      ->check(CLI::IsMember({"exclusive", "shared"}))
      ->type_name("");
  command->add_option("NAME", arguments->name, "of the lock, up to 4096 bytes")
      ->required()
      ->check(not_empty())
      ->type_name("");
  command->add_option("COMMAND", "the command and its arguments, after --")
      ->check([](const std::string&) { return "it stands after --"; })
      ->type_name("");
  add_lock_options(*command, arguments->store, arguments->table);
  command
      ->add_option("--range", arguments->range,
                   "only these bytes of it; FIRST- is all from FIRST on")
      ->check([](const std::string& text) {
        return lock::parse_range(text)
                   ? ""
                   : "a range is written like 0-4095, or 4096-; the lower number first";
      })
      ->type_name("FIRST-LAST");
  auto* timeout = command
                      ->add_option("--timeout", arguments->timeout_seconds,
                                   "how long to wait for the lock (default: for ever)")
                      ->transform(seconds_between(0, 1e9))
                      ->type_name("DURATION");
  command->add_flag("--try", arguments->is_try, "do not wait for others")->excludes(timeout);
  add_ceph_options(*command);
  command->callback([arguments, &exit] {
    if (arguments->command.empty()) throw CLI::RequiredError("COMMAND, after --,");
    int code = 0;
    run_lock(*arguments, code);
    exit = static_cast<Exit>(code);
  });
}

}  // namespace plumeria::cli
