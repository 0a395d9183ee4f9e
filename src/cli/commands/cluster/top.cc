// plumeria top [DIR|STORE]
#include <cstdio>
#include <cstdlib>
#include <memory>
#include <optional>

#include "access/pool/ceph_access.h"
#include "admin/stats_json.h"
#include "base/coro/async.h"
#include "cli/command.h"
#include "cli/output/status_report.h"
#include "cli/output/top_report.h"
#include "cli/output/visible.h"
#include "fuse/connection/mount_table.h"
#include "observe/cluster_watcher.h"
#include "os/file/host_path.h"
#include "os/process/screen.h"
#include "os/process/this_process.h"

namespace plumeria::cli {
namespace {

// How long a report waits for a new coordinator of a store on a pool.
constexpr Duration top_election_timeout = 10s, top_look_again = 200ms;

struct TopArguments {
  std::string target;
  bool json = false;
  double interval_seconds = 1;
  std::optional<std::uint64_t> count;
};

Result<std::string> default_top_target() {
  const std::string here = fuse::mount_point_above(os::normal_path("."));
  if (!here.empty()) return here;
  const char* const store = std::getenv("PLUMERIA_STORE");
  if (store != nullptr && *store != '\0') return std::string(store);
  const std::vector<fuse::MountEntry> mounts = fuse::all_mounts();
  if (mounts.size() == 1) return mounts.front().directory;
  return fail(Errc::invalid, mounts.empty() ? "nothing is mounted here: name a store"
                                            : "there are several mounts: name one, or a store");
}

Result<stats::ClusterView> fetch_after_election(ClusterWatcher& watcher, os::RealExecutor& executor,
                                                bool refresh) {
  for (const TimePoint last = executor.now() + top_election_timeout;;) {
    Result<stats::ClusterView> view = watcher.fetch(refresh);
    if (view || view.error().code != Errc::again) return view;
    if (executor.now() >= last) return fail(Errc::unavailable, view.error().message());
    executor.run_until_done(sleep_until(executor, executor.now() + top_look_again));
  }
}

// Prints one report after the other. A later one that cannot be had is skipped.
Exit print_reports(ClusterWatcher& watcher, const TopArguments& arguments) {
  os::RealExecutor executor;
  const std::uint64_t count = arguments.count.value_or(1);
  Exit exit = Exit::ok;
  for (std::uint64_t made = 0; count == 0 || made < count; ++made) {
    if (made > 0) {
      executor.run_until_done(
          sleep_until(executor, executor.now() + duration_of(arguments.interval_seconds)));
    }
    const Result<stats::ClusterView> view = fetch_after_election(watcher, executor, made == 0);
    exit = view ? Exit::ok : complain(view.error());
    if (!view && made == 0) break;
    if (!view) continue;
    const std::string text = !arguments.json ? (made > 0 ? "\n" : "") + top_text(*view)
                             : count == 1    ? to_json_text(top_json(*view))
                                             : codec::to_line(top_json(*view)) + "\n";
    if (std::fputs(text.c_str(), stdout) < 0 || std::fflush(stdout) != 0) return Exit::failed;
  }
  return exit;
}

Exit show_live(ClusterWatcher& watcher, const TopArguments& arguments) {
  os::RealExecutor executor;
  Result<stats::ClusterView> view = fetch_after_election(watcher, executor, /*refresh=*/false);
  if (!view) return complain(view.error());
  os::Screen screen;
  for (std::uint64_t made = 1;; ++made) {
    screen.show(view ? top_text(*view, std::max<std::size_t>(screen.rows(), 2) - 1)
                     : visible(view.error().message()) + "\nTrying again.\n");
    if (made == arguments.count || !screen.pause(duration_of(arguments.interval_seconds))) break;
    view = watcher.fetch();
  }
  return Exit::ok;
}

Exit run_top(const TopArguments& arguments) {
  const Result<std::string> target =
      arguments.target.empty() ? default_top_target() : Result<std::string>(arguments.target);
  if (!target) return complain(target.error());
  Result<ClusterWatcher> watcher = ClusterWatcher::open(*target);
  if (!watcher) return complain(watcher.error());
  return os::is_terminal(stdout) && !arguments.json ? show_live(*watcher, arguments)
                                                    : print_reports(*watcher, arguments);
}

}  // namespace

void add_top(CLI::App& app, Exit& exit) {
  auto arguments = std::make_shared<TopArguments>();
  CLI::App* command =
      app.add_subcommand("top", "Show operations, latencies, contention and waiting calls, live");
  command->footer(
      "Given a store, the figures are those of all its mounts; given a mount, they are its own.\n"
      "On a terminal it runs until q or ^C. Otherwise, and with --json, it prints one report.\n"
      "  plumeria top /mnt\n"
      "  plumeria top 192.0.2.1:7411 --json\n" +
      exit_codes());
  command
      ->add_option("TARGET", arguments->target,
                   "a path in a mount, a store, HOST:PORT, or rados://POOL/NAME (default: the "
                   "mount of the working directory, PLUMERIA_STORE, or the only mount)")
      ->check(not_empty())
      ->type_name("");
  command->add_flag("--json", arguments->json, "as JSON, for programs");
  command->add_option("--interval", arguments->interval_seconds, "the time between two reports")
      ->transform(seconds_between(0.1, 86400))
      ->type_name("DURATION")
      ->capture_default_str();
  command->add_option("-n,--count", arguments->count, "end after so many reports; 0: never")
      ->check(CLI::NonNegativeNumber.description(""))
      ->type_name("N");
  add_ceph_options(*command);
  command->callback([arguments, &exit] { exit = run_top(*arguments); });
}

}  // namespace plumeria::cli
