// plumeria lock exclusive|shared NAME -- CMD [ARG...]
#include "programs/access/programs/locked_command.h"
#include "programs/cli/command.h"
#include "programs/cli/commands/commands.h"

namespace plumeria::cli {
namespace {

struct LockArguments {
  std::string store, table, name, mode, range;
  std::optional<Duration> timeout;
  bool is_try = false;
};

Result<Exit> run_lock(LockArguments& arguments, Invocation& invocation) {
  const access::LockedCommand wanted{
      .name = {arguments.table, arguments.name},
      .mode = arguments.mode == "shared" ? lock::Mode::shared : lock::Mode::exclusive,
      .range = lock::parse_range(arguments.range),
      .timeout = arguments.is_try ? Duration() : arguments.timeout,
      .command = invocation.command_to_run};
  if (wanted.command.empty()) return wrong_usage("COMMAND, after --, is required", "plumeria lock");
  TRY(const auto store, invocation.store(arguments.store, access::Naming::lock_service));
  TRY_STATUS(check_lock_name(wanted.name));
  const Result<int> code = access::run_under_lock(*store, wanted);
  if (code) return Exit{*code};
  if (code.error().code == Errc::again) return wanted.timeout == 0s ? Exit::in_use : Exit::late;
  return code.error().code == Errc::lost ? Exit::lost : exit_of(code.error());
}

}  // namespace

void add_lock(Command parent) {
  Command command =
      parent.add("lock", "Run a command while it holds a lock that other machines see", "");
  command.footer(
      "Waits for the lock, then runs the command and exits as it does. PLUMERIA_FENCE is a number "
      "that\n"
      "grows with every grant: what the command writes to can refuse a smaller one than it has "
      "seen.\n"
      "With --range, compare these numbers only between ranges that overlap.\n"
      "While the lease cannot be renewed the command is stopped (SIGSTOP).\n"
      "If `plumeria lock` is killed, so are the command and all its descendants.\n"
      "  plumeria lock exclusive nightly-backup --store 192.0.2.1:7411 -- backup /srv\n"
      "\n"
      "Exit codes: those of the command; 3 in use (--try); 5 nobody answers; 7 the lease was lost "
      "and the\n"
      "command ended; 8 not free in time (--timeout); 126, 127 the command cannot be run.");
  auto& arguments = command.runs(run_lock);
  command.option("MODE", "", arguments.mode, "exclusive, or shared with others that are shared")
      .required()
      .one_of({"exclusive", "shared"});
  command.argument("NAME", arguments.name, "of the lock, up to 4096 bytes");
  command.setting("COMMAND", "", {}, "the command and its arguments, after --")
      .in_usage_as("-- COMMAND...")
      .check([](const std::string&) { return "it must stand after --"; });
  add_lock_options(command, arguments.store, arguments.table);
  command
      .option("--range", "FIRST-LAST", arguments.range,
              "only these bytes of it; FIRST- is all from FIRST on")
      .check([](const std::string& text) {
        return lock::parse_range(text)
                   ? ""
                   : "a range is written like 0-4095, or 4096-; the lower number first";
      });
  const Option timeout = command
                             .option("--timeout", "DURATION", arguments.timeout,
                                     "how long to wait for the lock (default: for ever)")
                             .convert(seconds_between(0, 1e9));
  command.flag("--try", arguments.is_try, "do not wait for others (not with --timeout)")
      .excludes(timeout);
  add_access_options(command);
}

}  // namespace plumeria::cli
