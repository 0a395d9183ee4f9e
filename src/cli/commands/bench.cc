// plumeria bench DIR
#include <absl/strings/str_format.h>

#include <csignal>
#include <cstdio>
#include <functional>
#include <memory>
#include <optional>
#include <utility>

#include "access/programs/lock_bench.h"
#include "access/runtime.h"
#include "cli/command.h"
#include "cli/output/bench_report.h"
#include "cli/output/status_report.h"
#include "os/bench/directory_bench.h"
#include "os/process/signals.h"
#include "os/process/this_process.h"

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
  bool json = false, quick = false;
};

// Shows progress on the terminal, and stops the benchmark at the first signal. That signal ends the
// process if the file system then makes no progress, and a second one does so at once. Signals are
// blocked from construction on, and are polled.
class Watch {
 public:
  Watch() : on_terminal_(os::is_terminal(stderr)) { signals_.hold(); }
  ~Watch() { clear(); }
  Watch(const Watch&) = delete;
  Watch& operator=(const Watch&) = delete;

  bool operator()(const os::BenchProgress& progress) {
    if (on_terminal_) show(progress);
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
  void clear() const {
    if (on_terminal_) std::fputs("\r\033[K", stderr);
  }

 private:
  static void show(const os::BenchProgress& progress) {
    std::string line = absl::StrFormat("%s: %s", progress.group, progress.name);
    if (progress.all > 0)
      absl::StrAppendFormat(&line, ", %d %%", progress.done * 100 / progress.all);
    std::fprintf(stderr, "\r\033[K%s", line.c_str());
  }
  void give_up() const {
    clear();
    complain("the file system does not answer; a directory plumeria-bench-… may be left");
    os::raise_after(*signal_ == SIGHUP ? SIGTERM : *signal_, 0s);
  }

  const bool on_terminal_;
  const os::RealExecutor clock_;
  os::EndingSignals signals_;
  std::optional<int> signal_;
  std::uint64_t done_ = 0;
  TimePoint last_progress_{};
};

Exit run_bench(const BenchArguments& arguments) {
  auto path = directory_path(arguments.directory);
  if (!path) return complain(path.error());
  os::BenchPlan plan;
  plan.directory = *path;
  plan.threads = arguments.threads;
  plan.files = arguments.files.value_or(arguments.quick ? quick_files : plan.files);
  plan.size = arguments.size.value_or(arguments.quick ? quick_size : plan.size);
  Watch watch;
  const auto figures = os::bench_directory(plan, std::ref(watch));
  watch.clear();
  if (!figures) return complain(figures.error());
  const std::string text =
      arguments.json ? to_json_text(bench_report(plan, *figures)) : bench_table(plan, *figures);
  std::fputs(text.c_str(), stdout);
  return Exit::ok;
}

}  // namespace

void add_bench(CLI::App& app, Exit& exit) {
  auto arguments = std::make_shared<BenchArguments>();
  CLI::App* command = app.add_subcommand(
      "bench", "Measure a directory of any file system, or the lock service (bench lock)");
  command->footer(
      "Works in a directory of its own in DIR and removes it at the end, also after ^C.\n"
      "Caches are left as they are: what was written is read back warm.\n"
      "  plumeria bench /mnt --quick\n"
      "  plumeria bench /mnt --threads 4 --json\n" +
      exit_codes());
  command->add_option("DIR", arguments->directory, "an existing directory")
      ->check(not_empty())
      ->type_name("");
  command->add_option("--files", arguments->files, "number of small files (default: 4000)")
      ->check(CLI::Range(std::uint64_t{1}, files_max))
      ->type_name("N");
  command
      ->add_option("--size", arguments->size,
                   "size of the large files together, at least 1M (default: 256M)")
      ->transform(size_between(size_min, size_max, 1))
      ->type_name("BYTES");
  command
      ->add_option("--threads", arguments->threads,
                   "how many work at a time, each on files of its own")
      ->check(CLI::Range(std::uint64_t{1}, threads_max))
      ->type_name("N")
      ->capture_default_str();
  command->add_flag("--quick", arguments->quick, "400 files and 16M, for a first impression");
  command->add_flag("--json", arguments->json, "as JSON, for programs");
  add_bench_lock(*command, exit);
  command->callback([arguments, command, &exit] {
    if (!command->get_subcommands().empty()) return;
    if (arguments->directory.empty()) throw CLI::RequiredError("DIR");
    exit = run_bench(*arguments);
  });
}

}  // namespace plumeria::cli
