// What --metrics starts in a daemon: an HTTP server that answers GET /metrics and /healthz.
//
// A scrape only copies the daemon's state, on the executor, and never asks the store. So it is
// answered while the store is unreachable. It gets status 503 while the daemon starts, or if the
// executor itself hangs.
//
// Ownership  Borrows the executor.
// Threads    Every call comes from the executor's thread.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "programs/observe/metrics/daemon_metrics.h"
#include "runtime/base/result.h"
#include "runtime/os/http/executor_call.h"
#include "runtime/os/http/http_server.h"
#include "runtime/os/loop/real_world.h"

namespace plumeria::daemon {

class MetricsEndpoint {
 public:
  explicit MetricsEndpoint(os::RealExecutor& executor);
  ~MetricsEndpoint();

  // Does nothing if `address` is empty.
  Status listen(const std::string& address);
  // `sample` must not wait. It is called for each scrape until stop().
  void offer(std::function<observe::DaemonSample()> sample) { sample_ = std::move(sample); }
  // Closes the port, so that a successor can take it.
  void stop();

 private:
  void take_sample();
  os::HttpResponse respond(std::string_view path);  // on the server's thread

  os::RealExecutor& executor_;
  std::function<observe::DaemonSample()> sample_;
  std::optional<observe::DaemonSample> taken_;  // from take_sample() to respond()
  os::ExecutorCall sampling_;
  std::unique_ptr<os::HttpServer> server_;
};

}  // namespace plumeria::daemon
