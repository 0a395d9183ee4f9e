// plumeria mount TARGET DIR, and plumeria snapshot mount TARGET NAME DIR
#include <absl/strings/str_cat.h>
#include <absl/strings/str_join.h>
#include <absl/strings/str_split.h>

#include "access/local/mounts.h"
#include "access/pool/ceph_access.h"
#include "access/served/discovery.h"
#include "cli/command.h"
#include "cli/commands/commands.h"
#include "fuse/mounting/mount_flags.h"
#include "mount/subdirectory.h"

namespace plumeria::cli {
namespace {

constexpr std::uint64_t cache_size_max = 1ull << 50;

struct MountArguments {
  std::string target;
  std::vector<std::string> options;  // of -o
  bool is_remount = false, no_transfer = false;
  std::optional<Duration> timeout;
  daemon::MountSettings settings{.point = {.wants_syncfs = true}};
  daemon::LaunchOptions launch;
};

tl::unexpected<Error> wrong_option(const std::string& why) {
  return fail(Errc::invalid, "-o: " + why);
}

// Returns false unless `option` is one of those that have no value.
bool apply_switch(const std::string& option, MountArguments& arguments) {
  daemon::MountSettings& settings = arguments.settings;
  const std::tuple<const char*, bool*, bool> switches[] = {
      {"remount", &arguments.is_remount, true},
      {"dirsync", &settings.mount.syncs_names, true},
      {"syncfs", &settings.point.wants_syncfs, true},
      {"nosyncfs", &settings.point.wants_syncfs, false},
      {"snapdir", &settings.has_snapshot_directory, true},
      {"nosnapdir", &settings.has_snapshot_directory, false},
      {"idmap", &settings.point.wants_idmap, true},
      {"plainroot", &settings.point.wants_plain_root, true},
      {"allow_other", &settings.point.allows_others, true},
      {"nonempty", &settings.over_files, true}};
  for (const auto& [name, setting, value] : switches) {
    if (option != name) continue;
    *setting = value;
    return true;
  }
  return fuse::apply_flag(option, settings.point.flags) || option == "defaults" ||
         option == "_netdev" || option == "nofail" || option.empty();
}

Status apply_option(const std::string& option, MountArguments& arguments,
                    access::Context& context) {
  if (apply_switch(option, arguments)) return {};
  const std::size_t equals = option.find('=');
  const std::string name = equals == option.npos ? "" : option.substr(0, equals);
  const std::string value = option.substr(equals + 1);
  if (name == "snapshot") {
    if (value.empty()) return wrong_option("snapshot= needs the name of a snapshot");
    arguments.settings.snapshot = value;
  } else if (name == "subdir") {
    if (value.empty()) return wrong_option("subdir= needs the path of a directory in the store");
    const Result<std::string> normal = mount::normal_subdirectory(value);
    if (!normal) return wrong_option(normal.error().message());
    arguments.settings.subdirectory = *normal;
  } else if (!name.starts_with("ceph_") ||
             !access::set_ceph_option(name.substr(name.find('_') + 1), value, context.ceph)) {
    return wrong_option(absl::StrCat("unknown mount option \"", option, "\""));
  }
  return {};
}

Status apply_options(const std::string& list, MountArguments& arguments, access::Context& context) {
  for (const std::string& option : std::vector<std::string>(absl::StrSplit(list, ','))) {
    TRY_STATUS(apply_option(option, arguments, context));
  }
  return {};
}

Result<Exit> run_mount(MountArguments& arguments, Invocation& invocation) {
  access::Context& context = invocation.context;
  daemon::MountSettings& settings = arguments.settings;
  const std::string options = absl::StrJoin(arguments.options, ",");
  TRY_STATUS(apply_options(options, arguments, context));
  if (arguments.is_remount) {
    TRY_STATUS(access::remount_at(settings.point.directory, options, settings.snapshot));
    return Exit::ok;
  }
  if (!settings.snapshot.empty()) {
    // A snapshot may hold set-id programs that have since been replaced for security reasons.
    TRY_STATUS(apply_options(absl::StrCat("nosuid,nodev,", options, ",ro"), arguments, context));
  }
  if (arguments.timeout) context.set_timeout(*arguments.timeout);
  settings.mount.join_timeout = context.server_timeout;
  settings.mount.transfers = !arguments.no_transfer;
  // A word that is no directory and no host is mostly a mistake, so by default that shows soon.
  const Duration label_timeout = arguments.timeout.value_or(access::discovery_timeout);
  TRY(const std::string target, access::resolve_label(arguments.target, label_timeout, context));
  TRY(const int code, daemon::become_mount(target, context, settings, arguments.launch));
  return Exit{code};
}

// Adds the arguments that `mount` and `snapshot mount` take after the thing to mount.
void add_arguments(Command command, MountArguments& arguments) {
  command.argument("DIR", arguments.settings.point.directory,
                   "the mount point, an existing directory");
  command.option("-o", "OPTIONS", arguments.options, "mount options, separated by commas")
      .one_at_a_time();
  command
      .option("--cache-size", "SIZE", arguments.settings.mount.cache_size,
              "memory for cached metadata and file data, at least 8M, e.g. 512M")
      .convert(size_between(daemon::cache_size_min, cache_size_max, 1))
      .shows_default("256M");
  command
      .option("--timeout", "DURATION", arguments.timeout,
              "how long to try to reach the server, or the Ceph cluster")
      .convert(seconds_between(0.1, 86400))
      .shows_default("30");
  add_launch_options(command, arguments.launch);
  add_ceph_options(command);
}

}  // namespace

void add_mount(Command parent) {
  Command command = parent.add(
      "mount", "Mount a store of this machine or on a pool, or what a server shares",
      "Returns when the mount can be used; the daemon stays until it is unmounted. Options of -o:\n"
      "ro, rw, suid, nosuid, dev, nodev, exec, noexec and others that mount(8) has for all file\n"
      "systems (default: rw,suid,dev,exec); remount to change them while it is mounted,\n"
      "nonempty to mount over a directory that is not empty, nosyncfs to keep sync(2) from\n"
      "reaching the daemon and waiting for it, idmap to allow idmapped mounts of it, allow_other\n"
      "to open a user's mount to other users, and snapshot=NAME to mount a snapshot, read-only.\n"
      "subdir=PATH mounts only that directory of the store. With dirsync, a change of a directory\n"
      "is durable when its call returns. plainroot keeps the NFS handles of earlier versions.\n"
      "Snapshots appear in the hidden directory DIR/.snapshots, unless nosnapdir is given.\n"
      "  plumeria mount /srv/store /mnt\n"
      "  plumeria mount 192.0.2.1:7411 /mnt -o ro\n"
      "  plumeria mount rados://plumeria/home /home\n");
  auto& arguments = command.runs(run_mount);
  command.argument("TARGET", arguments.target,
                   "a store (an existing directory, or rados://POOL/NAME), HOST[:PORT] of "
                   "`plumeria serve` (port 7411), or a LABEL that `plumeria discover` lists");
  add_arguments(command, arguments);
  command.option("--coordinator-listen", "HOST:PORT", arguments.settings.coordinator_listen,
                 "for rados://: where a coordinator that this mount starts listens; "
                 "0.0.0.0:PORT fixes only the port");
  command.flag("--no-transfer", arguments.no_transfer,
               "write a file back before another mount gets it, however little has changed");
  add_metrics_option(command, arguments.launch);
  add_tls_option(command);
}

void add_mount_of_snapshot(Command parent) {
  Command command = parent.add(
      "mount", "Mount a snapshot, read-only, beside the store in use",
      "As `plumeria mount TARGET DIR -o snapshot=NAME`. It is unmounted like any mount. While a\n"
      "snapshot of a store that nobody uses is mounted, the store cannot be.\n"
      "  plumeria snapshot mount /mnt monday /mnt.monday\n");
  auto& arguments = command.runs(run_mount);
  add_any_store(command, "TARGET", arguments.target);
  command.argument("NAME", arguments.settings.snapshot, "of the snapshot");
  add_arguments(command, arguments);
  add_tls_option(command);
}

}  // namespace plumeria::cli
