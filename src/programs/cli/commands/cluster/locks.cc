// plumeria locks HOST:PORT, plumeria who PATH|NAME
#include "programs/access/local/path_walk.h"
#include "programs/cli/command.h"
#include "programs/cli/commands/commands.h"
#include "programs/cli/output/chain_report.h"
#include "programs/cli/output/lock_report.h"
#include "programs/observe/lock_listing.h"
#include "runtime/os/process/this_process.h"
#include "runtime/os/process/users.h"

namespace plumeria::cli {
namespace {

struct ListArguments {
  std::string store, table, path_or_name, name;
};

Result<admin::LockList> ask_for_locks(const std::string& named, const observe::LockChoice& choice,
                                      const Invocation& invocation) {
  TRY(const auto store, invocation.store(named, access::Naming::lock_service));
  return observe::gather_locks(*store->ask(PeerRole::read_only), choice);
}

Result<Exit> run_locks(ListArguments& arguments, Invocation& invocation) {
  TRY(const auto list, ask_for_locks(arguments.store, {.table = arguments.table}, invocation));
  std::string text = locks_to_text(list);
  if (text.empty() && os::is_terminal(stdout)) text = "no lock is held or waited for\n";
  return invocation.show_value(text, list);
}

Result<Exit> who_has_name(const ListArguments& arguments, const std::string& name,
                          const Invocation& invocation) {
  const lock::ProgramName called{arguments.table, name};
  TRY_STATUS(check_lock_name(called));
  TRY(const auto list,
      ask_for_locks(arguments.store, {.chain_of = lock::lock_of(called).number}, invocation));
  return invocation.show_value(chain_to_text(list, called.table, name),
                               chain_in(list, called.table, name));
}

Result<Exit> who_has_path(const std::string& text, const access::WalkedPath& walked,
                          const Invocation& invocation) {
  TRY(const admin::AskChain::Answer answer, access::chain_at(walked));
  const ChainReport report{text, walked.is_blocked ? walked.path : "", answer.chain, os::user_name,
                           answer.waiting_count};
  invocation.show_value(chain_report_text(report), report);
  return report.chain.trouble.empty() ? Exit::ok : Exit::unreachable;
}

Result<Exit> run_who(ListArguments& arguments, Invocation& invocation) {
  const std::string& text = arguments.path_or_name;
  if (arguments.name.empty() == text.empty()) {
    return fail(Errc::invalid,
                "name either a path in a mount or a lock of programs; see plumeria who --help");
  }
  if (text.empty()) return who_has_name(arguments, arguments.name, invocation);
  TRY(const std::optional<access::WalkedPath> walked, access::walk_to(text));
  if (walked) return who_has_path(text, *walked, invocation);
  if (text.find('/') != text.npos) {
    complain(text + " is no file in a mount, so it is taken for a lock of programs");
  }
  return who_has_name(arguments, text, invocation);
}

}  // namespace

void add_locks(Command parent) {
  Command command =
      parent.add("locks", "List the locks of programs: who holds, who waits, since when",
                 "Locks of `plumeria lock` that nobody holds or waits for do not exist.\n"
                 "  plumeria locks 192.0.2.1:7411 --table jobs\n");
  auto& arguments = command.runs(run_locks);
  command.option("STORE,--store", "", arguments.store,
                 "its directory, a mount of it, rados://POOL/NAME, or HOST:PORT of `plumeria "
                 "serve` (or PLUMERIA_STORE)");
  command.option("--table", "TABLE", arguments.table, "only of this table");
  add_json_flag(command);
  add_access_options(command);
}

void add_who(Command parent) {
  Command command = parent.add(
      "who", "Show who holds the locks of a file or a program, and who waits",
      "Who holds it, who waits in which order, and for what the holders wait themselves. What\n"
      "exists inside a mount is a path; anything else is the name of a lock of programs.\n"
      "  plumeria who /mnt/report\n"
      "  plumeria who nightly-backup --store 192.0.2.1:7411\n");
  auto& arguments = command.runs(run_who);
  command.option("PATH", "", arguments.path_or_name, "a file or directory, or the name of a lock")
      .not_empty();
  command
      .option("--name", "NAME", arguments.name, "a lock of programs, even if a file is called so")
      .not_empty();
  add_json_flag(command);
  add_lock_options(command, arguments.store, arguments.table);
  add_access_options(command);
}

}  // namespace plumeria::cli
