// plumeria serve STORE
#include <absl/strings/str_cat.h>

#include <algorithm>
#include <csignal>
#include <cstdlib>
#include <memory>

#include "access/identity.h"
#include "access/runtime.h"
#include "access/served/discovery.h"
#include "admin/server.h"
#include "base/coro/async.h"
#include "base/log/log.h"
#include "cli/admin/revocation.h"
#include "cli/command.h"
#include "cli/output/lock_report.h"
#include "cli/output/status_report.h"
#include "cli/store.h"
#include "daemon/shell/http/metrics_endpoint.h"
#include "daemon/shell/launch.h"
#include "observe/lock_server_answers.h"
#include "observe/space_watch.h"
#include "os/loop/nested_executor.h"
#include "os/net/asio_transport.h"
#include "os/process/this_process.h"
#include "serve/server.h"
#include "store/nested_disk.h"
#include "store/rados/rados_store.h"

namespace plumeria::cli {
namespace {

// Passes the listening address on when the server restarts itself after a disk error.
constexpr const char* address_variable = "PLUMERIA_SERVED_AT";

struct ServeArguments {
  std::string store, listen{os::default_listen_address}, metrics;
  bool insecure = false;
  bool no_announce = false;
  double lease_seconds = 0;            // 0: the store's own
  double revoke_deadline_seconds = 0;  // 0: none
  LaunchOptions launch;
};

// Everything that runs while the store is served. The store has an executor of its own, so that
// leases are renewed while one of its system calls waits for the host's disk.
struct Service {
  Service(Runtime& runtime, Runtime& store_runtime, OpenStore open, const ServeArguments& arguments)
      : world(runtime.world()),
        store(std::move(open)),
        store_report(report(*store.disk, store.superblock)),
        store_executor(runtime.executor, store_runtime.executor),
        disk(store_executor, *store.disk),
        transport(runtime.executor, runtime.random,
                  secured({.identity = store.disk->identity(),
                           .connections_max = connections_max(),
                           .listens_in_the_clear = arguments.insecure})),
        server(runtime.world(), disk, transport, options(store, arguments)),
        admin(
            runtime.executor, transport, [this] { return status(); },
            [this](const nlohmann::json& asked) {
              return page_to_json(server.locks().program_locks(list_question(asked)));
            }),
        stop(runtime.executor) {
    answer_revocations(admin, server.locks());
    answer_about_cluster(admin, world, [this] {
      return LockServerRole{.coordinator = &server.locks(),
                            .status = [this] { return server.status(); }};
    });
  }

  // Connections must not take the descriptors that the store's files need.
  static std::size_t connections_max() {
    return std::min(os::AsioTransport::Options().connections_max, os::open_files_max() / 2);
  }
  static serve::ServerOptions options(const OpenStore& store, const ServeArguments& arguments) {
    serve::ServerOptions options;
    options.log_size = store.superblock.log_size;
    options.geometry = store.superblock.geometry;
    options.history = store.disk.get();
    options.incarnation = store.disk->incarnation();
    options.lease_duration = std::chrono::milliseconds(store.superblock.lease_milliseconds);
    if (arguments.lease_seconds > 0) {
      options.lease_duration = duration_of(arguments.lease_seconds);
    }
    options.program_deadline = duration_of(arguments.revoke_deadline_seconds);
    return options;
  }
  nlohmann::json status() {
    if (store_executor.is_inner_paused()) store_report = report(*store.disk, store.superblock);
    nlohmann::json status{{"what", absl::StrCat("server of ", store.disk->path(), " at ", address)},
                          {"pid", os::process_id()},
                          {"address", address},
                          {"store", store_report},
                          {"server", report(server.status())}};
    report_space(space_watch, status);
    report_warnings(server.locks(), status);
    return status;
  }
  DaemonSample metrics_sample() {
    return {.coordinator = CoordinatorSample{.status = server.status(),
                                             .clients = cluster_view_of(server.locks()).clients,
                                             .serves_disk = true},
            .space = space_watch->space()};
  }

  const World world;
  OpenStore store;
  nlohmann::json store_report;  // the latest, for a status that is asked while the store blocks
  os::NestedExecutor store_executor;
  stores::NestedDisk disk;
  os::AsioTransport transport;
  serve::Server server;
  AdminServer admin;
  std::optional<SpaceWatch> space_watch;  // while it serves
  Event stop;
  bool stop_asked = false;
  bool announces = false;
  std::string address;
};

Task<Status> stop_cleanly(Service& service) {
  CO_TRY_STATUS(co_await service.server.stop());
  Task<Status> closing =
      service.store_executor.run([&service] { return service.store.disk->close(); });
  co_return co_await closing;
}

Task<Status> announce_end(Service& service) {
  return service.store_executor.run([&service] {
    service.store.disk->ending();
    return Task<Status>::ready();
  });
}

// Starts the server, serves until a stop is requested, and stops it. A failed start leaves the
// store marked unclean on purpose, so that the next start replays the remaining logs.
Task<Status> serve_until_asked(Service& service, Launch& launch, MetricsEndpoint& metrics,
                               std::string listen) {
  CO_TRY_STATUS(co_await service.server.start());
  const Status may_serve = check_may_serve(listen, /*is_reached_there=*/false);
  Result<std::string> address =
      may_serve ? service.transport.listen(listen) : fail(may_serve.error());
  if (!address) {
    CO_TRY_STATUS(co_await stop_cleanly(service));
    Error error = std::move(address).error();
    if (error.code == Errc::not_permitted) error.what += " (see --tls and --insecure)";
    co_return fail(std::move(error));
  }
  service.address = *address;
  const std::string& store = service.store.disk->path();
  service.space_watch.emplace(service.world, service.disk, store);
  take_over(admin_address(store));
  AdminServer::listen_for(service.transport, store, admin_address(store));
  metrics.offer([&service] { return service.metrics_sample(); });
  launch.ready(absl::StrCat("serving ", service.store.disk->path(), " at ", service.address));
  std::unique_ptr<os::Announcement> announcement;
  if (service.announces) {
    announcement = announce_store(service.store.superblock.label, listen, service.address);
  }
  while (!service.stop_asked) co_await service.stop.next();
  announcement.reset();
  log_info("stopping");
  service.space_watch->stop();
  metrics.stop();
  (void)co_await announce_end(service);
  const Status stopped = co_await stop_cleanly(service);
  co_await service.admin.ended(service.world, stopped);
  co_return stopped;
}

Exit run_serve(const ServeArguments& arguments) {
  if (stores::is_rados_url(arguments.store)) {
    complain(absl::StrCat(arguments.store, " needs no server: mount it on each machine with ",
                          "`plumeria mount ", arguments.store,
                          " DIR` (see also plumeria-lockd(1))"));
    return Exit::usage;
  }
  auto path = directory_path(arguments.store);
  if (!path && !Launch::is_next_life()) return complain(path.error());
  LaunchOptions launch_options = arguments.launch;
  launch_options.name = absl::StrCat("serve ", path ? *path : arguments.store);
  Launch launch(launch_options);
  if (launch.is_again()) path = directory_path(arguments.store);  // It may be there by now.
  if (!path) launch.begin_again(path.error());
  Runtime runtime, store_runtime;
  const auto failed = [&launch](const Error& error) {
    if (launch.is_again()) launch.begin_again(error);
    return launch.failed(error);
  };
  MetricsEndpoint metrics(runtime.executor);
  const Status listening = metrics.listen(arguments.metrics);
  if (!listening) return failed(listening.error());
  auto store =
      open_store(store_runtime, *path, /*read_only=*/false, /*had_broken=*/launch.is_again());
  if (!store) return failed(store.error());
  Service service(runtime, store_runtime, std::move(*store), arguments);
  service.announces = !arguments.no_announce;
  service.store.disk->keep_ballast();
  // When the disk breaks, the server restarts instead of returning errors, which would make mounts
  // lose data. They wait for the new server and resend what no flush has covered. All logs are
  // replayed, as after a power cut.
  service.store.disk->on_broken([&launch, &service](const Error& error) {
    service.store_executor.pause_outer();
    const bool is_starting = service.address.empty() && !launch.is_again();
    if (service.stop_asked || is_starting) launch.die(error);
    if (!service.address.empty()) os::pass_on_variable(address_variable, service.address);
    launch.begin_again(error);
  });
  const char* const served_at = launch.is_again() ? std::getenv(address_variable) : nullptr;
  runtime.on_signal([&launch, &service](int signal) {
    if (!launch.take_signal(signal)) return;
    launch.end_if_starting(signal);
    service.stop_asked = true;
    service.stop.notify_all();
  });
  const Status ended = runtime.executor.run_until_done(serve_until_asked(
      service, launch, metrics, served_at == nullptr ? arguments.listen : std::string(served_at)));
  if (!ended && !service.stop_asked) return failed(ended.error());
  if (!ended) return launch.failed(ended.error());
  return Exit::ok;
}

}  // namespace

void add_serve(CLI::App& app, Exit& exit) {
  auto arguments = std::make_shared<ServeArguments>();
  CLI::App* command = app.add_subcommand(
      "serve", "Serve a store to mounts of this and other machines, and be their lock server");
  command->footer(
      "Returns when mounts can connect; the daemon stays. Stop it with SIGTERM: mounts then pause\n"
      "and go on when it is back. Clients on the network need a certificate of the same\n"
      "authority (plumeria cert); without any it serves only this machine.\n"
      "  plumeria serve /srv/store --tls /etc/plumeria/tls --listen 192.0.2.1:7411\n" +
      exit_codes());
  command->add_option("STORE", arguments->store, "the directory that mkfs made")
      ->required()
      ->type_name("");
  command
      ->add_option(
          "--listen", arguments->listen,
          "address to serve at: HOST:PORT, [V6]:PORT or unix:PATH; port 0 takes a free one")
      ->check(an_address())
      ->type_name("ADDRESS")
      ->capture_default_str();
  command->add_flag(
      "--insecure", arguments->insecure,
      "serve other machines without --tls: everybody who gets there reads and writes");
  command->add_flag("--no-announce", arguments->no_announce,
                    "do not let `plumeria discover` find it");
  command
      ->add_option("--lease", arguments->lease_seconds,
                   "how long a mount may be silent before its lease expires, 1s to 1h (default: "
                   "as set by mkfs)")
      ->transform(seconds_between(lease_seconds_min, lease_seconds_max))
      ->type_name("DURATION");
  command
      ->add_option("--revoke-deadline", arguments->revoke_deadline_seconds,
                   "how long a program may keep a lock that another waits for, before it loses its "
                   "lease (default: for ever)")
      ->transform(seconds_between(1, 1e9))
      ->type_name("DURATION");
  add_metrics_option(*command, arguments->metrics);
  add_launch_options(*command, arguments->launch);
  command->callback([arguments, &exit] { exit = run_serve(*arguments); });
}

}  // namespace plumeria::cli
