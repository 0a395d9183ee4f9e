// plumeria umount DIR
#include "programs/access/local/unmount.h"
#include "programs/cli/command.h"
#include "programs/cli/commands/commands.h"

namespace plumeria::cli {
namespace {

struct UmountArguments : access::UnmountOptions {
  std::string directory;
};

Result<Exit> run_umount(UmountArguments& arguments, Invocation& invocation) {
  const Status done =
      access::unmount_and_wait(arguments.directory, arguments, invocation.context.tell);
  return done ? Exit::ok : complain_of_losses(done.error());
}

}  // namespace

void add_umount(Command parent) {
  Command command = parent.add(
      "umount", "Unmount, and wait until everything is written to the store",
      "umount(8) waits too, through the mount helper, if mount(8) or /etc/fstab made the mount.\n"
      "Otherwise it may return before the daemon has written everything back.\n"
      "After a loss that `plumeria sync` has not reported, it unmounts, names the files and "
      "fails.\n"
      "A mount whose daemon has died is unmounted at once.\n"
      "  plumeria umount /mnt\n");
  auto& arguments = command.runs(run_umount);
  command.argument("DIR", arguments.directory, "the mount point");
  command.flag("-l,--lazy", arguments.lazy,
               "detach now, even if files are open; the daemon ends after the last is closed");
  command
      .option("--timeout", "DURATION", arguments.timeout,
              "how long to wait for the daemon to write everything back")
      .convert(seconds_between(0, 86400))
      .shows_default();
}

}  // namespace plumeria::cli
