// plumeria bench DIR, plumeria bench lock [HOST:PORT]
#include <absl/strings/str_format.h>

#include <csignal>
#include <functional>

#include "programs/cli/command.h"
#include "programs/cli/commands/commands.h"
#include "programs/cli/help.h"
#include "programs/cli/output/bench_report.h"
#include "programs/cli/output/progress_line.h"
#include "runtime/os/loop/real_world.h"
#include "runtime/os/process/signals.h"

namespace plumeria::cli {
namespace {

constexpr std::uint64_t quick_files = 400, quick_size = 16u << 20;
constexpr std::uint64_t threads_max = 1024, files_max = 100'000'000;
constexpr std::uint64_t size_min = 1u << 20, size_max = 1ull << 44;
constexpr Duration stuck_after = 3s;

struct BenchArguments {
  std::string directory;
  std::optional<std::uint64_t> files, size;
  std::uint64_t threads = 1;
  bool quick = false;
};

// Shows progress on the terminal, and stops the benchmark at the first signal. That signal ends the
// process if the file system then makes no progress, and a second one does so at once. Signals are
// blocked from construction on, and are polled.
class Watch {
 public:
  Watch() { signals_.hold(); }

  bool operator()(const bench::BenchProgress& progress) {
    show(progress);
    if (std::exchange(done_, progress.done) != progress.done) last_progress_ = clock_.now();
    if (signal_) {
      if (clock_.now() - last_progress_ > stuck_after) give_up();
      return false;
    }
    signal_ = signals_.take();
    if (!signal_) return true;
    last_progress_ = clock_.now();
    clear();
    complain("interrupted; removing what was made (once more to leave it)");
    signals_.let_through();
    return false;
  }
  void clear() { line_.erase(); }

 private:
  void show(const bench::BenchProgress& progress) {
    std::string line = absl::StrFormat("%s: %s", progress.group, progress.name);
    if (progress.all > 0)
      absl::StrAppendFormat(&line, ", %d %%", progress.done * 100 / progress.all);
    line_.show(line);
  }
  void give_up() {
    clear();
    complain("the file system does not answer; a directory plumeria-bench-… may be left");
    os::raise_after(*signal_ == SIGHUP ? SIGTERM : *signal_, 0s);
  }

  const os::RealExecutor clock_;
  ProgressLine line_{clock_};
  os::EndingSignals signals_;
  std::optional<int> signal_;
  std::uint64_t done_ = 0;
  TimePoint last_progress_{};
};

Result<Exit> run_bench(BenchArguments& arguments, Invocation& invocation) {
  if (arguments.directory.empty()) return wrong_usage("DIR is required", "plumeria bench");
  if (!access::directory_path(arguments.directory) &&
      !nearest_name(arguments.directory, {"lock"}).empty()) {
    return wrong_usage(
        "unknown command " + arguments.directory + ", and no directory; did you mean lock?",
        "plumeria bench");
  }
  bench::BenchPlan plan;
  TRY(plan.directory, access::directory_path(arguments.directory));
  plan.threads = arguments.threads;
  plan.files = arguments.files.value_or(arguments.quick ? quick_files : plan.files);
  plan.size = arguments.size.value_or(arguments.quick ? quick_size : plan.size);
  Watch watch;
  const auto figures = bench::bench_directory(plan, std::ref(watch));
  watch.clear();
  TRY_STATUS(figures);
  return invocation.show(bench_table(plan, *figures),
                         [&](json::Coder to) { put_bench(to, plan, *figures); });
}

struct BenchLockArguments {
  std::string store;
  std::string contended;  // the lock's name, in the second process
  std::uint64_t count = 20'000;
};

Result<Exit> run_bench_lock(BenchLockArguments& arguments, Invocation& invocation) {
  if (!arguments.contended.empty()) {
    bench::contend_for_lock(arguments.store, invocation.context, arguments.contended);
    return Exit::ok;
  }
  TRY(const auto store, invocation.store(arguments.store, access::Naming::lock_service));
  if (store->traits().elects_coordinator) {
    return fail(Errc::invalid, "name the address of a `plumeria lockd` that coordinates " +
                                   store->name() +
                                   ", with --tls and a certificate from `plumeria cert issue`");
  }
  TRY(const auto parts, bench::bench_locks(store->name(), store->context(), arguments.count));
  return invocation.show(bench_table(parts), [&](json::Coder to) { put_bench(to, parts); });
}

void add_bench_lock(Command parent) {
  Command command = parent.add(
      "lock", "Measure the locks of programs, beside a bare TCP round trip",
      "Takes locks in a table of its own. What another machine's server does is compared with a\n"
      "round trip on this one.\n"
      "  plumeria bench lock 127.0.0.1:7411\n");
  auto& arguments = command.runs(run_bench_lock);
  command.option("STORE", "", arguments.store, "HOST:PORT of `plumeria serve` (or PLUMERIA_STORE)");
  command
      .option("--count", "N", arguments.count,
              "locks to take singly, at least 10; scales the other parts")
      .between(std::uint64_t{10}, std::uint64_t{10'000'000})
      .shows_default();
  add_json_flag(command);
  command.option("--contend", "", arguments.contended, "").hidden();
  add_tls_option(command);
  add_cleartext_options(command);
}

}  // namespace

void add_bench(Command parent) {
  Command command = parent.add(
      "bench", "Measure a directory of any file system, or the lock service (bench lock)",
      "Works in a directory of its own in DIR and removes it at the end, also after ^C.\n"
      "Caches are left as they are: what was written is read back warm.\n"
      "  plumeria bench /mnt --quick\n"
      "  plumeria bench /mnt --threads 4 --json\n");
  auto& arguments = command.runs(run_bench);
  command.option("DIR", "", arguments.directory, "an existing directory")
      .in_usage_as("DIR")
      .not_empty();
  command.option("--files", "N", arguments.files, "number of small files (default: 4000)")
      .between(std::uint64_t{1}, files_max);
  command
      .option("--size", "SIZE", arguments.size,
              "size of the large files together, at least 1M (default: 256M)")
      .convert(size_between(size_min, size_max, 1));
  command
      .option("--threads", "N", arguments.threads,
              "how many work at a time, each on files of its own; at most 1024")
      .between(std::uint64_t{1}, threads_max)
      .shows_default();
  command.flag("--quick", arguments.quick, "400 files and 16M, for a first impression");
  add_json_flag(command);
  add_bench_lock(command);
}

}  // namespace plumeria::cli
