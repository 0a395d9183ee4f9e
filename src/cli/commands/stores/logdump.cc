// plumeria logdump STORE
#include <absl/strings/str_cat.h>

#include <cstdio>
#include <memory>
#include <optional>

#include "access/pool/ceph_access.h"
#include "access/runtime.h"
#include "cli/command.h"
#include "cli/output/log_report.h"
#include "cli/store_reader.h"
#include "fsck/scan/superblocks.h"

namespace plumeria::cli {
namespace {

struct LogdumpArguments {
  std::string store, block;
  std::optional<std::uint32_t> slot;
  bool json = false, verbose = false;
};

Exit run_logdump(const LogdumpArguments& arguments) {
  const auto target = resolve_store(arguments.store);
  if (!target) return complain(target.error());
  const std::string& name = target->text;
  if (is_mount_for_store(name)) {
    complain(name + " is a mount, not the directory of a store: name that, after unmounting");
    return Exit::usage;
  }
  Runtime runtime;
  const auto store = read_unused(runtime, *target);
  if (!store) return complain(store.error());
  disk::VirtualDisk& disk = (*store)->disk();
  const auto superblock = runtime.executor.run_until_done(fsck::read_superblock(disk));
  if (!superblock) return complain(superblock.error());
  LogDumpOptions options;
  options.store = name;
  options.slot = arguments.slot;
  options.json = arguments.json;
  options.ranges = arguments.verbose;
  if (!arguments.block.empty()) options.block = *parse_block_filter(arguments.block);
  const auto report = runtime.executor.run_until_done(
      dump_logs(runtime.world(), disk, *superblock, std::move(options),
                [](std::string_view text) { std::fwrite(text.data(), 1, text.size(), stdout); }));
  if (!report) return complain(report.error());
  const Status unused = runtime.executor.run_until_done((*store)->check_unused());
  if (!unused) return complain(unused.error());
  runtime.executor.run_until_done((*store)->close());
  if (report->damaged == 0) return Exit::ok;
  complain(absl::StrCat(name, ": ", report->damaged, " damaged"));
  return Exit::damaged;
}

}  // namespace

void add_logdump(CLI::App& app, Exit& exit) {
  auto arguments = std::make_shared<LogdumpArguments>();
  CLI::App* command = app.add_subcommand(
      "logdump", "Print the logs of a store that nobody uses: their headers, chunks and records");
  command->footer(
      "Changes nothing. Each log tells how it ended: \"end\"; \"torn\", as a crash leaves it;\n"
      "\"damaged\", and then the exit code is 4; \"empty\", when its owner had everything in "
      "place.\n"
      "  plumeria logdump /srv/store --block inode:17 -v\n" +
      exit_codes());
  command
      ->add_option("STORE", arguments->store, "the directory that mkfs made, or rados://POOL/NAME")
      ->required()
      ->check(not_empty())
      ->type_name("");
  command->add_option("--slot", arguments->slot, "only the log of this slot")->type_name("NUMBER");
  command
      ->add_option(
          "--block", arguments->block,
          "only what changes this block: inode:N, alloc-group:N, directory:N or orphans:SLOT")
      ->check([](const std::string& text) {
        const auto filter = parse_block_filter(text);
        return filter ? std::string() : filter.error().what;
      })
      ->type_name("KIND:NUMBER");
  command->add_flag("-v,--verbose", arguments->verbose, "with the bytes that deltas replace");
  command->add_flag("--json", arguments->json, "as JSON, for programs");
  add_ceph_options(*command);
  command->callback([arguments, &exit] { exit = run_logdump(*arguments); });
}

}  // namespace plumeria::cli
