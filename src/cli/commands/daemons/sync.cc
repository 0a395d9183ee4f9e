// plumeria sync PATH
#include <absl/strings/str_cat.h>

#include <memory>

#include "access/runtime.h"
#include "admin/server.h"
#include "cli/command.h"
#include "fuse/connection/mount_table.h"
#include "os/process/this_process.h"

namespace plumeria::cli {
namespace {

constexpr Duration sync_timeout = 365 * 24h;  // Like fsync(2), it waits for a server that is away.

// The daemon's socket comes first: opening a path can need the server, and a process that waits
// for the mount cannot be interrupted. Callers who cannot use the socket go through the mount.
Status sync_mount_of(const std::string& path) {
  TRY(const fuse::MountEntry mount, fuse::mount_containing(path));
  const nlohmann::json question{{"ask", "syncfs"}, {"is_root", os::user_id() == 0}};
  const auto answer = ask(admin_address_of_connection(mount.connection), question, sync_timeout);
  if (!answer) {
    const Status synced = fuse::sync_through_mount(path);
    if (synced || !fuse::is_dead_mount(mount.directory)) return synced;
    return fail(no_answer_of_mount(mount.directory));
  }
  if (!answer->contains("error")) return {};
  return fail_because(Errc::io, absl::StrCat(path, ": not everything is durable (",
                                             answer->value("error", ""), "); see the mount's log"));
}

}  // namespace

void add_sync(CLI::App& app, Exit& exit) {
  auto path = std::make_shared<std::string>();
  CLI::App* command =
      app.add_subcommand("sync", "Make everything durable that was written through a mount");
  command->footer(
      "As `sync -f PATH`, but on every kernel and with -o nosyncfs. It waits for a server that is\n"
      "away only if something is not durable yet, and fails if changes were lost since this\n"
      "user's last sync. What other mounts have written is synced there.\n"
      "  plumeria sync /mnt\n" +
      exit_codes());
  command->add_option("PATH", *path, "the mount point, or any path inside the mount")
      ->required()
      ->check(not_empty())
      ->type_name("");
  command->callback([path, &exit] {
    const Status synced = sync_mount_of(*path);
    exit = synced ? Exit::ok : complain(synced.error());
  });
}

}  // namespace plumeria::cli
