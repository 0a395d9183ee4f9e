// plumeria upgrade STORE
#include <absl/strings/str_cat.h>
#include <absl/strings/str_join.h>

#include "base/number.h"
#include "cli/command.h"
#include "cli/commands/commands.h"
#include "observe/visible.h"

namespace plumeria::cli {
namespace {

std::string list_of_parties(const std::vector<access::Upgrade::Party>& parties) {
  return absl::StrJoin(parties, ", ", [](std::string* text, const access::Upgrade::Party& one) {
    absl::StrAppend(text, "the ", one.role, one.name.empty() ? "" : " ",
                    observe::visible(one.name));
    if (one.lease != lock::LeaseNumber::none)
      absl::StrAppend(text, " (lease ", raw(one.lease), ")");
  });
}

std::string why_not_upgraded(const access::Upgrade& upgrade, bool is_on_pool) {
  if (upgrade.too_old.empty()) {
    return "these have leases or locks, but are not connected: " + list_of_parties(upgrade.silent) +
           "; try again when the store's server has heard from them, or has given them up";
  }
  const char* how = "";
  if (upgrade.too_old.front().role == "coordinator") {
    how = is_on_pool
              ? " (`plumeria coordinator move` replaces a coordinator that a mount has started)"
              : " (the coordinator is the server or the mount that holds the store)";
  }
  return "these are too old: " + list_of_parties(upgrade.too_old) +
         "; run this version in their place" + how;
}

Result<Exit> run_upgrade(std::string& named, Invocation& invocation) {
  TRY(const auto store, invocation.store(named, access::Naming::mount));
  TRY(const access::Upgrade upgrade, store->upgrade());
  std::string text = named + " is up to date\n";
  if (upgrade.has_changed)
    text = named + " is upgraded and up to date; earlier versions can no longer use it\n";
  if (upgrade.is_refused()) text.clear();
  if (upgrade.has_new_authority) text += "issue the certificates of its programs anew\n";
  invocation.show(text, [&](json::Coder to) {
    to.put(upgrade);
    to.put("store", store->name());
    to.put("up_to_date", !upgrade.is_refused());
    to.put("new_authority", upgrade.has_new_authority);
  });
  if (!upgrade.is_refused()) return Exit::ok;
  return fail_because(Errc::in_use,
                      named + " is not upgraded, because " +
                          why_not_upgraded(upgrade, store->traits().elects_coordinator));
}

}  // namespace

void add_upgrade(Command parent) {
  Command command = parent.add("upgrade", "Turn on the store features of this version",
                               "Run it when every machine has this version; the store may be in "
                               "use. Otherwise it names the\n"
                               "mounts and lock servers that are too old. Afterwards earlier "
                               "versions cannot use the store.\n"
                               "  plumeria upgrade /mnt\n");
  add_any_store(command, "STORE", command.runs(run_upgrade));
  add_json_flag(command);
  add_access_options(command);
}

}  // namespace plumeria::cli
