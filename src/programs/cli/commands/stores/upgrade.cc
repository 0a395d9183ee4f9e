// plumeria upgrade STORE
#include "programs/cli/command.h"
#include "programs/cli/commands/commands.h"
#include "programs/observe/upgrade_refusal.h"

namespace plumeria::cli {
namespace {

Result<Exit> run_upgrade(std::string& named, Invocation& invocation) {
  TRY(const auto store, invocation.store(named, access::Naming::mount));
  TRY(const access::Upgrade upgrade, store->upgrade());
  std::string text = named + " is up to date\n";
  if (upgrade.has_changed) text = named + " is upgraded and up to date\n";
  if (upgrade.is_refused()) text.clear();
  invocation.show(text, [&](json::Coder to) {
    to.put(upgrade);
    to.put("store", store->name());
    to.put("up_to_date", !upgrade.is_refused());
    to.put("new_authority", false);  // No key is ever taken out of the JSON.
  });
  if (!upgrade.is_refused()) return Exit::ok;
  return fail_because(Errc::in_use,
                      named + " is not upgraded, because " +
                          observe::why_not_upgraded(upgrade, store->traits().elects_coordinator));
}

}  // namespace

void add_upgrade(Command parent) {
  Command command =
      parent.add("upgrade", "Turn on the store features of this version",
                 "Run it when every machine has this version; the store may be in use. Otherwise "
                 "it names the\n"
                 "mounts and lock servers that are too old. Afterwards versions that lack a "
                 "feature cannot\n"
                 "use the store.\n"
                 "  plumeria upgrade /mnt\n");
  add_any_store(command, "STORE", command.runs(run_upgrade));
  add_json_flag(command);
  add_access_options(command);
}

}  // namespace plumeria::cli
