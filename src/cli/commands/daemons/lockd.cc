// plumeria lockd HOST:PORT|rados://POOL/NAME
#include <absl/strings/str_cat.h>

#include <memory>

#include "access/identity.h"
#include "access/pool/ceph_access.h"
#include "access/runtime.h"
#include "access/served/contact.h"
#include "admin/server.h"
#include "base/coro/async.h"
#include "base/log/log.h"
#include "cli/admin/lock_store.h"
#include "cli/command.h"
#include "cli/output/lock_report.h"
#include "cli/output/status_report.h"
#include "daemon/candidate_daemon.h"
#include "daemon/shell/http/metrics_endpoint.h"
#include "daemon/shell/launch.h"
#include "lockd/members/member.h"
#include "observe/lock_server_answers.h"
#include "os/net/asio_transport.h"
#include "os/process/this_process.h"

namespace plumeria::cli {
namespace {

struct LockdArguments {
  std::string store, listen, address, metrics;
  bool insecure = false;
  double timeout = 30, revoke_deadline = 0;  // seconds
  bool is_provisional = false;
  serve::Vacancy vacancy;
  LaunchOptions launch;
};

nlohmann::json status(const lockd::Member& member, const LockdArguments& arguments,
                      const std::string& address) {
  return {{"what", absl::StrCat("lock server at ", address, " beside ", arguments.store)},
          {"pid", os::process_id()},
          {"address", address},
          {"member", report(member.status())}};
}

// Starts the lock server, serves until a stop is requested, and stops it.
Task<Status> serve_until_asked(Runtime& runtime, Launch& launch, const LockdArguments& arguments,
                               Event& stop, const bool& stop_asked) {
  MetricsEndpoint metrics(runtime.executor);
  CO_TRY_STATUS(metrics.listen(arguments.metrics));
  os::AsioTransport transport(
      runtime.executor, runtime.random,
      secured({.retry_max = reconnect_pause_max, .listens_in_the_clear = arguments.insecure}));
  Result<std::string> listening = transport.listen(arguments.listen);
  if (!listening) {
    Error error = std::move(listening).error();
    if (error.code == Errc::not_permitted) error.what += " (see --tls and --insecure)";
    co_return fail(std::move(error));
  }
  const std::string address = arguments.address.empty() ? *listening : arguments.address;
  CO_TRY(const os::Place place, os::parse_address(address));
  if (os::is_any_host(place.host)) {
    co_return fail(Errc::invalid, absl::StrCat("mounts cannot find this server at ", address,
                                               ": say with --address where they can"));
  }
  CO_TRY_STATUS(check_may_serve(address, /*is_reached_there=*/true));
  const net::PeerId coordinator = transport.connect(arguments.store);
  lockd::Member member(runtime.world(), transport, coordinator, {.address = address});
  AdminServer admin(
      runtime.executor, transport, [&] { return status(member, arguments, address); },
      [&](const nlohmann::json& asked) {
        return page_to_json(member.program_locks(list_question(asked)));
      });
  answer_about_cluster(admin, runtime.world(),
                       [&member] { return LockServerRole{.member = &member}; });
  member.start();
  const Duration timeout = duration_of(arguments.timeout);
  const Tell tell = [&launch](std::string_view text) { launch.still_waits(text); };
  CO_TRY_STATUS(co_await meet(runtime.world(), transport, coordinator, timeout, tell));
  CO_TRY_STATUS(co_await member.taken_in(timeout));
  metrics.offer([&member] { return DaemonSample{.member = member.status()}; });
  launch.ready(absl::StrCat("lock server at ", address, " for ", arguments.store));
  while (!stop_asked) co_await stop.next();
  log_info("leaving");
  metrics.stop();
  const Status left = co_await member.leave();
  co_await admin.ended(runtime.world(), left);
  co_return left;
}

Exit run_member(const LockdArguments& arguments) {
  LaunchOptions launch_options = arguments.launch;
  launch_options.name = absl::StrCat("lockd ", arguments.store);
  Launch launch(launch_options);
  Runtime runtime;
  Event stop(runtime.executor);
  bool stop_asked = false;
  runtime.on_signal([&](int signal) {
    if (!launch.take_signal(signal)) return;
    launch.end_if_starting(signal);
    stop_asked = true;
    stop.notify_all();
  });
  const Status ended = runtime.executor.run_until_done(
      serve_until_asked(runtime, launch, arguments, stop, stop_asked));
  if (!ended) return launch.failed(ended.error());
  return Exit::ok;
}

Exit run_lockd(LockdArguments arguments) {
  const Result<Target> store = lock_store(arguments.store);
  if (!store) return complain(store.error());
  arguments.store = store->text;
  if (store->kind != Target::Kind::pool) {
    if (arguments.revoke_deadline > 0) {
      complain("--revoke-deadline is for a store on a pool; give it to `plumeria serve` instead");
      return Exit::usage;
    }
    if (arguments.listen.empty()) arguments.listen = "127.0.0.1:0";
    return run_member(arguments);
  }
  if (arguments.insecure) {
    complain("--insecure is not for a store on a pool, whose coordinator always uses TLS");
    return Exit::usage;
  }
  return run_pool_lockd({.url = arguments.store,
                         .listen = arguments.listen,
                         .address = arguments.address,
                         .metrics = arguments.metrics,
                         .timeout = duration_of(arguments.timeout),
                         .program_deadline = duration_of(arguments.revoke_deadline),
                         .is_provisional = arguments.is_provisional,
                         .vacancy = arguments.vacancy},
                        arguments.launch);
}

}  // namespace

void add_lockd(CLI::App& app, Exit& exit) {
  auto arguments = std::make_shared<LockdArguments>();
  CLI::App* command = app.add_subcommand(
      "lockd", "Run a coordinator for a store on a pool, or an additional lock server");
  command->footer(
      "Takes over its share of the locks from the server of the store, and the others like it.\n"
      "Mounts find it by themselves. Returns when it has its share, which is when every mount has\n"
      "connected to it; the daemon stays. SIGTERM gives the locks back to the others.\n"
      "  plumeria lockd --store 192.0.2.1:7411 --tls /etc/plumeria/tls --listen 192.0.2.2:7412\n"
      "For a store on a pool it stands for election as the coordinator, and has a share of the "
      "locks\n"
      "while another one is elected. It makes its own certificate.\n"
      "  plumeria lockd rados://plumeria/home\n" +
      exit_codes());
  command
      ->add_option("STORE,--store", arguments->store,
                   "rados://POOL/NAME, its directory, or HOST:PORT where plumeria serve shares it "
                   "(or PLUMERIA_STORE)")
      ->check(not_empty())
      ->type_name("");
  command
      ->add_option(
          "--listen", arguments->listen,
          "address to serve at: HOST:PORT, [V6]:PORT or unix:PATH; port 0 takes a free one "
          "(default: one of 127.0.0.1, or of the address from which Ceph is reached)")
      ->check(an_address())
      ->type_name("ADDRESS");
  command->add_flag("--insecure", arguments->insecure,
                    "serve other machines without --tls: everybody who gets there takes part");
  command
      ->add_option("--address", arguments->address,
                   "where mounts reach it, if that is not where it listens")
      ->check(an_address())
      ->type_name("ADDRESS");
  command
      ->add_option("--timeout", arguments->timeout,
                   "how long to try to get a share, or to reach the Ceph cluster")
      ->transform(seconds_between(0, 86400))
      ->type_name("DURATION")
      ->capture_default_str();
  command
      ->add_option("--revoke-deadline", arguments->revoke_deadline,
                   "for rados://: how long a program may keep a lock that another waits for "
                   "(default: for ever)")
      ->transform(seconds_between(1, 1e9))
      ->type_name("DURATION");
  add_metrics_option(*command, arguments->metrics);
  // These are not for people: see candidate_arguments().
  command->add_flag_callback("--inherit-access", inherit_ceph_access)->group("");
  command->add_flag("--provisional", arguments->is_provisional)->group("");
  command->add_option("--stalled-version", arguments->vacancy.stalled_version)->group("");
  command->add_option("--challenged-term", arguments->vacancy.challenged_term)->group("");
  add_launch_options(*command, arguments->launch);
  add_ceph_options(*command);
  command->callback([arguments, &exit] { exit = run_lockd(*arguments); });
}

}  // namespace plumeria::cli
