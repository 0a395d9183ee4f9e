// plumeria sync PATH
#include "programs/access/local/mounts.h"
#include "programs/cli/command.h"
#include "programs/cli/commands/commands.h"

namespace plumeria::cli {
namespace {

Result<Exit> run_sync(std::string& path, Invocation&) {
  const Status synced = access::sync_mount_of(path);
  return synced ? Exit::ok : complain_of_losses(synced.error());
}

}  // namespace

void add_sync(Command parent) {
  Command command = parent.add(
      "sync", "Make everything durable that was written through a mount",
      "As `sync -f PATH`, but on every mount, even with nosyncfs. It waits for a server that is\n"
      "away only if something is not durable yet. If changes of this user were lost, it names the\n"
      "files and fails, once. What other mounts have written is synced there.\n"
      "  plumeria sync /mnt\n");
  std::string& path = command.runs(run_sync);
  command.argument("PATH", path, "the mount point, or any path inside the mount");
}

}  // namespace plumeria::cli
