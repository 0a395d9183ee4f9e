// plumeria mount TARGET DIR, and plumeria snapshot mount TARGET NAME DIR
#include <absl/strings/ascii.h>
#include <absl/strings/str_cat.h>
#include <absl/strings/str_join.h>
#include <absl/strings/str_replace.h>

#include <algorithm>
#include <cstdlib>

#include "node/fuse/mounting/mount_flags.h"
#include "node/mount/subdirectory.h"
#include "programs/access/local/mounts.h"
#include "programs/access/served/discovery.h"
#include "programs/cli/command.h"
#include "programs/cli/commands/commands.h"

namespace plumeria::cli {
namespace {

constexpr std::uint64_t cache_size_max = 1ull << 50;

// Options that are accepted and have no effect, as are those that begin with "x-".
constexpr std::string_view ignored_options[] = {
    // They are for mount(8) or systemd.
    "defaults", "_netdev", "auto", "noauto", "nofail", "user", "nouser", "users", "nousers",
    "owner", "noowner", "group", "nogroup", "comment", "uhelper",
    // They are always in effect, or are mere optimizations elsewhere.
    "lazytime", "nolazytime", "iversion", "noiversion", "nomand", "silent", "loud", "acl",
    "user_xattr", "default_permissions",
    // The kernel lists them for a mount, and mount(8) repeats them in a remount.
    "user_id", "group_id", "max_read", "blksize", "seclabel"};

constexpr const char* options_variable = "PLUMERIA_OPTIONS";
// These say what one command does, so the variable must not have them.
constexpr std::string_view actions[] = {"--remount", "--take-over", "--fake", "--snapshot"};
// `snapshot mount` lacks these, and ignores them in the variable.
constexpr std::string_view not_for_snapshots[] = {"--coordinator-listen", "--no-transfer",
                                                  "--metrics", "--metrics-paths"};

using Options = std::vector<fuse::MountOption>;

struct MountArguments {
  std::optional<Command> command;
  bool is_fake = false;
  std::string target;
  std::vector<std::string> options;  // of -o
  bool is_remount = false, no_transfer = false;
  std::optional<Duration> timeout;
  daemon::MountSettings settings{.point = {.wants_syncfs = true}};
  daemon::LaunchOptions launch;
};

std::unexpected<Error> wrong_option(const std::string& why) { return fail(Errc::invalid, why); }

std::string long_name(const fuse::MountOption& option) {
  return "--" + absl::StrReplaceAll(option.name, {{"_", "-"}});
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
      {"trash", &settings.point.wants_plain_root, true},
      {"allow_other", &settings.point.allows_others, true},
      {"separate", &settings.is_separate, true},
      {"nonempty", &settings.over_files, true}};
  for (const auto& [name, setting, value] : switches) {
    if (option != name) continue;
    *setting = value;
    return true;
  }
  return fuse::apply_flag(option, settings.point.flags);
}

bool is_ignored(std::string_view name) {
  return name.starts_with("x-") || name.starts_with("X-") ||
         std::ranges::count(ignored_options, name) > 0;
}

// NAME=VALUE stands for --NAME VALUE, and NAME for --NAME.
Status apply_long_option(const fuse::MountOption& option, Command command) {
  const std::string name = long_name(option);
  if (name == "--help" || !command.has_option(name.c_str())) {
    return wrong_option(absl::StrCat("unknown mount option \"", option.name,
                                     option.value ? "=" : "", option.value.value_or(""),
                                     "\" (see plumeria-mount(1))"));
  }
  const std::string wrong = command.set_option(name, option.value);
  return wrong.empty() ? Status() : wrong_option(wrong);
}

Status apply_option(const fuse::MountOption& option, MountArguments& arguments) {
  const std::string &name = option.name, value = option.value.value_or("");
  if (is_ignored(name) || (!option.value && apply_switch(name, arguments))) return {};
  if (!option.value && (name == "survive" || name == "nosurvive")) {
    arguments.settings.survives = name == "survive";
  } else if (!option.value && (name == "syncclose" || name == "nosyncclose")) {
    arguments.settings.syncs_close = name == "syncclose";
  } else if (!option.value && (name == "events" || name == "noevents")) {
    arguments.settings.raises_events = name == "events";
  } else if (!option.value && (name == "asyncdio" || name == "noasyncdio")) {
    arguments.settings.point.wants_async_dio = name == "asyncdio";
  } else if (!option.value && (name == "locallocks" || name == "nolocallocks")) {
    arguments.settings.wants_local_locks = name == "locallocks";
  } else if (name == "snapshot") {
    if (value.empty()) return wrong_option("snapshot= needs the name of a snapshot");
    arguments.settings.snapshot = value;
  } else if (name == "subdir") {
    if (value.empty()) return wrong_option("subdir= needs the path of a directory in the store");
    const Result<std::string> normal = mount::normal_subdirectory(value);
    if (!normal) return wrong_option(normal.error().message());
    arguments.settings.subdirectory = *normal;
  } else if (name == "onloss") {
    if (value != "report" && value != "fail") return wrong_option("onloss= needs report or fail");
    arguments.settings.fails_after_loss = value == "fail";
  } else if (fuse::is_selinux_option(name)) {
    if (value.empty() || value.find('"') != value.npos) {
      return wrong_option(name + "= needs a security context of SELinux");
    }
    fuse::add_selinux_option(name, value, arguments.settings.point.selinux_options);
  } else {
    return apply_long_option(option, *arguments.command);
  }
  return {};
}

Status apply_options(const char* source, const Options& options, MountArguments& arguments) {
  for (const fuse::MountOption& option : options) {
    const Status applied = apply_option(option, arguments);
    if (!applied) return wrong_option(absl::StrCat(source, ": ", applied.error().message()));
  }
  return {};
}

// Outside of quotes, white space separates options as a comma does.
Options options_in_variable() {
  const char* const value = std::getenv(options_variable);
  std::string list = value != nullptr ? value : "";
  for (bool is_quoted = false; char& letter : list) {
    is_quoted ^= letter == '"';
    if (!is_quoted && absl::ascii_isspace(static_cast<unsigned char>(letter))) letter = ',';
  }
  return fuse::split_options(list);
}

// Applies those options of the variable that the command line leaves open. A remount takes none.
// Nor does a take-over without TARGET, such as a watchdog's, because they would undo what -o has
// overridden.
Status apply_variable(const Options& given, MountArguments& arguments) {
  const auto is_given = [&](const std::string& name) {
    return std::ranges::contains(given, name, long_name) || arguments.command->is_decided(name);
  };
  if (is_given("--remount") || arguments.settings.point.directory.empty()) return {};
  Options open;
  for (const fuse::MountOption& option : options_in_variable()) {
    const std::string name = long_name(option);
    if (std::ranges::contains(actions, name)) {
      return wrong_option(absl::StrCat(options_variable, ": ", option.name, " is only for -o"));
    }
    const bool is_lacking = std::ranges::contains(not_for_snapshots, name) &&
                            !arguments.command->has_option(name.c_str());
    if (!is_given(name) && !is_lacking) open.push_back(option);
  }
  return apply_options(options_variable, open, arguments);
}

Result<Exit> run_mount(MountArguments& arguments, Invocation& invocation) {
  access::Context& context = invocation.context;
  daemon::MountSettings& settings = arguments.settings;
  const std::string options = absl::StrJoin(arguments.options, ",");
  const Options given = fuse::split_options(options);
  TRY_STATUS(apply_variable(given, arguments));
  TRY_STATUS(apply_options("-o", given, arguments));
  if (settings.point.directory.empty()) {
    if (!settings.takes_over) return wrong_usage("DIR is required", "plumeria mount");
    settings.point.directory = std::exchange(arguments.target, "");
  }
  if (fuse::is_strictatime(settings.point.flags) && !settings.takes_over) {
    return wrong_option(
        "strictatime cannot be kept, because Linux does not tell of each read from its cache; use "
        "relatime, the default, or noatime");
  }
  if (arguments.is_fake) return Exit::ok;
  if (arguments.is_remount) {
    TRY_STATUS(access::remount_at(settings.point.directory, options, settings.snapshot));
    return Exit::ok;
  }
  if (!settings.snapshot.empty()) {
    // A snapshot may hold set-id programs that have since been replaced for security reasons.
    fuse::apply_flags(absl::StrCat("nosuid,nodev,", options, ",ro"), settings.point.flags);
  }
  if (arguments.timeout) context.set_timeout(*arguments.timeout);
  settings.mount.join_timeout = context.server_timeout;
  settings.mount.transfers = !arguments.no_transfer;
  // A word that is no directory and no host is mostly a mistake, so by default that shows soon.
  const Duration label_timeout = arguments.timeout.value_or(access::discovery_timeout);
  std::string target;
  if (!arguments.target.empty()) {
    TRY(target, access::resolve_label(arguments.target, label_timeout, context));
  }
  TRY(const int code, daemon::become_mount(target, context, settings, arguments.launch));
  return Exit{code};
}

// Adds the arguments that `mount` and `snapshot mount` take after the thing to mount. Returns DIR.
Option add_arguments(Command command, MountArguments& arguments) {
  arguments.command = command;
  Option directory = command.option("DIR", "", arguments.settings.point.directory,
                                    "the mount point, an existing directory");
  command.option("-o", "OPTIONS", arguments.options, "mount options, separated by commas")
      .one_at_a_time();
  command.flag("--fake", arguments.is_fake, "only check the options, and mount nothing");
  command
      .option("--cache-size", "SIZE", arguments.settings.cache_size,
              "memory for cached metadata and file data, at least 8M, e.g. 512M")
      .convert(size_between(daemon::cache_size_min, cache_size_max, 1))
      .shows_default("256M");
  command
      .option("--timeout", "DURATION", arguments.timeout,
              "how long to try to reach the server, or the Ceph cluster")
      .convert(seconds_between(0.1, 86400))
      .shows_default("30s");
  add_launch_options(command, arguments.launch);
  add_ceph_options(command);
  return directory.not_empty();
}

}  // namespace

void add_mount(Command parent) {
  Command command = parent.add(
      "mount", "Mount a store of this machine or on a pool, or what a server shares",
      "Returns when the mount can be used; the daemon stays until it is unmounted.\n"
      "\n"
      "-o takes every --NAME VALUE above as NAME=VALUE. It also takes ro, nosuid, nodev, noexec\n"
      "and the others that mount(8) has for all file systems (default: rw,suid,dev,exec,\n"
      "relatime) but strictatime, and these:\n"
      "  remount        change those of mount(8) while it is mounted\n"
      "  snapshot=NAME  mount a snapshot, read-only\n"
      "  subdir=PATH    mount only this directory of the store\n"
      "  nonempty       mount over a directory that is not empty\n"
      "  separate       share no other mount of the store; act as another machine\n"
      "  allow_other    open a user's mount to other users\n"
      "  trash          let desktops move files to the trash; paths cost a request more\n"
      "  dirsync        make each change of a directory durable before its call returns\n"
      "  syncclose      the same, and for close, unlock and attributes too, as on NFS\n"
      "  nosyncclose    turn that off where it is the default, as on a user's mount\n"
      "  onloss=fail    after a loss of changes, fail all calls until the next mount\n"
      "  nosurvive      let the mount die with its daemon, and start no other daemon\n"
      "  events         experimental: let inotify watchers hear of other mounts\n"
      "  nosnapdir      leave out DIR/.snapshots, the hidden directory of snapshots\n"
      "  nosyncfs       keep sync(2) from reaching the daemon and waiting for it\n"
      "  locallocks     load no BPF: directory locks and leases hold on this machine\n"
      "  idmap          allow idmapped mounts of it\n"
      "  asyncdio       deep queues for libaio and io_uring; needs explicit offsets\n"
      "  context=LABEL  give all files this SELinux context\n"
      "PLUMERIA_OPTIONS in the environment gives options to every mount, and -o overrides it.\n"
      "\n"
      "  plumeria mount /srv/store /mnt\n"
      "  plumeria mount 192.0.2.1:7411 /mnt -o ro\n"
      "  plumeria mount --take-over /mnt\n"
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
  command.flag("--take-over", arguments.settings.takes_over,
               "replace the daemon of the mount at DIR without unmounting; TARGET and options that "
               "are left out stay as they are");
  add_metrics_option(command, arguments.launch);
  add_tls_option(command);
  add_cleartext_options(command);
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
  add_arguments(command, arguments).required();
  add_tls_option(command);
  add_cleartext_options(command);
}

}  // namespace plumeria::cli
