// plumeria snapshot rollback STORE NAME
#include "file_system/backup/rollback.h"

#include <absl/strings/str_format.h>

#include "programs/access/restore.h"
#include "programs/cli/commands/commands.h"
#include "programs/cli/output/byte_meter.h"
#include "programs/cli/output/short_bytes.h"
#include "runtime/base/visible.h"

namespace plumeria::cli {
namespace {

struct RollbackArguments {
  std::string store, name;
};

Result<Exit> run_rollback(RollbackArguments& arguments, Invocation& invocation) {
  TRY(const auto found, invocation.store(arguments.store, access::Naming::unchecked));
  access::Runtime runtime;
  TRY(const auto store, found->open(runtime, access::Purpose::rewrite));
  std::uint64_t written = 0;
  const auto job = [&](disk::VirtualDisk& disk, backup::RestoreOptions options) -> Status {
    ByteMeter meter(runtime.executor, "restoring " + arguments.name);
    options.progress = [&meter](std::uint64_t bytes) { meter.show(bytes); };
    options.activity = [&meter] { meter.count_answer(); };
    TRY(written,
        runtime.run(backup::roll_back(runtime.world(), disk, arguments.name, std::move(options))));
    return {};
  };
  TRY_STATUS(access::run_restore(runtime, *store, "snapshot rollback", job));
  const std::string text =
      absl::StrFormat("snapshot %s: %s is restored, with %s written\n", arguments.name,
                      visible(arguments.store), short_bytes(static_cast<double>(written)));
  return invocation.show(text, [&](json::Coder to) {
    to.put("name", arguments.name);
    to.put("bytes", written);
  });
}

}  // namespace

void add_snapshot_rollback(Command parent) {
  Command command = parent.add(
      "rollback", "Restore a whole store in place from a snapshot, while nobody uses it",
      "Whatever has been written since is lost, unless a newer snapshot has it. All snapshots\n"
      "stay. If the command is interrupted, run it again.\n"
      "  plumeria snapshot rollback /srv/store monday\n");
  auto& arguments = command.runs(run_rollback);
  command.argument("STORE", arguments.store, "the store's directory, or rados://POOL/NAME");
  command.argument("NAME", arguments.name, "of the snapshot");
  add_json_flag(command);
  add_access_options(command);
}

}  // namespace plumeria::cli
