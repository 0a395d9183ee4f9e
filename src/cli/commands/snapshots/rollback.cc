// plumeria snapshot rollback STORE NAME
#include "backup/rollback.h"

#include <cstdio>
#include <memory>
#include <nlohmann/json.hpp>
#include <utility>

#include "access/pool/ceph_access.h"
#include "cli/backup/restored_store.h"
#include "cli/commands/snapshot_backup.h"
#include "cli/output/byte_meter.h"
#include "cli/output/status_report.h"

namespace plumeria::cli {
namespace {

struct RollbackArguments {
  std::string store, name;
  bool json = false;
};

Status roll_back_store(const RollbackArguments& arguments) {
  Runtime runtime;
  RestoredStore store(runtime, arguments.store);
  TRY_STATUS(store.open());
  ByteMeter meter(runtime.executor, "restoring " + arguments.name);
  backup::RestoreOptions options = store.options("snapshot rollback");
  options.progress = [&meter](std::uint64_t bytes) { meter.show(bytes); };
  const Result<std::uint64_t> written = runtime.executor.run_until_done(
      backup::roll_back(runtime.world(), store.disk(), arguments.name, std::move(options)));
  meter.finish();
  TRY_STATUS(store.close(written ? Status() : fail(written.error())));
  if (arguments.json) {
    const nlohmann::json restored{{"name", arguments.name}, {"bytes", *written}};
    std::fputs(to_json_text(restored).c_str(), stdout);
  } else {
    std::printf("snapshot %s: %s is restored, with %s written\n", arguments.name.c_str(),
                arguments.store.c_str(), in_mebibytes(*written).c_str());
  }
  return {};
}

}  // namespace

void add_snapshot_rollback(CLI::App& group, Exit& exit) {
  auto arguments = std::make_shared<RollbackArguments>();
  CLI::App* command = group.add_subcommand(
      "rollback", "Restore a whole store in place from a snapshot, while nobody uses it");
  command->footer(
      "Whatever has been written since is lost, unless a newer snapshot has it. All snapshots\n"
      "stay. If the command is interrupted, run it again.\n"
      "  plumeria snapshot rollback /srv/store monday\n" +
      exit_codes());
  command->add_option("STORE", arguments->store, "the store's directory, or rados://POOL/NAME")
      ->required()
      ->check(not_empty())
      ->type_name("");
  command->add_option("NAME", arguments->name, "of the snapshot")
      ->required()
      ->check(not_empty())
      ->type_name("");
  command->add_flag("--json", arguments->json, "as JSON, for programs");
  add_ceph_options(*command);
  command->callback([arguments, &exit] {
    const Status restored = roll_back_store(*arguments);
    exit = restored ? Exit::ok : complain(restored.error());
  });
}

}  // namespace plumeria::cli
