// plumeria discover
#include <absl/strings/str_cat.h>
#include <absl/strings/str_format.h>

#include "programs/access/served/discovery.h"
#include "programs/cli/command.h"
#include "programs/cli/commands/commands.h"
#include "runtime/base/visible.h"
#include "runtime/net/transport.h"
#include "runtime/os/process/this_process.h"

namespace plumeria::cli {
namespace {

struct DiscoverArguments {
  Duration timeout = access::discovery_timeout;
};

void put_discovered(json::Coder to, const access::AnnouncedStore& store) {
  to.put("label", store.label);
  to.put("address", store.addresses.front());
  to.put("host", store.machine);
  to.put("tls", store.has_tls);
  to.put("protocol", store.protocol);
}

// What strangers have announced is escaped, so that it cannot control the terminal.
std::string discovered_as_text(const std::vector<access::AnnouncedStore>& found) {
  std::string text;
  for (const access::AnnouncedStore& store : found) {
    const std::string label = store.label.empty() ? "-" : visible(store.label);
    const bool is_foreign = store.protocol != net::protocol_version;
    absl::StrAppendFormat(&text, "%-16s  %-21s  %-8s  %s%s\n", label, store.addresses.front(),
                          store.has_tls ? "tls" : "insecure", visible(store.machine),
                          is_foreign ? "  (of another version)" : "");
  }
  return text;
}

Result<Exit> run_discover(DiscoverArguments& arguments, Invocation& invocation) {
  const auto found = access::discover_stores(arguments.timeout);
  if (!found) {
    complain(absl::StrCat("cannot look for stores: ", found.error().message(),
                          "; start it, or mount by HOST:PORT"));
    return exit_of(found.error());
  }
  std::string text = discovered_as_text(*found);
  if (text.empty() && os::is_terminal(stdout)) text = "no store is announced\n";
  return invocation.show(text, [&](json::Coder to) { to.put_each(*found, put_discovered); });
}

}  // namespace

void add_discover(Command parent) {
  Command command = parent.add(
      "discover", "List the served stores of the local network",
      "Each line has a store's label, its address, whether it needs a certificate, and its "
      "machine.\n"
      "`plumeria mount LABEL DIR` mounts it. Both machines need avahi-daemon.\n"
      "  plumeria discover\n");
  auto& arguments = command.runs(run_discover);
  command.option("--timeout", "DURATION", arguments.timeout, "how long to look at most")
      .convert(seconds_between(0.1, 3600))
      .shows_default();
  add_json_flag(command);
}

}  // namespace plumeria::cli
