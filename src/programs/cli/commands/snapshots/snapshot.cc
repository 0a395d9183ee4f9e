// plumeria snapshot create|list|delete|mount
#include <absl/strings/str_cat.h>
#include <absl/strings/str_format.h>
#include <absl/time/time.h>

#include "programs/access/snapshot_series.h"
#include "programs/cli/command.h"
#include "programs/cli/commands/commands.h"
#include "programs/cli/output/short_bytes.h"
#include "virtual_disk/disk/snapshot_name.h"

namespace plumeria::cli {
namespace {

struct SnapshotArguments {
  Result<std::unique_ptr<access::Store>> store(Invocation& invocation) const {
    invocation.context.set_timeout(timeout);
    return invocation.store(target, access::Naming::mount);
  }

  std::string target, name;
  Duration timeout = 60s;
  std::size_t keep = 0;  // 0: the name is no prefix, and nothing is pruned
};

std::string made_text(const admin::NewSnapshot& made) {
  return absl::StrFormat("snapshot %s: changes paused for %.0f ms\n", made.name, made.paused_ms);
}

// Nothing is deleted unless the new snapshot has been made.
Result<Exit> create_and_prune(const SnapshotArguments& arguments, Invocation& invocation) {
  TRY(const auto series,
      access::SnapshotSeries::of(arguments.name.empty() ? "auto" : arguments.name));
  TRY(const auto store, arguments.store(invocation));
  TRY(const admin::NewSnapshot made, access::create_next(*store, series));
  std::vector<std::string> deleted;
  Status pruned = access::prune_series(*store, series, arguments.keep, deleted);
  std::string text = made_text(made);
  for (const std::string& name : deleted) absl::StrAppend(&text, "snapshot ", name, ": deleted\n");
  invocation.show(text, [&](json::Coder to) {
    to.put(made);
    to.put("deleted", deleted);
  });
  if (pruned) return Exit::ok;
  pruned.error().what.insert(0, "the snapshot is made, but older ones cannot be deleted: ");
  return fail(pruned.error());
}

Result<Exit> run_create(SnapshotArguments& arguments, Invocation& invocation) {
  const std::string_view name = arguments.name;
  if ((arguments.keep > 0 ? name : disk::series_of(name)) == disk::scrub_series) {
    return fail(Errc::invalid, arguments.name +
                                   " is reserved for the temporary snapshots of "
                                   "`plumeria scrub`; choose another name");
  }
  if (arguments.keep > 0) return create_and_prune(arguments, invocation);
  if (arguments.name.empty())
    return fail(Errc::invalid, "NAME is required, unless --keep is given");
  TRY_STATUS(disk::check_snapshot_name(arguments.name));
  TRY(const auto store, arguments.store(invocation));
  TRY(const admin::NewSnapshot made, store->create_snapshot(arguments.name));
  return invocation.show_value(made_text(made), made);
}

Result<Exit> run_delete(SnapshotArguments& arguments, Invocation& invocation) {
  TRY(const auto store, arguments.store(invocation));
  TRY_STATUS(store->delete_snapshot(arguments.name));
  return Exit::ok;
}

struct ListedSnapshot {
  std::string name, created;
  disk::SnapshotId id{};
  std::optional<std::uint64_t> kept;  // bytes

  void json_fields(json::Coder coder) {
    coder.field("name", name);
    coder.field("created", created);
    coder.field("id", id);
    coder.field("kept", kept);
  }
};

Result<Exit> run_list(SnapshotArguments& arguments, Invocation& invocation) {
  TRY(const auto store, arguments.store(invocation));
  TRY(const std::vector<disk::Snapshot> all, store->list_snapshots());
  std::vector<ListedSnapshot> listed;
  std::string text;
  for (const disk::Snapshot& snapshot : all) {
    const absl::Time created = absl::FromUnixNanos(raw(snapshot.created));
    ListedSnapshot one{snapshot.name,
                       absl::FormatTime("%Y-%m-%d %H:%M:%S UTC", created, absl::UTCTimeZone()),
                       snapshot.id};
    if (store->traits().measures_snapshots) one.kept = snapshot.bytes;
    absl::StrAppendFormat(&text, "%s  %14s  %s\n", one.created,
                          one.kept ? short_bytes(static_cast<double>(*one.kept)) : "-", one.name);
    listed.push_back(std::move(one));
  }
  return invocation.show_value(text, listed);
}

void add_target(Command command, SnapshotArguments& arguments) {
  add_any_store(command, "TARGET", arguments.target);
  command.option("--timeout", "DURATION", arguments.timeout, "how long to wait for the answer")
      .convert(seconds_between(0.1, 86400))
      .shows_default();
}

Option add_name(Command command, SnapshotArguments& arguments) {
  return command.option("NAME", "", arguments.name, "of the snapshot: letters, digits and -_.:+@=")
      .not_empty();
}

void add_create(Command parent) {
  Command command =
      parent.add("create", "Make a snapshot; changes pause for a moment on all mounts",
                 "  plumeria snapshot create /mnt monday\n"
                 "  plumeria snapshot create /mnt hourly --keep 24  # hourly-YYYY-MM-DD-HHMMSS\n");
  auto& arguments = command.runs(run_create);
  add_target(command, arguments);
  add_name(command, arguments);
  command
      .option("--keep", "N", arguments.keep,
              "append the time to NAME (default: auto), and delete all but the newest N snapshots "
              "that are named so")
      .between(1, 1'000'000);
  add_json_flag(command);
  add_access_options(command);
}

void add_list(Command parent) {
  Command command =
      parent.add("list", "Show the snapshots, from the oldest on, and the space that they keep",
                 "  plumeria snapshot list /mnt\n");
  add_target(command, command.runs(run_list));
  add_json_flag(command);
  add_access_options(command);
}

void add_delete(Command parent) {
  Command command =
      parent.add("delete", "Delete a snapshot, even a mounted one; returns when its space is free",
                 "  plumeria snapshot delete /mnt monday\n");
  auto& arguments = command.runs(run_delete);
  add_target(command, arguments);
  add_name(command, arguments).required();
  add_access_options(command);
}

}  // namespace

void add_snapshot(Command parent) {
  Command group = parent.add_group(
      "snapshot", "Create, mount, copy and restore snapshots",
      "A snapshot shows everything that was written on any mount when it was made. It takes no\n"
      "space but for what is changed afterwards. Every mount shows it as .snapshots/NAME.\n"
      "  plumeria snapshot create /mnt monday\n"
      "  plumeria snapshot mount /mnt monday /mnt.monday    # read-only\n"
      "  plumeria snapshot delete /mnt monday\n");
  for (const auto add : {add_create, add_list, add_delete, add_mount_of_snapshot, add_snapshot_send,
                         add_snapshot_receive, add_snapshot_rollback}) {
    add(group);
  }
  add_tls_option(group);
  add_cleartext_options(group);
}

}  // namespace plumeria::cli
