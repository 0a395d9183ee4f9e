// plumeria top [DIR|STORE]
#include <algorithm>
#include <cstdio>

#include "programs/access/local/mounts.h"
#include "programs/cli/command.h"
#include "programs/cli/commands/commands.h"
#include "programs/cli/output/top_report.h"
#include "programs/observe/cluster_watcher.h"
#include "runtime/base/visible.h"
#include "runtime/os/process/screen.h"
#include "runtime/os/process/this_process.h"

namespace plumeria::cli {
namespace {

struct TopArguments {
  std::string target;
  Duration interval = 1s;
  std::optional<std::uint64_t> count;
};

// Prints one report after the other. A later one that cannot be had is skipped.
Exit print_reports(admin::Inquiry& inquiry, const TopArguments& arguments, bool as_json) {
  observe::ClusterWatcher watcher(inquiry);
  const std::uint64_t count = arguments.count.value_or(1);
  const std::size_t columns = os::output_columns();
  Exit exit = Exit::ok;
  for (std::uint64_t made = 0; count == 0 || made < count; ++made) {
    if (made > 0) inquiry.pause(arguments.interval);
    const Result<stats::ClusterView> view = watcher.fetch_after_election(made == 0);
    exit = view ? Exit::ok : complain(view.error());
    if (!view && made == 0) break;
    if (!view) continue;
    const std::string text = !as_json ? (made > 0 ? "\n" : "") + top_text(*view, SIZE_MAX, columns)
                             : count == 1 ? top_json(*view, json::Layout::indented)
                                          : top_json(*view, json::Layout::line) + "\n";
    if (std::fputs(text.c_str(), stdout) < 0 || std::fflush(stdout) != 0) return Exit::failed;
  }
  return exit;
}

Exit show_live(admin::Inquiry& inquiry, const TopArguments& arguments) {
  observe::ClusterWatcher watcher(inquiry);
  Result<stats::ClusterView> view = watcher.fetch_after_election(/*refresh=*/false);
  if (!view) return complain(view.error());
  os::Screen screen;
  for (std::uint64_t made = 1;; ++made) {
    screen.show(
        view ? top_text(*view, std::max<std::size_t>(screen.rows(), 2) - 1, os::output_columns())
             : visible(view.error().message()) + "\nTrying again.\n");
    if (made == arguments.count || !screen.pause(arguments.interval)) break;
    view = watcher.fetch();
  }
  return Exit::ok;
}

Result<Exit> run_top(TopArguments& arguments, Invocation& invocation) {
  if (arguments.target.empty()) {
    TRY(arguments.target, access::default_target());
  }
  TRY(const auto inquiry, access::inquire_at(arguments.target, invocation.context));
  if (os::is_terminal(stdout) && !invocation.wants_json) return show_live(*inquiry, arguments);
  return print_reports(*inquiry, arguments, invocation.wants_json);
}

}  // namespace

void add_top(Command parent) {
  Command command = parent.add(
      "top", "Show operations, latencies, contention and waiting calls, live",
      "Given a store, the figures are those of all its mounts; given a mount, they are its own.\n"
      "On a terminal it runs until q or ^C. Otherwise, and with --json, it prints one report.\n"
      "  plumeria top /mnt\n"
      "  plumeria top 192.0.2.1:7411 --json\n");
  auto& arguments = command.runs(run_top);
  command
      .option("TARGET", "", arguments.target,
              "a path in a mount, a store, HOST:PORT, or rados://POOL/NAME (default: the "
              "mount of the working directory, PLUMERIA_STORE, or the only mount)")
      .not_empty();
  add_json_flag(command);
  command.option("--interval", "DURATION", arguments.interval, "the time between two reports")
      .convert(seconds_between(0.1, 86400))
      .shows_default();
  command.option("-n,--count", "N", arguments.count, "end after so many reports; 0: never");
  add_access_options(command);
}

}  // namespace plumeria::cli
