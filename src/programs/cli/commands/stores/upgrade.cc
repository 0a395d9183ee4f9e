// plumeria upgrade STORE
#include "programs/access/offline_upgrade.h"
#include "programs/cli/command.h"
#include "programs/cli/commands/commands.h"
#include "programs/observe/upgrade_refusal.h"
#include "runtime/base/visible.h"

namespace plumeria::cli {
namespace {

Result<Exit> run_upgrade(std::string& named, Invocation& invocation) {
  auto found = invocation.store(named, access::Naming::mount);
  if (!found && found.error().code == Errc::version) {
    // The holder of the store cannot be asked. Opening its directory tells who that is.
    if (auto directory = invocation.store(named, access::Naming::store)) {
      found = std::move(directory);
    }
  }
  TRY(const auto store, std::move(found));
  TRY(const access::OfflineOutcome offline, access::upgrade_offline(*store));
  access::Upgrade upgrade{.has_changed = offline.has_changed};
  if (!offline.has_changed) {
    TRY(upgrade, store->upgrade());
  }
  std::string text = visible(named) + " is up to date\n";
  if (upgrade.has_changed) text = visible(named) + " is upgraded and up to date\n";
  if (offline.has_new_authority) text += "it has new keys, so issue its certificates again\n";
  if (upgrade.is_refused()) text.clear();
  invocation.show(text, [&](json::Coder to) {
    to.put(upgrade);
    to.put("store", store->name());
    to.put("up_to_date", !upgrade.is_refused());
    to.put("new_authority", offline.has_new_authority);
  });
  if (!upgrade.is_refused()) return Exit::ok;
  return fail_because(Errc::in_use,
                      named + " is not upgraded, because " +
                          observe::why_not_upgraded(upgrade, store->traits().elects_coordinator));
}

}  // namespace

void add_upgrade(Command parent) {
  Command command =
      parent.add("upgrade", "Bring a store to this release",
                 "Run it when every machine has this version. A store of the previous release may\n"
                 "be in use; the command then names the daemons that are too old. An older store\n"
                 "must be unmounted everywhere. Afterwards earlier releases cannot use the store.\n"
                 "  plumeria upgrade /mnt\n");
  add_any_store(command, "STORE", command.runs(run_upgrade));
  add_json_flag(command);
  add_access_options(command);
}

}  // namespace plumeria::cli
