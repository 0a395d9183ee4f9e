// plumeria lockd --store HOST:PORT
#include <absl/strings/str_cat.h>

#include <memory>

#include "base/async.h"
#include "base/log.h"
#include "cli/admin/admin.h"
#include "cli/admin/contact.h"
#include "cli/admin/lock_store.h"
#include "cli/command.h"
#include "cli/launch.h"
#include "cli/output/lock_report.h"
#include "cli/output/status_report.h"
#include "cli/runtime.h"
#include "cli/security.h"
#include "lockd/member.h"
#include "os/net/asio_transport.h"
#include "os/process/this_process.h"

namespace plumeria::cli {
namespace {

struct LockdArguments {
  std::string store, listen = "127.0.0.1:0", address;
  bool insecure = false;
  double timeout = 30;  // seconds
  LaunchOptions launch;
};

// 0.0.0.0 and [::] can be listened at, but clients cannot connect to them.
bool is_any_address(const std::string& address) {
  const std::string host = address.substr(0, address.rfind(':'));
  return host == "0.0.0.0" || host == "[::]";
}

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
  if (is_any_address(address)) {
    co_return fail(Errc::invalid, absl::StrCat("mounts cannot find this server at ", address,
                                               ": say with --address where they can"));
  }
  CO_TRY_STATUS(check_may_serve(address, /*is_reached_there=*/true));
  const net::PeerId coordinator = transport.connect(arguments.store);
  lockd::Member member(runtime.world(), transport, coordinator, {.address = address});
  AdminServer admin(
      transport, [&] { return status(member, arguments, address); },
      [&](const nlohmann::json& asked) {
        return page_to_json(member.program_locks(list_question(asked)));
      });
  member.start();
  const auto timeout = std::chrono::milliseconds(static_cast<int>(arguments.timeout * 1000));
  const Tell tell = [&launch](std::string_view text) { launch.still_waits(text); };
  CO_TRY_STATUS(co_await meet(runtime.world(), transport, coordinator, timeout, tell));
  CO_TRY_STATUS(co_await member.taken_in(timeout));
  launch.ready(absl::StrCat("lock server at ", address, " for ", arguments.store));
  while (!stop_asked) co_await stop.next();
  log_info("leaving");
  const Status left = co_await member.leave();
  co_await admin.ended(runtime.world(), left);
  co_return left;
}

Exit run_lockd(LockdArguments arguments) {
  auto address = lock_store(arguments.store);
  if (!address) return complain(address.error());
  arguments.store = *address;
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

CLI::Validator address_check() {
  return CLI::Validator(
      [](std::string& text) {
        const Status is_address = os::check_address(text);
        return is_address ? std::string() : is_address.error().what;
      },
      "");
}

}  // namespace

void add_lockd(CLI::App& app, Exit& exit) {
  auto arguments = std::make_shared<LockdArguments>();
  CLI::App* command =
      app.add_subcommand("lockd", "Run an additional lock server for a served store");
  command->footer(
      "Takes over its share of the locks from the server of the store, and the others like it.\n"
      "Mounts find it by themselves. Returns when it has its share, which is when every mount has\n"
      "connected to it; the daemon stays. SIGTERM gives the locks back to the others.\n"
      "  plumeria lockd --store 192.0.2.1:7411 --tls /etc/plumeria/tls --listen 192.0.2.2:7412\n" +
      exit_codes());
  command
      ->add_option("--store", arguments->store,
                   "its directory, or HOST:PORT where plumeria serve shares it (or PLUMERIA_STORE)")
      ->check(not_empty())
      ->type_name("STORE|HOST:PORT");
  command
      ->add_option(
          "--listen", arguments->listen,
          "address to serve at: HOST:PORT, [V6]:PORT or unix:PATH; port 0 takes a free one")
      ->check(address_check())
      ->type_name("ADDRESS")
      ->capture_default_str();
  command->add_flag("--insecure", arguments->insecure,
                    "serve other machines without --tls: everybody who gets there takes part");
  command
      ->add_option("--address", arguments->address,
                   "where mounts reach it, if that is not where it listens")
      ->check(address_check())
      ->type_name("ADDRESS");
  command->add_option("--timeout", arguments->timeout, "how long to try to get a share")
      ->check(seconds_between(0, 86400))
      ->type_name("SECONDS")
      ->capture_default_str();
  add_launch_options(*command, arguments->launch);
  command->callback([arguments, &exit] { exit = run_lockd(*arguments); });
}

}  // namespace plumeria::cli
