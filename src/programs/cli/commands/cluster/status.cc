// plumeria status TARGET

#include "programs/cli/command.h"
#include "programs/cli/commands/commands.h"
#include "programs/cli/output/status_report.h"

namespace plumeria::cli {
namespace {

Result<Exit> run_status(std::string& target, Invocation& invocation) {
  TRY(const admin::StatusReport status, access::status_of(target, invocation.context));
  return invocation.show_value(status_text(status), status);
}

}  // namespace

void add_status(Command parent) {
  Command command =
      parent.add("status", "Show leases, locks, log and cache of a mount, a server or a store",
                 "A mount and a store that is in use are answered by the daemon of this "
                 "machine; a store\n"
                 "that is not in use is described from what it says itself. plumeria-status(1) "
                 "explains every\n"
                 "member.\n"
                 "  plumeria status /mnt\n"
                 "  plumeria status 192.0.2.1:7411 --json\n");
  std::string& target = command.runs(run_status);
  command.argument("TARGET", target,
                   "any path in a mount, a store, HOST:PORT, or rados://POOL/NAME");
  add_json_flag(command);
  add_access_options(command);
}

}  // namespace plumeria::cli
