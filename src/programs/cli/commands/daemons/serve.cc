// plumeria serve STORE
#include "programs/cli/command.h"
#include "programs/cli/commands/commands.h"

namespace plumeria::cli {
namespace {

struct ServeArguments : daemon::ServeSettings {
  std::string store;
  daemon::LaunchOptions launch;
};

Result<Exit> run_serve(ServeArguments& arguments, Invocation& invocation) {
  TRY(const int code,
      daemon::become_server(arguments.store, invocation.context, arguments, arguments.launch));
  return Exit{code};
}

}  // namespace

void add_serve(Command parent) {
  Command command = parent.add(
      "serve", "Serve a store to mounts of this and other machines, and be their lock server",
      "Returns when mounts can connect; the daemon stays. Stop it with SIGTERM: mounts then pause\n"
      "and go on when it is back. Clients on the network need a certificate of the same\n"
      "authority (plumeria cert); without any it serves only this machine.\n"
      "  plumeria serve /srv/store --tls /etc/plumeria/tls --listen 192.0.2.1:7411\n");
  auto& arguments = command.runs(run_serve);
  command.option("STORE", "", arguments.store, "the directory that mkfs made").required();
  command
      .option("--listen", "ADDRESS", arguments.listen,
              "address to serve at: HOST:PORT, [V6]:PORT or unix:PATH; port 0 takes a free one")
      .convert(an_address)
      .shows_default();
  command.flag("--insecure", arguments.is_insecure,
               "serve other machines without --tls: everybody who gets there reads and writes");
  command.flag("--no-announce", arguments.is_hidden, "do not let `plumeria discover` find it");
  command
      .option("--lease", "DURATION", arguments.lease,
              "how long others wait for the locks of a silent mount, 1s to 1h (default: "
              "as set by mkfs)")
      .convert(seconds_between(lease_seconds_min, lease_seconds_max));
  command
      .option("--silence-limit", "DURATION", arguments.silence_limit,
              "how long a silent mount keeps its lease if nobody wants its locks (default: 24h)")
      .convert(seconds_between(0, 1e9));
  command
      .option("--revoke-deadline", "DURATION", arguments.revoke_deadline,
              "how long a program may keep a lock that another waits for, before it loses its "
              "lease (default: for ever)")
      .convert(seconds_between(1, 1e9));
  add_metrics_option(command, arguments.launch);
  add_launch_options(command, arguments.launch);
  add_tls_option(command);
}

}  // namespace plumeria::cli
