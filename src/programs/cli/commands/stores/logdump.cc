// plumeria logdump STORE
#include <absl/strings/str_cat.h>

#include "programs/access/open_store.h"
#include "programs/cli/command.h"
#include "programs/cli/commands/commands.h"
#include "programs/cli/output/log_report.h"

namespace plumeria::cli {
namespace {

struct LogdumpArguments {
  std::string store, block;
  LogDumpOptions dump;
};

Result<Exit> run_logdump(LogdumpArguments& arguments, Invocation& invocation) {
  TRY(const auto store, invocation.store(arguments.store, access::Naming::store));
  if (access::is_mount_for_store(store->name())) {
    return fail(
        Errc::invalid,
        store->name() + " is a mount, not the directory of a store: name that, after unmounting");
  }
  arguments.dump.store = store->name();
  arguments.dump.json = invocation.wants_json;
  if (!arguments.block.empty()) arguments.dump.block = *parse_block_filter(arguments.block);
  access::Runtime runtime;
  TRY(const auto open, store->open(runtime, access::Purpose::read));
  TRY(const LogDumpReport report,
      runtime.run(
          dump_logs(runtime.world(), open->disk(), open->superblock(), arguments.dump, print)));
  TRY_STATUS(open->check_unused());
  TRY_STATUS(runtime.run(open->close(/*has_failed=*/false)));
  if (report.damaged == 0) return Exit::ok;
  return fail_because(Errc::corrupt, absl::StrCat(store->name(), ": ", report.damaged, " damaged"));
}

}  // namespace

void add_logdump(Command parent) {
  Command command = parent.add(
      "logdump", "Print the logs of a store that nobody uses: their headers, chunks and records",
      "Changes nothing. Each log tells how it ended: \"end\"; \"torn\", as a crash leaves it;\n"
      "\"damaged\", and then the exit code is 4; \"empty\", when its owner had everything in "
      "place.\n"
      "  plumeria logdump /srv/store --block inode:17 -v\n");
  auto& arguments = command.runs(run_logdump);
  command.argument("STORE", arguments.store, "the directory that mkfs made, or rados://POOL/NAME");
  command.option("--slot", "NUMBER", arguments.dump.slot, "only the log of this slot");
  command
      .option("--block", "KIND:NUMBER", arguments.block,
              "only what changes this block: inode:N, alloc-group:N, directory:N, account:N, "
              "ledger:SLOT or orphans:SLOT")
      .check([](const std::string& text) {
        const auto filter = parse_block_filter(text);
        return filter ? std::string() : filter.error().what;
      });
  command.flag("-v,--verbose", arguments.dump.ranges, "with the bytes that deltas replace");
  add_json_flag(command);
  add_ceph_options(command);
}

}  // namespace plumeria::cli
