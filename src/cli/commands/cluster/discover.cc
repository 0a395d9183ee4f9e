// plumeria discover
#include <absl/strings/escaping.h>
#include <absl/strings/str_cat.h>
#include <absl/strings/str_format.h>

#include <algorithm>
#include <cstdio>
#include <memory>

#include "access/served/discovery.h"
#include "cli/command.h"
#include "cli/output/status_report.h"
#include "net/transport.h"
#include "os/process/this_process.h"

namespace plumeria::cli {
namespace {

struct DiscoverArguments {
  double timeout_seconds = std::chrono::duration<double>(discovery_timeout).count();
  bool json = false;
};

nlohmann::json discovered_as_json(const std::vector<AnnouncedStore>& found) {
  nlohmann::json all = nlohmann::json::array();
  for (const AnnouncedStore& store : found) {
    all.push_back({{"label", store.label},
                   {"address", store.addresses.front()},
                   {"host", store.machine},
                   {"tls", store.has_tls},
                   {"protocol", store.protocol}});
  }
  return all;
}

// What strangers have announced is escaped, so that it cannot control the terminal.
std::string discovered_as_text(const std::vector<AnnouncedStore>& found) {
  std::string text;
  for (const AnnouncedStore& store : found) {
    const std::string label = store.label.empty() ? "-" : absl::Utf8SafeCHexEscape(store.label);
    const bool is_foreign = store.protocol != net::protocol_version;
    absl::StrAppendFormat(&text, "%-16s  %-21s  %-8s  %s%s\n", label, store.addresses.front(),
                          store.has_tls ? "tls" : "insecure", absl::CHexEscape(store.machine),
                          is_foreign ? "  (of another version)" : "");
  }
  return text;
}

Exit run_discover(const DiscoverArguments& arguments) {
  const auto found = discover_stores(duration_of(arguments.timeout_seconds));
  if (!found) {
    complain(absl::StrCat("cannot look for stores: ", found.error().message(),
                          "; start it, or mount by HOST:PORT"));
    return exit_of(found.error());
  }
  std::string text =
      arguments.json ? to_json_text(discovered_as_json(*found)) : discovered_as_text(*found);
  if (text.empty() && os::is_terminal(stdout)) text = "no store is announced\n";
  std::fputs(text.c_str(), stdout);
  return Exit::ok;
}

}  // namespace

void add_discover(CLI::App& app, Exit& exit) {
  auto arguments = std::make_shared<DiscoverArguments>();
  CLI::App* command = app.add_subcommand("discover", "List the served stores of the local network");
  command->footer(
      "Each line has a store's label, its address, whether it needs a certificate, and its "
      "machine.\n"
      "`plumeria mount LABEL DIR` mounts it. Both machines need avahi-daemon.\n"
      "  plumeria discover\n" +
      exit_codes());
  command->add_option("--timeout", arguments->timeout_seconds, "how long to look at most")
      ->transform(seconds_between(0.1, 3600))
      ->type_name("DURATION")
      ->capture_default_str();
  command->add_flag("--json", arguments->json, "as JSON, for programs");
  command->callback([arguments, &exit] { exit = run_discover(*arguments); });
}

}  // namespace plumeria::cli
