#include "daemon/shell/launch.h"

#include <cstdlib>

#include "access/identity.h"
#include "base/log/log.h"

namespace plumeria::cli {

static_assert(static_cast<int>(Exit::failed) == EXIT_FAILURE);  // what os::Daemon exits with

void add_launch_options(CLI::App& command, LaunchOptions& options) {
  CLI::Option* foreground =
      command.add_flag("-f,--foreground", options.foreground,
                       "stay in the foreground and print messages to the terminal");
  command
      .add_option("--log", options.log,
                  "file that gets the daemon's messages, or \"syslog\" (not with --foreground); "
                  "without it plumeria.log in /var/log, or for a user in ~/.local/state")
      ->excludes(foreground)
      ->type_name("FILE");
  command.add_option("--pid-file", options.pid_file, "file that gets the number of the process")
      ->type_name("FILE");
  command
      .add_option("--nice", options.nice,
                  "priority, -20 (first) to 19; without it -10, or what nice(1) has set")
      ->check(CLI::Range(-20, 19))
      ->type_name("N");
}

void add_metrics_option(CLI::App& command, std::string& address) {
  command
      .add_option("--metrics", address,
                  "offer metrics to Prometheus at this address; see plumeria-metrics(7)")
      ->check(an_http_address())
      ->type_name("ADDR:PORT");
}

Launch::Launch(LaunchOptions options) : Daemon(options, complain) {
  const std::string exposed = key_warning();
  if (!exposed.empty() && !options.foreground) log_warning(exposed);
  const std::string warning = expiry_warning();
  if (!warning.empty()) still_waits(warning);
}

Exit Launch::failed(const Error& error) {
  Daemon::failed(error, static_cast<int>(exit_of(error)));
  return exit_of(error);
}

void Launch::die(const Error& error) { Daemon::die(error, static_cast<int>(exit_of(error))); }

}  // namespace plumeria::cli
