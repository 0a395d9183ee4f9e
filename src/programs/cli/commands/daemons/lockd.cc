// plumeria lockd HOST:PORT|rados://POOL/NAME
#include "programs/cli/command.h"
#include "programs/cli/commands/commands.h"
#include "runtime/os/process/this_process.h"

namespace plumeria::cli {
namespace {

struct LockdArguments : daemon::LockdSettings {
  std::string store;
  Duration timeout = 30s;
  bool inherits_access = false;  // Standard input has what stores::hand_down_access() sends.
  daemon::LaunchOptions launch;
};

Result<Exit> run_lockd(LockdArguments& arguments, Invocation& invocation) {
  invocation.context.set_timeout(arguments.timeout);
  if (arguments.inherits_access) invocation.context.ceph.inherited = os::read_line();
  TRY(const auto store, invocation.store(arguments.store, access::Naming::lock_service));
  TRY(const int code, daemon::become_lock_server(*store, arguments, arguments.launch));
  return Exit{code};
}

}  // namespace

void add_lockd(Command parent) {
  Command command = parent.add(
      "lockd", "Run a coordinator for a store on a pool, or an additional lock server",
      "Takes over its share of the locks from the server of the store, and the others like it.\n"
      "Mounts find it by themselves. Returns when it has its share, which is when every mount has\n"
      "connected to it; the daemon stays. SIGTERM gives the locks back to the others.\n"
      "  plumeria lockd --store 192.0.2.1:7411 --tls /etc/plumeria/tls \\\n"
      "      --listen 192.0.2.2:7412\n"
      "For a store on a pool it stands for election as the coordinator, and has a share of the "
      "locks\n"
      "while another one is elected. It makes its own certificate.\n"
      "  plumeria lockd rados://plumeria/home\n");
  auto& arguments = command.runs(run_lockd);
  command
      .option("STORE,--store", "", arguments.store,
              "rados://POOL/NAME, its directory, or HOST:PORT where plumeria serve shares it "
              "(or PLUMERIA_STORE)")
      .not_empty();
  command
      .option("--listen", "ADDRESS", arguments.seat.listen,
              "address to serve at: HOST:PORT, [V6]:PORT or unix:PATH; port 0 takes a free one "
              "(default: one of 127.0.0.1, or of the address from which Ceph is reached)")
      .convert(an_address);
  command.flag("--insecure", arguments.is_insecure,
               "serve other machines without --tls: everybody who gets there takes part");
  command
      .option("--address", "ADDRESS", arguments.seat.address,
              "where mounts reach it, if that is not where it listens")
      .convert(an_address);
  command
      .option("--timeout", "DURATION", arguments.timeout,
              "how long to try to get a share, or to reach the Ceph cluster")
      .convert(seconds_between(0, 86400))
      .shows_default();
  command
      .option("--silence-limit", "DURATION", arguments.silence_limit,
              "for rados://: how long a silent mount keeps its lease if nobody wants its locks "
              "(default: 24h)")
      .convert(seconds_between(0, 1e9));
  command
      .option("--revoke-deadline", "DURATION", arguments.revoke_deadline,
              "for rados://: how long a program may keep a lock that another waits for "
              "(default: for ever)")
      .convert(seconds_between(1, 1e9));
  add_metrics_option(command, arguments.launch);
  // These are not for people: see access/pool/candidate_starter.cc.
  command.flag("--inherit-access", arguments.inherits_access, "").hidden();
  command.flag("--provisional", arguments.seat.is_provisional, "").hidden();
  command.option("--stalled-version", "", arguments.seat.vacancy.stalled_version, "").hidden();
  command.option("--challenged-term", "", arguments.seat.vacancy.challenged_term, "").hidden();
  add_launch_options(command, arguments.launch);
  add_access_options(command);
}

}  // namespace plumeria::cli
