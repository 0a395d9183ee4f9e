// A real process for a daemon, in two steps, because a watchdog has to be forked between them:
// Launch detaches from the command, and RealProcess starts the executor and the threads.
#pragma once

#include <functional>
#include <string>
#include <utility>

#include "programs/access/context.h"
#include "programs/access/runtime.h"
#include "programs/daemon/process.h"
#include "programs/daemon/shell/daemons.h"
#include "programs/daemon/shell/http/metrics_endpoint.h"
#include "programs/observe/metrics/daemon_metrics.h"
#include "runtime/base/log/limited_log.h"
#include "runtime/os/net/asio_transport.h"
#include "runtime/os/process/daemon.h"
#include "runtime/os/process/this_process.h"

namespace plumeria::daemon {

class Launch final : public os::Daemon {
 public:
  // Forks as os::Daemon does. `name` begins each line of the log. Replaces `context.tell`, so that
  // its messages go to the log and to the command that waits for the daemon to be ready.
  Launch(const LaunchOptions& options, const std::string& name, access::Context& context);

  // Reports the outcome, and returns its exit code.
  int finish(const Status& outcome);
  [[noreturn]] void die(const Error& error) { Daemon::die(error, settings_.exit_code_of(error)); }
  int exit_code_of(const Error& error) const { return settings_.exit_code_of(error); }
  const std::string& metrics_address() const { return settings_.metrics; }
  bool metrics_have_paths() const { return settings_.metrics_have_paths; }
  const access::Tls& tls() const { return tls_; }
  bool is_supervised() const { return settings_.foreground || !pid_file().empty(); }
  std::optional<int> nice() const { return settings_.nice; }

 private:
  const LaunchOptions settings_;
  const access::Tls tls_;
};

class RealProcess final : public Process {
 public:
  explicit RealProcess(Launch& launch);

  access::Runtime& runtime() { return runtime_; }
  // Call it first of all, so that a port in use stops the daemon before it has changed anything.
  Status listen_for_metrics() { return metrics_.listen(launch_.metrics_address()); }
  // Calls `handler` for each signal that asks for a stop. Before ready(), such a signal ends the
  // process instead.
  void on_stop(std::function<void(int signal)> handler);

  World world() override { return runtime_.world(); }
  int id() const override { return os::process_id(); }
  std::optional<admin::CertificateReport> certificate() const override;
  void ready(const std::string& message) override { launch_.ready(message); }
  void die(const Error& error) override { launch_.die(error); }
  void begin_again(const Error& error) override { launch_.begin_again(error); }
  bool has_metrics() const override { return !launch_.metrics_address().empty(); }
  void offer_metrics(std::function<observe::DaemonSample()> sample) override;
  void stop_metrics() override { metrics_.stop(); }

 private:
  void note_slow_step(const char* kind, Duration took);
  void watch_certificate(WallTime end);

  Launch& launch_;
  std::uint64_t slow_steps_ = 0;
  LimitedLog slow_step_log_;
  access::Runtime runtime_;
  MetricsEndpoint metrics_{runtime_.executor};
};

// As os::AsioTransport::listen(). If that refuses the address because anybody could connect there
// without a certificate, the error also names --tls and --insecure.
Result<std::string> listen_for_clients(os::AsioTransport& transport, const std::string& address);

}  // namespace plumeria::daemon
