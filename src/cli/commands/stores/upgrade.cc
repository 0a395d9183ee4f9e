// plumeria upgrade STORE
#include "cli/command.h"
#include "cli/commands/commands.h"

namespace plumeria::cli {
namespace {

Result<Exit> run_upgrade(std::string& named, Invocation& invocation) {
  TRY_STATUS(invocation.store(named, access::Naming::store));  // It takes no address.
  TRY(const auto store, invocation.store(named, access::Naming::mount));
  TRY(const bool has_changed, store->upgrade());
  return print(named + (has_changed ? " is upgraded; issue the certificates of its programs anew\n"
                                    : " is up to date\n"));
}

}  // namespace

void add_upgrade(Command parent) {
  Command command = parent.add(
      "upgrade", "Bring a store that an earlier version has made up to date",
      "On a pool this confines read-only Ceph keys to reading. Nobody may use the store "
      "meanwhile,\n"
      "and earlier versions cannot mount it afterwards. If it is interrupted, run it again.\n"
      "  plumeria upgrade rados://plumeria/home\n");
  std::string& store = command.runs(run_upgrade);
  command.argument("STORE", store, "its directory, or rados://POOL/NAME");
  add_ceph_options(command);
}

}  // namespace plumeria::cli
