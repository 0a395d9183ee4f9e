// A daemon (os/process/daemon.h) with the flags, messages and exit codes of this program.
#pragma once

#include "base/result.h"
#include "cli/command.h"
#include "os/process/daemon.h"

namespace plumeria::cli {

using LaunchOptions = os::DaemonOptions;

// Adds --foreground, --log, --pid-file and --nice.
void add_launch_options(CLI::App& command, LaunchOptions& options);
// Adds --metrics, whose value is for MetricsEndpoint::listen().
void add_metrics_option(CLI::App& command, std::string& address);

class Launch final : public os::Daemon {
 public:
  explicit Launch(LaunchOptions options);

  // Both report `error` with the exit code that belongs to it; die() also ends the process.
  Exit failed(const Error& error);
  [[noreturn]] void die(const Error& error);
};

}  // namespace plumeria::cli
