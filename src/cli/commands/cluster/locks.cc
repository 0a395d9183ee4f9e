// plumeria locks HOST:PORT, plumeria who PATH|NAME
#include <absl/strings/str_cat.h>
#include <absl/strings/str_format.h>

#include <algorithm>
#include <cstdio>
#include <map>
#include <memory>
#include <set>

#include "access/pool/ceph_access.h"
#include "access/pool/pool_status.h"
#include "admin/server.h"
#include "base/coro/async.h"
#include "cli/admin/lock_store.h"
#include "cli/command.h"
#include "cli/observe/who_path.h"
#include "cli/output/lock_report.h"
#include "cli/output/status_report.h"
#include "os/process/this_process.h"

namespace plumeria::cli {
namespace {

constexpr Duration list_timeout = 5s;
// How long to wait for a change of lock servers to finish. A dead one is detected within 3 s.
constexpr Duration change_timeout = 4s, change_look_again = 100ms;

// One attempt to list the locks.
struct Listing {
  Result<nlohmann::json> report;
  bool may_get_better = false;  // Lock servers are changing.
};

Listing list_at_servers(const std::string& coordinator,
                        const std::shared_ptr<const os::TlsIdentity>& tls,
                        const LockChoice& choice) {
  std::map<std::string, AdminClient> servers;
  const auto ask_server = [&](const std::string& address, const nlohmann::json& question) {
    const auto server =
        servers.try_emplace(address, address.empty() ? coordinator : address, tls).first;
    return server->second.ask(question, list_timeout);
  };
  const Result<nlohmann::json> report = gather_locks(ask_server, choice);
  const bool coordinator_has_answered = servers.size() > 1;
  return {report, report ? report->contains("incomplete") : coordinator_has_answered};
}

Listing list_on_pool(const std::string& url, const LockChoice& choice) {
  const Result<PoolStatus> found = look_at_pool(url);
  if (!found) return {fail(found.error())};
  const std::string& address = found->view.coordinator.address;
  if (found->server) return list_at_servers(address, found->tls, choice);
  if (found->outage) return {fail(Errc::unavailable, url + ": " + found->outage->text), true};
  // Clerks that are alive are about to report their locks to a new coordinator.
  nlohmann::json report{{"locks", nlohmann::json::array()}};
  const bool may_have_clerks = std::ranges::any_of(found->view.leases, [](const auto& lease) {
    return !lease.is_server && lease.state == lock::LeaseState::live;
  });
  if (may_have_clerks) report["incomplete"] = true;
  return {report, may_have_clerks};
}

Result<nlohmann::json> ask_for_locks(const std::string& named, const LockChoice& choice) {
  TRY(const Target store, lock_store(named));
  os::RealExecutor executor;
  for (const TimePoint last = executor.now() + change_timeout;;) {
    const Listing listing = store.kind == Target::Kind::pool
                                ? list_on_pool(store.text, choice)
                                : list_at_servers(store.text, nullptr, choice);
    if (!listing.may_get_better || executor.now() >= last) return listing.report;
    executor.run_until_done(sleep_until(executor, executor.now() + change_look_again));
  }
}

struct ListArguments {
  std::string store, table;
  bool json = false;
};

Exit list(const ListArguments& arguments) {
  auto answer = ask_for_locks(arguments.store, {.table = arguments.table});
  if (!answer) return complain(answer.error());
  std::string text = arguments.json ? to_json_text(*answer) : locks_to_text(*answer);
  if (text.empty() && os::is_terminal(stdout)) text = "no lock is held or waited for\n";
  std::fputs(text.c_str(), stdout);
  return Exit::ok;
}

struct WhoArguments {
  std::string store, table{default_table}, path_or_name, name;
  bool json = false;
};

Exit who_has_name(const WhoArguments& arguments, const std::string& name) {
  const lock::ProgramName called{arguments.table, name};
  if (!lock::is_valid(called)) {
    complain("a name has 1 to 4096 bytes, the name of a table 1 to 255");
    return Exit::usage;
  }
  auto answer = ask_for_locks(arguments.store, {.chain_of = lock::lock_of(called).number});
  if (!answer) return complain(answer.error());
  const std::string text = arguments.json
                               ? to_json_text(chain_to_json(*answer, arguments.table, name))
                               : chain_to_text(*answer, arguments.table, name);
  std::fputs(text.c_str(), stdout);
  return Exit::ok;
}

Exit who(const WhoArguments& arguments) {
  if (arguments.name.empty() == arguments.path_or_name.empty()) {
    complain("name either a path in a mount or a lock of programs; see plumeria who --help");
    return Exit::usage;
  }
  if (!arguments.name.empty()) return who_has_name(arguments, arguments.name);
  const Result<std::optional<WalkedPath>> walked = walk_to(arguments.path_or_name);
  if (!walked) return complain(walked.error());
  if (*walked) return who_has_path(arguments.path_or_name, **walked, arguments.json);
  if (arguments.path_or_name.find('/') != std::string::npos) {
    complain(arguments.path_or_name +
             " is no file in a mount, so it is taken for a lock of programs");
  }
  return who_has_name(arguments, arguments.path_or_name);
}

}  // namespace

void add_locks(CLI::App& app, Exit& exit) {
  auto arguments = std::make_shared<ListArguments>();
  CLI::App* command =
      app.add_subcommand("locks", "List the locks of programs: who holds, who waits, since when");
  command->footer(
      "Locks of `plumeria lock` that nobody holds or waits for do not exist.\n"
      "  plumeria locks 192.0.2.1:7411 --table jobs\n" +
      exit_codes());
  command
      ->add_option("STORE,--store", arguments->store,
                   "its directory, a mount of it, rados://POOL/NAME, or HOST:PORT of `plumeria "
                   "serve` (or PLUMERIA_STORE)")
      ->type_name("");
  command->add_option("--table", arguments->table, "only of this table")->type_name("TABLE");
  command->add_flag("--json", arguments->json, "as JSON, for programs");
  add_ceph_options(*command);
  command->callback([arguments, &exit] { exit = list(*arguments); });
}

void add_who(CLI::App& app, Exit& exit) {
  auto arguments = std::make_shared<WhoArguments>();
  CLI::App* command =
      app.add_subcommand("who", "Show who holds the locks of a file or a program, and who waits");
  command->footer(
      "Who holds it, who waits in which order, and for what the holders wait themselves. What\n"
      "exists inside a mount is a path; anything else is the name of a lock of programs.\n"
      "  plumeria who /mnt/report\n"
      "  plumeria who nightly-backup --store 192.0.2.1:7411\n" +
      exit_codes());
  command->add_option("PATH", arguments->path_or_name, "a file or directory, or the name of a lock")
      ->check(not_empty())
      ->type_name("");
  command->add_option("--name", arguments->name, "a lock of programs, even if a file is called so")
      ->check(not_empty())
      ->type_name("NAME");
  command->add_flag("--json", arguments->json, "as JSON, for programs");
  add_lock_options(*command, arguments->store, arguments->table);
  add_ceph_options(*command);
  command->callback([arguments, &exit] { exit = who(*arguments); });
}

}  // namespace plumeria::cli
