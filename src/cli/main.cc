// plumeria: one program, one command for each thing to do.
#include <algorithm>
#include <cstdio>
#include <exception>
#include <string>
#include <string_view>
#include <vector>

#include "access/identity.h"
#include "cli/command.h"
#include "os/process/signals.h"
#include "os/process/this_process.h"
#include "store/rados/rados_store.h"

namespace {

constexpr const char* footer = R"(Each command explains itself: plumeria help COMMAND.

Try it on one machine:
  plumeria mkfs ./store
  plumeria mount ./store /mnt            # everything in one process
  plumeria umount /mnt
Share it:
  plumeria serve ./store                 # listens on 127.0.0.1:7411
  plumeria mount 127.0.0.1:7411 /mnt/a
  plumeria mount 127.0.0.1:7411 /mnt/b
Keep it in a Ceph pool, where it needs no server:
  plumeria mkfs rados://POOL/NAME
  plumeria mount rados://POOL/NAME /mnt  # on every machine

)";

// Removes the command that `plumeria lock` is to run from the end of argv, and returns it. The
// parser must not see it, because it would read "[a,b]" as a list.
std::vector<std::string> take_command_to_run(int& argc, char** argv) {
  if (argc < 2 || std::string_view(argv[1]) != "lock") return {};
  char** const end = argv + argc;
  char** const dashes = std::find(argv, end, std::string_view("--"));
  if (dashes == end) return {};
  argc = static_cast<int>(dashes - argv);
  return {dashes + 1, end};
}

// `plumeria help --help` is left to the parser.
bool is_help_command(int argc, char** argv) {
  return argc >= 2 && std::string_view(argv[1]) == "help" && (argc == 2 || argv[2][0] != '-');
}

}  // namespace

int main(int argc, char** argv) {
  using namespace plumeria::cli;
  plumeria::os::fill_standard_descriptors();
  plumeria::os::restore_ending_signals();
  plumeria::os::ignore_signals_of_writes();
  CLI::App app("Plumeria: a POSIX file system that several machines mount at once", "plumeria");
  app.footer(footer + exit_codes());
  app.set_version_flag("--version", version(), "Print the versions and exit");
  Exit exit = Exit::ok;
  add_mkfs(app, exit);
  add_destroy(app, exit);
  add_upgrade(app, exit);
  add_mount(app, exit);
  add_umount(app, exit);
  add_sync(app, exit);
  add_serve(app, exit);
  add_discover(app, exit);
  add_lockd(app, exit);
  add_snapshot(app, exit);
  add_status(app, exit);
  add_lock(app, exit, take_command_to_run(argc, argv));
  add_locks(app, exit);
  add_who(app, exit);
  add_top(app, exit);
  add_dashboard(app, exit);
  add_evict(app, exit);
  add_coordinator(app, exit);
  add_fsck(app, exit);
  add_logdump(app, exit);
  add_bench(app, exit);
  add_cert(app, exit);
  add_version(app, exit);
  add_help(app);
  add_tls_options(
      app, {"mount", "serve", "fsck", "lockd", "snapshot", "status", "lock", "locks", "who"});
  add_tls_options(app, {"top", "dashboard", "evict"});
  add_tls_options(*app.get_subcommand("bench"), {"lock"});
  add_tls_options(*app.get_subcommand("cert"), {"revoke"});
  try {
    plumeria::stores::make_ceph_environment_absolute();
    if (is_help_command(argc, argv)) {
      exit = print_help(app, std::vector<std::string>(argv + 2, argv + argc));
    } else {
      app.parse(argc, argv);
      if (app.get_subcommands().empty()) throw CLI::RequiredError("a command");
    }
  } catch (const CLI::Success& asked) {  // --help, --version
    return app.exit(asked);
  } catch (const CLI::ParseError& wrong) {
    const std::string command = argc > 1 ? argv[1] : "";
    bool is_known = false;
    for (const CLI::App* one : app.get_subcommands([](CLI::App*) { return true; })) {
      is_known = is_known || one->get_name() == command;
    }
    const bool is_word = !command.empty() && command[0] != '-';
    complain(is_word && !is_known ? "unknown command " + command : wrong.what());
    complain("see plumeria " + (is_known ? command + " --help" : "--help"));
    return static_cast<int>(Exit::usage);
  } catch (const std::exception& error) {  // Out of memory and the like, thrown by libraries.
    complain(error.what());
    return static_cast<int>(Exit::failed);
  }
  if (std::fflush(stdout) != 0 || std::ferror(stdout) != 0) {
    complain("the output could not be written");
    if (exit == Exit::ok) exit = Exit::failed;
  }
  return static_cast<int>(exit);
}
