// plumeria coordinator move STORE
#include <absl/strings/str_cat.h>

#include <cstdio>
#include <memory>

#include "access/pool/ceph_access.h"
#include "access/pool/open_pool.h"
#include "access/pool/pool_status.h"
#include "admin/server.h"
#include "cli/admin/lock_store.h"
#include "cli/command.h"
#include "cli/output/pool_report.h"
#include "cli/output/status_report.h"
#include "cli/output/visible.h"
#include "serve/candidate.h"

namespace plumeria::cli {
namespace {

struct MoveArguments {
  std::string store, to;
  bool json = false;
};

Task<Result<lock::View>> view_of_successor(World world, PoolStore& store,
                                           lock::Coordinator former) {
  const TimePoint until = world.clock.now() + serve::ordered_hand_over_timeout + 1s;
  CO_TRY_STATUS(co_await store.open());
  while (world.clock.now() < until) {
    CO_TRY(lock::View view, co_await store.read_view());
    if (view.coordinator.lease > former.lease) co_return view;
    co_await sleep_for(world, 100ms);
  }
  co_return fail_because(
      Errc::unavailable,
      absl::StrCat("the coordinator stays at ", former.address,
                   ": no successor reaches all of Ceph and is reached by as many machines; check "
                   "the firewall and the log of the successor's machine"));
}

Result<lock::View> move_coordinator(const MoveArguments& arguments) {
  TRY(const Target target, lock_store(arguments.store));
  if (target.kind != Target::Kind::pool) {
    return fail_because(Errc::invalid,
                        arguments.store + " is not on a pool, so its server is its coordinator");
  }
  TRY(const PoolStatus found, look_at_pool(target.text, PeerRole::administrator));
  if (!found.server) {
    return fail_because(
        Errc::unavailable,
        target.text + " has no coordinator that answers this machine; see `plumeria status`");
  }
  AdminClient client(found.view.coordinator.address, found.tls);
  TRY(const nlohmann::json answer,
      client.ask({{"ask", "hand over"}, {"to", arguments.to}}, ceph_options().timeout));
  if (answer.contains("error"))
    return fail_because(Errc::invalid, visible(answer.value("error", "")));
  Runtime runtime;
  PoolStore store(runtime, target.text, ceph_options().timeout);
  return runtime.executor.run_until_done(
      view_of_successor(runtime.world(), store, found.view.coordinator));
}

Exit run_move(const MoveArguments& arguments) {
  const Result<lock::View> view = move_coordinator(arguments);
  if (!view) return complain(view.error());
  const nlohmann::json report = coordinator_report(*view);
  const std::string text =
      arguments.json ? to_json_text(report)
                     : absl::StrCat("the coordinator is now on ", visible(report.value("host", "")),
                                    ", at ", visible(view->coordinator.address), "\n");
  std::fputs(text.c_str(), stdout);
  return Exit::ok;
}

}  // namespace

void add_coordinator(CLI::App& app, Exit& exit) {
  auto arguments = std::make_shared<MoveArguments>();
  CLI::App* group = app.add_subcommand("coordinator", "Move the coordinator of a store on a pool");
  group->require_subcommand(1);
  const std::string example = "  plumeria coordinator move rados://plumeria/home --to node7\n";
  group->footer(example + exit_codes());
  CLI::App* command =
      group->add_subcommand("move", "Hand the coordinator's work to another machine");
  command->footer(
      "The successor is another `plumeria lockd`, or else a mount's machine. It takes over only "
      "if\n"
      "as many machines reach it. No lease is lost. Returns when it has taken over.\n" +
      example + exit_codes());
  command->add_option("STORE", arguments->store, "rados://POOL/NAME, or a mount of it")
      ->required()
      ->check(not_empty())
      ->type_name("");
  command
      ->add_option("--to", arguments->to,
                   "the host name of a mount, or the address of a `plumeria lockd`, as `plumeria "
                   "status` shows them (default: any)")
      ->check(not_empty())
      ->type_name("HOST");
  command->add_flag("--json", arguments->json, "as JSON, for programs");
  add_ceph_options(*command);
  command->callback([arguments, &exit] { exit = run_move(*arguments); });
}

}  // namespace plumeria::cli
