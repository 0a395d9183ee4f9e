// plumeria coordinator move STORE
#include <absl/strings/str_cat.h>

#include "programs/admin/status.h"
#include "programs/cli/command.h"
#include "programs/cli/commands/commands.h"
#include "runtime/base/visible.h"

namespace plumeria::cli {
namespace {

struct MoveArguments {
  std::string store, to;
};

Result<Exit> run_move(MoveArguments& arguments, Invocation& invocation) {
  TRY(const auto store, invocation.store(arguments.store, access::Naming::lock_service));
  if (!store->traits().elects_coordinator) {
    return fail(Errc::invalid,
                arguments.store + " is not on a pool, so its server is its coordinator");
  }
  const Result<admin::CoordinatorReport> next = store->move_coordinator(arguments.to);
  if (!next) return fail_because(next.error().code, next.error().message());
  const std::string text =
      absl::StrCat("the coordinator is now on ", visible(next->host.value_or("")), ", at ",
                   visible(next->address), "\n");
  return invocation.show_value(text, *next);
}

}  // namespace

void add_coordinator(Command parent) {
  const std::string example = "  plumeria coordinator move rados://plumeria/home --to node7\n";
  Command group =
      parent.add_group("coordinator", "Move the coordinator of a store on a pool", example);
  Command command = group.add(
      "move", "Hand the coordinator's work to another machine",
      "The successor is another `plumeria lockd`, or else a mount's machine. It takes over only "
      "if\n"
      "as many machines reach it. No lease is lost. Returns when it has taken over.\n" +
          example);
  auto& arguments = command.runs(run_move);
  command.argument("STORE", arguments.store, "rados://POOL/NAME, or a mount of it");
  command
      .option("--to", "HOST", arguments.to,
              "the host name of a mount, or the address of a `plumeria lockd`, as `plumeria "
              "status` shows them (default: any machine)")
      .not_empty();
  add_json_flag(command);
  add_ceph_options(command);
}

}  // namespace plumeria::cli
