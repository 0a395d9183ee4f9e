#include "programs/cli/program.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <cstdio>

#include "programs/cli/command.h"
#include "programs/cli/commands/commands.h"
#include "runtime/base/number.h"
#include "runtime/base/version.h"
#include "runtime/net/transport.h"
#include "runtime/os/process/signals.h"
#include "runtime/os/process/this_process.h"
#include "schema/format/superblock.h"
#include "virtual_disk/store/rados/rados_store.h"

namespace plumeria::cli {
namespace {

constexpr const char* footer = R"(Each command explains itself: plumeria help COMMAND.

Try it on one machine:
  plumeria mkfs ./store
  plumeria mount ./store /mnt            # everything in one process
  plumeria umount /mnt
Share it:
  plumeria serve ./store                 # listens on 127.0.0.1:7411
  plumeria mount 127.0.0.1:7411 /mnt/a
  plumeria mount 127.0.0.1:7411 /mnt/b -o separate  # as if on another machine
Keep it in a Ceph pool, where it needs no server:
  plumeria mkfs rados://POOL/NAME
  plumeria mount rados://POOL/NAME /mnt  # on every machine

)";

// Removes the command that `plumeria lock` is to run from the end of argv, and returns it. The
// parser must not see it, because it would read "[a,b]" as a list.
std::vector<std::string> take_command_to_run(int& argc, char** argv) {
  if (argc < 2 || std::string_view(argv[1]) != "lock") return {};
  char** const end = argv + argc;
  char** const dashes = std::find(argv, end, std::string_view("--"));
  if (dashes == end) return {};
  argc = static_cast<int>(dashes - argv);
  return {dashes + 1, end};
}

std::string version() {
  return absl::StrCat("plumeria ", to_string(program_version()), ", store format ",
                      format::format_version, ", protocol ", net::protocol_version);
}

void add_version(Command parent) {
  Command command = parent.add("version", "Print the versions of program, format and protocol", "");
  command.footer(
      "A server and its mounts must speak the same protocol, and a store be of this format.");
  command.on_run([] { return print(version() + "\n"); });
}

// The parser runs this one itself.
void add_help(Command parent) {
  parent.add("help", "Explain a command, as its --help does", "  plumeria help snapshot create\n")
      .setting("COMMAND", "", {}, "one word or two; without it, all commands are listed")
      .in_usage_as("[COMMAND...]");
}

void add_commands(Command root) {
  const auto add_all = [root](const char* heading, std::initializer_list<void (*)(Command)> all) {
    for (const auto add : all) add(root.under(heading));
  };
  add_all("Stores", {add_mkfs, add_upgrade, add_destroy});
  add_all("Mounts", {add_mount, add_umount, add_sync, add_evict});
  add_all("Sharing a store", {add_serve, add_discover, add_cert, add_lockd, add_coordinator});
  add_all("Snapshots and quotas", {add_snapshot, add_quota});
  add_all("Watching and measuring", {add_status, add_top, add_who, add_dashboard, add_bench});
  add_all("Checking and repairing", {add_fsck, add_scrub, add_logdump});
  add_all("Locks for programs", {add_lock, add_locks});
  add_all("About this program", {add_version, add_help});
}

}  // namespace

int run_program(int argc, char** argv) {
  os::fill_standard_descriptors();
  os::restore_ending_signals();
  os::ignore_signals_of_writes();
  Invocation invocation{.command_to_run = take_command_to_run(argc, argv)};
  Parser parser("Plumeria: a POSIX file system that several machines mount at once", version(),
                invocation);
  parser.root().footer(footer + exit_codes());
  add_commands(parser.root());
  const Exit exit = parser.run(argc, argv, stores::make_ceph_environment_absolute);
  if (std::fflush(stdout) == 0 && std::ferror(stdout) == 0) return raw(exit);
  complain("the output could not be written");
  return raw(exit == Exit::ok ? Exit::failed : exit);
}

}  // namespace plumeria::cli
