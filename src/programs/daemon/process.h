// The process that a daemon runs in: a real one (daemon/shell/launch.h), or a simulated one.
//
// Each daemon of this directory has a run(), which starts it, serves until it is stopped, and shuts
// it down. It borrows its constructor's arguments, and is destroyed when the executor runs no more.
//
// Threads  The executor's.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "programs/admin/status.h"
#include "programs/observe/metrics/daemon_metrics.h"
#include "runtime/base/result.h"
#include "runtime/base/world.h"

namespace plumeria::daemon {

class Process {
 public:
  virtual ~Process() = default;

  virtual World world() = 0;
  virtual int id() const = 0;
  // The certificate of --tls that the process presents to its peers now, if any.
  virtual std::optional<admin::CertificateReport> certificate() const { return std::nullopt; }
  // Lets the command that has started the daemon return, and print `message` unless that is empty.
  virtual void ready(const std::string& message) = 0;
  // Both end the process as a crash would. begin_again() then starts it anew with the same
  // arguments.
  virtual void die(const Error& error) = 0;
  virtual void begin_again(const Error& error) = 0;

  // Whether it was started with --metrics.
  virtual bool has_metrics() const { return false; }
  // `sample` must not wait. It is called for each scrape, until stop_metrics() frees the port.
  virtual void offer_metrics(std::function<observe::DaemonSample()> sample) = 0;
  virtual void stop_metrics() = 0;
};

}  // namespace plumeria::daemon
