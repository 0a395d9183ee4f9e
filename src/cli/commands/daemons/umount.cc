// plumeria umount DIR
#include <absl/strings/match.h>
#include <absl/strings/str_cat.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <memory>
#include <optional>

#include "access/runtime.h"
#include "admin/server.h"
#include "cli/command.h"
#include "cli/output/status_report.h"
#include "fuse/connection/mount_table.h"
#include "os/net/local_sockets.h"

namespace plumeria::cli {
namespace {

struct UmountArguments {
  std::string directory;
  bool lazy = false;
  double timeout_seconds = 60;
};

// The mount point of a snapshot that is read through `mount`'s daemon, or empty if there is none.
std::string snapshot_read_through(const fuse::MountEntry& mount) {
  for (const fuse::MountEntry& other : fuse::named_like_snapshots_of(mount)) {
    const auto status = ask(admin_address_of_connection(other.connection), "status", 5s);
    if (!status || status->contains("snapshot")) return other.directory;
  }
  return {};
}

Exit run_umount(const UmountArguments& arguments) {
  auto path = directory_path(arguments.directory);
  if (!path) return complain(path.error());
  const std::optional<fuse::MountEntry> mount = fuse::find_mount(*path);
  if (!mount) {
    complain(absl::StrCat(*path, ": no Plumeria file system is mounted here"));
    return Exit::failed;
  }
  const bool is_last = fuse::mounts_of(mount->connection).size() <= 1;  // in this namespace
  const std::string snapshot = is_last ? snapshot_read_through(*mount) : "";
  if (!snapshot.empty() && !fuse::is_dead_mount(*path)) {
    complain(absl::StrCat(*path, ": the snapshot at ", snapshot,
                          " is read through this mount; unmount it first"));
    return Exit::in_use;
  }
  bool was_dead = false, had_losses = false;
  const Duration timeout = duration_of(arguments.timeout_seconds);
  // Ask the daemon before unmounting, so that its exit cannot be missed and no successor answers in
  // its place. If it does not answer, there is nothing to wait for, unless it speaks another
  // protocol version.
  int error = -1;  // errno of the unmount, 0 for success
  const Duration unmount_timeout = arguments.lazy ? 1s : std::max<Duration>(timeout, 1s);
  const auto unmount = [&] {
    error = fuse::unmount_within(*path, arguments.lazy, unmount_timeout);
  };
  const std::string address = admin_address_of_connection(mount->connection);
  std::optional<nlohmann::json> synced;  // replaces `ended` if other mount points remain
  auto ended = ask(address, "end", timeout, [&](const nlohmann::json& answer) {
    if (!answer.contains("waiting")) return false;
    AdminClient beside(address);
    const auto status = beside.ask({{"ask", "status"}}, timeout);
    had_losses = status && status->contains("mount") && has_lost_changes((*status)["mount"]);
    unmount();
    if (error != 0 || arguments.lazy) return false;
    if (!status) return true;
    const auto told = beside.ask({{"ask", "sync"}}, timeout);
    if (told && !told->contains("ending")) synced = *told;
    return !synced;
  });
  if (synced) ended = *synced;
  os::FileDescriptor other_version;  // the daemon's process
  if (error == -1) {
    if (is_last && !ended && absl::StrContains(ended.error().what, "protocol version")) {
      other_version = os::process_at_socket(address.substr(address.find(':') + 1));
    }
    was_dead = fuse::is_dead_mount(*path);
    unmount();
  }
  if (error != 0) {
    complain(absl::StrCat(*path, ": ", std::strerror(error),
                          error == EPERM ? other_owner_hint(*mount) : "",
                          error == EBUSY ? " (files of it are open; --lazy detaches it now)" : ""));
    return error == EBUSY ? Exit::in_use : Exit::failed;
  }
  if (had_losses) {
    complain(absl::StrCat(*path, ": changes were lost while it was mounted, with a lease or to a ",
                          "broken disk; its log names the files"));
  }
  if (arguments.lazy) return Exit::ok;
  if (was_dead) {
    complain(absl::StrCat(
        *path, " is unmounted; its daemon had died, and with it what was not yet ", "written"));
    return Exit::ok;
  }
  if (other_version && os::wait_for_end(other_version, timeout)) {
    complain(absl::StrCat(*path, " is unmounted and its daemon has ended; it was of another ",
                          "version, so only its log tells whether all is written"));
    return Exit::failed;
  }
  if (other_version || (!ended && ended.error().code == Errc::again)) {
    complain(absl::StrCat(*path, " is unmounted, but its daemon is still writing back, or waits ",
                          "for its server to do so; leave it running: it ends by itself then"));
    return Exit::failed;
  }
  if (!ended) {
    complain(absl::StrCat(*path, " is unmounted, but its daemon did not say that everything is ",
                          "written: ", ended.error().message(), other_owner_hint(*mount)));
    return Exit::failed;
  }
  if (ended->contains("error")) {
    complain(absl::StrCat(*path, " is unmounted, but not all is written (",
                          (*ended)["error"].get<std::string>(), ")"));
    return Exit::failed;
  }
  if (synced && is_last) {
    complain(absl::StrCat(*path,
                          " is unmounted and all is written; its daemon goes on for a mount ",
                          "in another namespace, or one that was detached with files open"));
  }
  return Exit::ok;
}

}  // namespace

void add_umount(CLI::App& app, Exit& exit) {
  auto arguments = std::make_shared<UmountArguments>();
  CLI::App* command =
      app.add_subcommand("umount", "Unmount, and wait until everything is written to the store");
  command->footer(
      "umount(8) does as well, but returns before the daemon has written everything back.\n"
      "A mount whose daemon has died is unmounted at once.\n"
      "  plumeria umount /mnt\n" +
      exit_codes());
  command->add_option("DIR", arguments->directory, "the mount point")
      ->required()
      ->check(not_empty())
      ->type_name("");
  command->add_flag("-l,--lazy", arguments->lazy,
                    "detach now, even if files are open; the daemon ends after the last is closed");
  command
      ->add_option("--timeout", arguments->timeout_seconds,
                   "how long to wait for the daemon to write everything back")
      ->transform(seconds_between(0, 86400))
      ->type_name("DURATION")
      ->capture_default_str();
  command->callback([arguments, &exit] { exit = run_umount(*arguments); });
}

}  // namespace plumeria::cli
