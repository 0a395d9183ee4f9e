// plumeria dashboard STORE
#include <absl/strings/str_cat.h>

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <memory>
#include <optional>
#include <utility>

#include "access/pool/ceph_access.h"
#include "access/runtime.h"
#include "base/coro/async.h"
#include "base/log/log.h"
#include "cli/admin/snapshot_place.h"
#include "cli/command.h"
#include "cli/store_reader.h"
#include "daemon/shell/http/site.h"
#include "daemon/shell/launch.h"
#include "fsck/scan/superblocks.h"
#include "lockd/election/term.h"
#include "observe/cluster_watcher.h"
#include "observe/dashboard/overview.h"
#include "os/http/executor_call.h"
#include "os/http/http_server.h"
#include "os/process/this_process.h"

namespace plumeria::cli {
namespace {

constexpr Duration dashboard_state_timeout = 2s;
constexpr Duration dashboard_disk_interval = 2s;

struct DashboardArguments {
  std::string store, listen = "127.0.0.1:7480";
  bool json = false;
  LaunchOptions launch;
};

// Keeps an Overview up to date, and serves it. The coordinator and the disk are each asked by a
// task of their own, and no request of a browser waits for either.
class Dashboard {
 public:
  Dashboard(Runtime& runtime, ClusterWatcher watcher, std::unique_ptr<StoreReader> reader)
      : runtime_(runtime),
        watcher_(std::move(watcher)),
        reader_(std::move(reader)),
        writing_state_(runtime.executor, [this] { write_state(); }) {}

  // Fails if the store does not answer now, because its name may be wrong. Later outages are shown.
  Task<Status> start(std::string address) {
    CO_TRY_STATUS(co_await reader_->open(ceph_options().timeout, tell_));
    CO_TRY(stats::ClusterView view, co_await fetch_view());
    overview_.emplace(watcher_.store(), runtime_.executor.now(), std::move(view));
    // An embedded mount does not let others read the superblock.
    const Result<format::Superblock> superblock = co_await fsck::read_superblock(reader_->disk());
    if (superblock) overview_->saw_label(superblock->label);
    co_await ask_disk();
    CO_TRY_STATUS(listen(std::move(address)));
    tasks_.spawn(watch_coordinator());
    tasks_.spawn(watch_disk());
    co_return Status();
  }

  // Requires: start() has succeeded, and the store is on a pool.
  void start_watching_pool() {
    overview_->saw_pool(runtime_.executor.now());
    tasks_.spawn(watch_pool());
  }

  const os::HttpServer& server() const { return *server_; }

 private:
  Status listen(std::string address) {
    const auto respond = [this](std::string_view path) {
      return dashboard_response(path, [this]() -> std::optional<std::string> {
        if (!writing_state_.run(dashboard_state_timeout)) return std::nullopt;
        return state_;
      });
    };
    TRY(server_, os::HttpServer::start(dashboard_http_options(std::move(address)), respond));
    return {};
  }

  void write_state() {
    state_ = overview_->to_json_text(runtime_.executor.now(), runtime_.executor.wall());
  }

  Task<Result<stats::ClusterView>> fetch_view() {
    return runtime_.pool.run([this] { return watcher_.fetch(); });
  }

  Task<void> watch_coordinator() {
    for (;;) {
      co_await sleep_for(runtime_.world(), stats::report_interval);
      Result<stats::ClusterView> view = co_await fetch_view();
      overview_->saw_view(runtime_.executor.now(), std::move(view));
    }
  }

  // A coordinator goes on answering, with every lease live, while it cannot write its view and all
  // mounts are suspended. So the object that has the view is asked as well.
  Task<void> watch_pool() {
    for (;;) {
      co_await sleep_for(runtime_.world(), stats::report_interval);
      const Result<lockd::Sighting> seen = co_await lockd::read_view(reader_->disk());
      if (seen) overview_->saw_pool(runtime_.executor.now());
    }
  }

  Task<void> ask_disk() {
    Result<disk::Usage> usage = co_await reader_->disk().usage();
    overview_->saw_space(std::move(usage));
    const TimePoint began = runtime_.executor.now();
    Result<std::vector<disk::Snapshot>> snapshots = co_await reader_->disk().list_snapshots();
    listing_took_ = runtime_.executor.now() - began;
    overview_->saw_snapshots(std::move(snapshots));
  }

  // A directory store measures the files of its snapshots to list them. Where that takes long, it
  // is asked less often.
  Task<void> watch_disk() {
    for (;;) {
      const Duration pause =
          std::clamp<Duration>(20 * listing_took_, dashboard_disk_interval, 1min);
      co_await sleep_for(runtime_.world(), pause);
      co_await ask_disk();
    }
  }

  Runtime& runtime_;
  const Tell tell_ = [](std::string_view text) { log_warning(text); };
  ClusterWatcher watcher_;  // used on a thread of the pool
  const std::unique_ptr<StoreReader> reader_;
  std::optional<Overview> overview_;
  Duration listing_took_{};
  std::string state_;  // from write_state() to the server's thread
  os::ExecutorCall writing_state_;
  std::unique_ptr<os::HttpServer> server_;
  TaskScope tasks_;
};

void announce_dashboard(Launch& launch, const DashboardArguments& arguments,
                        const os::HttpServer& server) {
  if (!server.is_on_loopback()) {
    launch.still_waits(absl::StrCat("warning: everybody who reaches ", server.address(),
                                    " can read the page, which has names of files"));
  }
  const std::string url = absl::StrCat("http://", server.address(), "/");
  const std::string message = arguments.json
                                  ? nlohmann::json{{"url", url}, {"pid", os::process_id()}}.dump()
                                  : "dashboard at " + url;
  launch.ready(message);
  if (!arguments.launch.foreground) return;
  std::printf("%s\n", message.c_str());
  std::fflush(stdout);
}

Exit run_dashboard(const DashboardArguments& arguments) {
  // A mount point only names the store, so that the page outlives that mount.
  const Result<SnapshotPlace> place = find_snapshot_place(arguments.store);
  if (!place) return complain(place.error());
  if (place->kind == SnapshotPlace::Kind::unused_store) {
    complain(place->text + " is no store that is served or mounted on this machine");
    return Exit::unreachable;
  }
  Result<ClusterWatcher> watcher = ClusterWatcher::open(place->text);
  if (!watcher) return complain(watcher.error());
  LaunchOptions launch_options = arguments.launch;
  launch_options.name = absl::StrCat("dashboard ", place->text);
  launch_options.raises_priority = false;
  std::optional<Launch> launch(std::move(launch_options));
  Runtime runtime;
  // There is nothing to finish, and the pool's thread may be waiting for a store that is away.
  runtime.on_signal([&launch](int signal) {
    if (!launch->take_signal(signal)) return;
    launch->end_if_starting(signal);
    launch.reset();  // removes the pid file
    std::_Exit(static_cast<int>(Exit::ok));
  });
  auto reader = make_reader(runtime, *place);
  if (!reader) return launch->failed(reader.error());
  Dashboard dashboard(runtime, *std::move(watcher), *std::move(reader));
  const Status started = runtime.executor.run_until_done(dashboard.start(arguments.listen));
  if (!started) launch->die(started.error());
  if (place->kind == SnapshotPlace::Kind::pool) dashboard.start_watching_pool();
  announce_dashboard(*launch, arguments, dashboard.server());
  for (;;) runtime.executor.run();
}

}  // namespace

void add_dashboard(CLI::App& app, Exit& exit) {
  auto arguments = std::make_shared<DashboardArguments>();
  CLI::App* command =
      app.add_subcommand("dashboard", "Serve a web page that shows how a store is doing");
  command->footer(
      "Prints the page's address and returns; the daemon stays until SIGTERM. The page is\n"
      "read-only, but shows names of files to everybody who can reach it.\n"
      "  plumeria dashboard 192.0.2.1:7411      # at http://127.0.0.1:7480/\n"
      "  plumeria dashboard rados://plumeria/home --listen 127.0.0.1:8080\n" +
      exit_codes());
  command
      ->add_option("STORE", arguments->store,
                   "a store that is in use, a mount point of it, HOST:PORT of its server, or "
                   "rados://POOL/NAME")
      ->required()
      ->check(not_empty())
      ->type_name("");
  command->add_option("--listen", arguments->listen, "address of the page; port 0 takes a free one")
      ->check(an_http_address())
      ->type_name("ADDR:PORT")
      ->capture_default_str();
  command->add_flag("--json", arguments->json, "print the address as JSON, for programs");
  add_launch_options(*command, arguments->launch);
  command->get_option("--nice")->description("priority, -20 (first) to 19");
  add_ceph_options(*command);
  command->callback([arguments, &exit] { exit = run_dashboard(*arguments); });
}

}  // namespace plumeria::cli
