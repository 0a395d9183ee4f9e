// plumeria dashboard STORE
#include <cstdio>

#include "programs/cli/command.h"
#include "programs/cli/commands/commands.h"
#include "runtime/os/process/this_process.h"

namespace plumeria::cli {
namespace {

struct DashboardArguments {
  std::string store, listen = "127.0.0.1:7480";
  daemon::LaunchOptions launch;
};

Result<Exit> run_dashboard(DashboardArguments& arguments, Invocation& invocation) {
  // A mount point only names the store, so that the page outlives that mount.
  TRY(const auto store, invocation.store(arguments.store, access::Naming::mount));
  const auto announce = [&](const std::string& url) {
    const auto describe = [&url](json::Coder to) {
      to.put("url", url);
      to.put("pid", os::process_id());
    };
    std::string line = invocation.wants_json ? json::write(describe) : "dashboard at " + url;
    if (arguments.launch.foreground) print(line + "\n");  // Otherwise the waiting command does.
    std::fflush(stdout);
    return line;
  };
  TRY(const int code,
      daemon::become_dashboard(*store, arguments.listen, announce, arguments.launch));
  return Exit{code};
}

}  // namespace

void add_dashboard(Command parent) {
  Command command = parent.add(
      "dashboard", "Serve a web page that shows how a store is doing",
      "Prints the page's address and returns; the daemon stays until SIGTERM. The page is\n"
      "read-only, and shows names of files only with the random secret in that address.\n"
      "  plumeria dashboard 192.0.2.1:7411      # at http://127.0.0.1:7480/SECRET/\n"
      "  plumeria dashboard rados://plumeria/home --listen 127.0.0.1:8080\n");
  auto& arguments = command.runs(run_dashboard);
  command.argument("STORE", arguments.store,
                   "a store that is in use, a mount point of it, HOST:PORT of its server, or "
                   "rados://POOL/NAME");
  command
      .option("--listen", "ADDR:PORT", arguments.listen,
              "address of the page; port 0 takes a free one")
      .check(an_http_address)
      .shows_default();
  command.flag(
      "--insecure", [] { access::allow_insecure(os::all_servers); },
      "offer the page, and use a server, on the network without TLS");
  add_json_flag(command, "print the address as JSON, for programs");
  add_launch_options(command, arguments.launch, /*raises_priority=*/false);
  add_access_options(command);
}

}  // namespace plumeria::cli
