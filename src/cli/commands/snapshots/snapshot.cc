// plumeria snapshot create|list|delete|mount
#include "mount/snapshot.h"

#include <absl/strings/str_cat.h>
#include <absl/strings/str_format.h>
#include <absl/time/time.h>

#include <cstdio>
#include <cstdlib>
#include <functional>
#include <memory>
#include <vector>

#include "access/identity.h"
#include "access/pool/ceph_access.h"
#include "access/runtime.h"
#include "access/served/contact.h"
#include "access/snapshot_series.h"
#include "admin/server.h"
#include "cli/admin/snapshot_place.h"
#include "cli/command.h"
#include "cli/commands/daemons/mount.h"
#include "cli/commands/snapshot_backup.h"
#include "cli/mount_source.h"
#include "cli/output/snapshot_report.h"
#include "cli/output/status_report.h"
#include "cli/store.h"
#include "cli/store_reader.h"
#include "cli/unrecovered_store.h"
#include "os/net/asio_transport.h"
#include "os/process/this_process.h"

namespace plumeria::cli {
namespace {

using Kind = SnapshotPlace::Kind;

struct SnapshotArguments {
  std::string target, name;
  double timeout_seconds = 60;
  bool json = false;
  std::size_t keep = 0;  // 0: the name is no prefix, and nothing is pruned

  Duration timeout() const { return duration_of(timeout_seconds); }
};

// A snapshot operation, which the command runs under a lease of its own.
using SnapshotAction =
    std::function<Task<Result<nlohmann::json>>(World, clerk::Clerk&, disk::VirtualDisk&)>;

Task<Result<nlohmann::json>> visit(Runtime& runtime, MountSource& source, Duration timeout,
                                   const SnapshotAction& action, bool& others_may_wait) {
  CO_TRY_STATUS(co_await source.start(timeout, tell_terminal));
  // Ask the disk first: it tells an unprivileged client why it is refused.
  CO_TRY_STATUS(co_await source.disk().usage());
  mount::Visit visit(runtime.world(), source.disk(), source.transport(), source.lock_server(),
                     absl::StrCat("snapshot command ", os::process_id()));
  CO_TRY_STATUS(co_await visit.begin(timeout));
  others_may_wait = true;
  Result<nlohmann::json> result = co_await action(runtime.world(), visit.clerk(), source.disk());
  const Status left = co_await visit.end();
  others_may_wait = false;
  const Status stopped = co_await source.stop();
  if (result && !left) co_return fail(left.error());
  if (result && !stopped) co_return fail(stopped.error());
  co_return result;
}

// A store that nobody holds is opened, and recovered if need be, as for a mount.
Result<nlohmann::json> do_at(const SnapshotPlace& place, Duration timeout,
                             const SnapshotAction& action) {
  Runtime runtime;
  os::AsioTransport transport(runtime.executor, runtime.random, secured({}));
  TRY(const std::unique_ptr<MountSource> source,
      make_source(runtime, transport, place.target(), {}));
  // Exiting in the middle would block everybody until the command's lease expires, so the
  // operation gets a moment to finish.
  bool others_may_wait = false;
  runtime.on_signal([&runtime, &others_may_wait](int signal) {
    if (!others_may_wait) std::_Exit(128 + signal);
    runtime.end_soon(signal);
  });
  auto result =
      runtime.executor.run_until_done(visit(runtime, *source, timeout, action, others_may_wait));
  runtime.signals.let_through();  // With --keep, further steps follow.
  return result;
}

Result<std::vector<disk::Snapshot>> list_at(const SnapshotPlace& place, Duration timeout) {
  Runtime runtime;
  TRY(const std::unique_ptr<StoreReader> store, make_reader(runtime, place));
  TRY_STATUS(runtime.executor.run_until_done(store->open(timeout, tell_terminal)));
  auto all = runtime.executor.run_until_done(store->disk().list_snapshots());
  runtime.executor.run_until_done(store->close());
  return all;
}

Result<nlohmann::json> ask_mount(const SnapshotPlace& place, const char* question,
                                 const SnapshotArguments& arguments) {
  const nlohmann::json text{{"ask", question}, {"name", arguments.name}};
  TRY(nlohmann::json answer, ask(place.address, text, arguments.timeout()));
  TRY_STATUS(error_in(answer));
  return answer;
}

Result<nlohmann::json> create(const SnapshotArguments& arguments) {
  TRY_STATUS(disk::check_snapshot_name(arguments.name));
  TRY(const SnapshotPlace place, find_snapshot_place(arguments.target));
  if (place.kind == Kind::mount_of_store) return ask_mount(place, "snapshot create", arguments);
  struct Create {
    static Task<Result<nlohmann::json>> run(World world, clerk::Clerk* clerk,
                                            disk::VirtualDisk* disk, std::string name) {
      CO_TRY(const mount::SnapshotMade made,
             co_await mount::make_snapshot(world, *clerk, *disk, name, mount::WriteBack()));
      co_return report_made(made, name);
    }
  };
  const SnapshotAction action = [&](World world, clerk::Clerk& clerk, disk::VirtualDisk& disk) {
    return Create::run(world, &clerk, &disk, arguments.name);
  };
  return do_at(place, arguments.timeout(), action);
}

Task<Result<nlohmann::json>> remove_under(lock::LeaseNumber lease, disk::VirtualDisk* disk,
                                          std::string name) {
  CO_TRY_STATUS(co_await mount::remove_snapshot(*disk, std::move(name), lease));
  co_return nlohmann::json::object();
}

Result<nlohmann::json> remove_from_unused(const std::string& path, const std::string& name) {
  return change_unrecovered(path, [&name](lockd::LockServer& locks, disk::VirtualDisk& disk) {
    return remove_under(locks.own_lease(), &disk, name);
  });
}

Result<nlohmann::json> remove(const SnapshotArguments& arguments) {
  TRY(const SnapshotPlace place, find_snapshot_place(arguments.target));
  if (place.kind == Kind::mount_of_store) return ask_mount(place, "snapshot delete", arguments);
  if (place.kind == Kind::unused_store) return remove_from_unused(place.text, arguments.name);
  const SnapshotAction action = [&](World, clerk::Clerk& clerk, disk::VirtualDisk& disk) {
    return remove_under(clerk.join_result().lease, &disk, arguments.name);
  };
  return do_at(place, arguments.timeout(), action);
}

// Names count seconds, so a name that is taken is free a second later.
Result<nlohmann::json> create_next(const SnapshotSeries& series, SnapshotArguments arguments) {
  constexpr int attempts_max = 10;
  os::RealExecutor executor;
  for (int attempt = 1;; ++attempt) {
    arguments.name = series.name_at(executor.wall());
    Result<nlohmann::json> made = create(arguments);
    if (made || made.error().code != Errc::exist || attempt == attempts_max) return made;
    executor.run_until_done(sleep_until(executor, executor.now() + 1s));
  }
}

// Appends the names that it has deleted to `deleted`, also if it fails in the end.
Status prune(const SnapshotSeries& series, SnapshotArguments arguments, nlohmann::json& deleted) {
  TRY(const SnapshotPlace place, find_snapshot_place(arguments.target));
  TRY(const std::vector<disk::Snapshot> all, list_at(place, arguments.timeout()));
  for (const std::string& name : series.surplus(all, arguments.keep)) {
    arguments.name = name;
    const auto removed = remove(arguments);
    if (removed) {
      deleted.push_back(name);
    } else if (removed.error().code != Errc::no_entry && removed.error().code != Errc::stale) {
      return fail(removed.error());  // Otherwise another machine has pruned it meanwhile.
    }
  }
  return {};
}

void print_made(const nlohmann::json& made, bool as_json) {
  if (as_json) {
    std::fputs(to_json_text(made).c_str(), stdout);
    return;
  }
  std::printf("snapshot %s: changes paused for %.0f ms\n", made.value("name", "").c_str(),
              made.value("paused_ms", 0.0));
  for (const nlohmann::json& name : made.value("deleted", nlohmann::json::array())) {
    std::printf("snapshot %s: deleted\n", name.get<std::string>().c_str());
  }
}

// Nothing is deleted unless the new snapshot has been made.
Exit run_create_and_prune(const SnapshotArguments& arguments) {
  const auto series = SnapshotSeries::of(arguments.name.empty() ? "auto" : arguments.name);
  if (!series) return complain(series.error());
  auto made = create_next(*series, arguments);
  if (!made) return complain(made.error());
  Status pruned = prune(*series, arguments, (*made)["deleted"] = nlohmann::json::array());
  print_made(*made, arguments.json);
  if (pruned) return Exit::ok;
  pruned.error().what.insert(0, "the snapshot is made, but older ones cannot be deleted: ");
  return complain(pruned.error());
}

Exit run_create(const SnapshotArguments& arguments) {
  if (arguments.keep > 0) return run_create_and_prune(arguments);
  if (arguments.name.empty()) {
    complain("NAME is required, unless --keep is given");
    return Exit::usage;
  }
  const auto made = create(arguments);
  if (!made) return complain(made.error());
  print_made(*made, arguments.json);
  return Exit::ok;
}

Exit run_delete(const SnapshotArguments& arguments) {
  const auto removed = remove(arguments);
  return removed ? Exit::ok : complain(removed.error());
}

Exit run_list(const SnapshotArguments& arguments) {
  const auto place = find_snapshot_place(arguments.target);
  if (!place) return complain(place.error());
  const auto all = list_at(*place, arguments.timeout());
  if (!all) return complain(all.error());
  const bool has_sizes = place->kind != Kind::pool;  // Ceph does not tell what a snapshot keeps.
  nlohmann::json report = nlohmann::json::array();
  for (const disk::Snapshot& one : *all) {
    const absl::Time created = absl::FromUnixNanos(static_cast<std::int64_t>(one.created));
    const std::string time =
        absl::FormatTime("%Y-%m-%d %H:%M:%S UTC", created, absl::UTCTimeZone());
    report.push_back({{"name", one.name},
                      {"id", static_cast<std::uint64_t>(one.id)},
                      {"created", time},
                      {"kept", has_sizes ? nlohmann::json(one.bytes) : nlohmann::json()}});
    if (!arguments.json) {
      const std::string kept =
          has_sizes ? absl::StrFormat("%.1f MiB", static_cast<double>(one.bytes) / (1 << 20)) : "-";
      std::printf("%s  %14s  %s\n", time.c_str(), kept.c_str(), one.name.c_str());
    }
  }
  if (arguments.json) std::fputs(to_json_text(report).c_str(), stdout);
  return Exit::ok;
}

void add_target(CLI::App& command, SnapshotArguments& arguments) {
  command
      .add_option("TARGET", arguments.target,
                  "a store, the mount point of one, or HOST[:PORT] of `plumeria serve`")
      ->required()
      ->check(not_empty())
      ->type_name("");
  command.add_option("--timeout", arguments.timeout_seconds, "how long to wait for the answer")
      ->transform(seconds_between(0.1, 86400))
      ->type_name("DURATION")
      ->capture_default_str();
}

void add_name(CLI::App& command, SnapshotArguments& arguments) {
  command.add_option("NAME", arguments.name, "of the snapshot: letters, digits and -_.:+@=")
      ->required()
      ->check(not_empty())
      ->type_name("");
}

void add_keep(CLI::App& create_command, SnapshotArguments& arguments) {
  create_command
      .add_option("--keep", arguments.keep,
                  "append the time to NAME (default: auto), and delete all but the newest N "
                  "snapshots that are named so")
      ->check(CLI::Range(1, 1'000'000))
      ->type_name("N");
  create_command.get_option("NAME")->required(false);
  create_command.footer(
      "  plumeria snapshot create /mnt monday\n"
      "  plumeria snapshot create /mnt hourly --keep 24    # makes hourly-YYYY-MM-DD-HHMMSS\n" +
      exit_codes());
}

}  // namespace

void add_snapshot(CLI::App& app, Exit& exit) {
  CLI::App* group = app.add_subcommand("snapshot", "Create, mount, copy and restore snapshots");
  group->require_subcommand(1);
  group->footer(
      "A snapshot shows everything that was written on any mount when it was made. It takes no\n"
      "space but for what is changed afterwards. Every mount shows it as .snapshots/NAME.\n"
      "  plumeria snapshot create /mnt monday\n"
      "  plumeria snapshot mount /mnt monday /mnt.monday    # read-only, beside the store in use\n"
      "  plumeria snapshot delete /mnt monday\n" +
      exit_codes());
  const auto add = [&](const char* name, const char* what, bool named,
                       Exit (*run)(const SnapshotArguments&), bool has_json) {
    auto arguments = std::make_shared<SnapshotArguments>();
    CLI::App* command = group->add_subcommand(name, what);
    command->footer(absl::StrCat("  plumeria snapshot ", name, " /mnt", named ? " monday\n" : "\n",
                                 exit_codes()));
    add_target(*command, *arguments);
    if (named) add_name(*command, *arguments);
    if (run == run_create) add_keep(*command, *arguments);
    if (has_json) command->add_flag("--json", arguments->json, "as JSON, for programs");
    add_ceph_options(*command);
    command->callback([arguments, &exit, run] { exit = run(*arguments); });
  };
  add("create", "Make a snapshot; changes pause for a moment on all mounts", true, run_create,
      true);
  add("list", "Show the snapshots, from the oldest on, and the space that they keep", false,
      run_list, true);
  add("delete", "Delete a snapshot, even a mounted one; returns when its space is free", true,
      run_delete, false);
  add_mount_of_snapshot(*group, exit);
  add_snapshot_send(*group, exit);
  add_snapshot_receive(*group, exit);
  add_snapshot_rollback(*group, exit);
}

}  // namespace plumeria::cli
