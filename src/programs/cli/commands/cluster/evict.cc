// plumeria evict MOUNT
#include <absl/strings/str_cat.h>

#include "programs/access/local/mounts.h"
#include "programs/cli/command.h"
#include "programs/cli/commands/commands.h"
#include "programs/observe/eviction.h"
#include "runtime/base/number.h"
#include "runtime/base/rights.h"
#include "runtime/base/visible.h"

namespace plumeria::cli {
namespace {

struct EvictArguments {
  std::string mount, store;
  bool now = false;
};

Result<Exit> run_evict(EvictArguments& arguments, Invocation& invocation) {
  const access::Context& context = invocation.context;
  TRY(const auto evictee, access::find_evictee(arguments.mount, arguments.store, context));
  TRY(const stats::ClientView client,
      observe::evict(*evictee.store->ask(PeerRole::administrator), evictee.client,
                     {arguments.now, context.server_timeout, context.tell}));
  const std::string text = absl::StrCat("evicted ", visible(client.label), ": lease ",
                                        raw(client.lease), " has ended, and its locks are free\n");
  return invocation.show(text, [&client](json::Coder to) {
    to.put("lease", client.lease);
    to.put("label", client.label);
  });
}

}  // namespace

void add_evict(Command parent) {
  Command command = parent.add(
      "evict", "End the lease of a mount, and free its locks",
      "A mount that answers writes its changes back first, and then joins again with a new lease.\n"
      "One that does not answer keeps its locks until its lease has run out. Returns when the\n"
      "lease is fenced, its log is replayed and its locks are free.\n"
      "  plumeria evict /mnt\n");
  auto& arguments = command.runs(run_evict);
  command.argument("MOUNT", arguments.mount,
                   "a mount point of this machine; or, with --store, HOST:DIR or the number of a "
                   "lease, as `plumeria who` and `plumeria status` show them");
  command.option("--store", "STORE|HOST:PORT", arguments.store,
                 "its directory, a mount of it, rados://POOL/NAME, or HOST:PORT of `plumeria "
                 "serve` (default: that of the mount point, or PLUMERIA_STORE)");
  command.flag("--now", arguments.now,
               "do not wait for the lease to run out; only for a machine that is surely down");
  add_json_flag(command);
  add_access_options(command);
}

}  // namespace plumeria::cli
