#include "programs/daemon/shell/http/metrics_endpoint.h"

#include <absl/strings/str_cat.h>

#include "runtime/base/log/log.h"
#include "runtime/base/visible.h"

namespace plumeria::daemon {
namespace {

constexpr Duration sample_timeout = 2s;  // Prometheus waits for 10 s by default.

}  // namespace

MetricsEndpoint::MetricsEndpoint(os::RealExecutor& executor)
    : executor_(executor), sampling_(executor, [this] { take_sample(); }) {}

MetricsEndpoint::~MetricsEndpoint() { stop(); }

Status MetricsEndpoint::listen(const std::string& address) {
  if (address.empty()) return {};
  auto server = os::HttpServer::start({.address = address},
                                      [this](std::string_view path) { return respond(path); });
  if (!server) return fail_because(server.error().code, "--metrics: " + server.error().message());
  server_ = *std::move(server);
  log_info(absl::StrCat("metrics at http://", server_->address(), "/metrics"));
  return {};
}

void MetricsEndpoint::stop() {
  sampling_.close();  // first, because the server's thread may be waiting for this one
  server_.reset();
}

void MetricsEndpoint::take_sample() {
  if (sample_) taken_ = sample_();
}

os::HttpResponse MetricsEndpoint::respond(std::string_view path) {
  if (path != "/metrics" && path != "/healthz") {
    return {os::HttpResponse::not_found, "The metrics are at /metrics, beside /healthz.\n"};
  }
  if (!sampling_.run(sample_timeout)) {
    return {os::HttpResponse::unavailable, "The daemon does not answer.\n"};
  }
  if (!taken_) return {os::HttpResponse::unavailable, "The daemon is starting.\n"};
  if (path == "/healthz") {
    const std::string trouble = observe::trouble_of(*taken_);
    if (trouble.empty()) return {os::HttpResponse::ok, "ok\n"};
    return {os::HttpResponse::unavailable, visible(trouble) + "\n"};
  }
  return {os::HttpResponse::ok, observe::to_metrics_text(*taken_),
          "text/plain; version=0.0.4; charset=utf-8"};
}

}  // namespace plumeria::daemon
