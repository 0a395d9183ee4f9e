#include "programs/daemon/shell/launch.h"

#include <algorithm>

#include "programs/access/certificates.h"
#include "runtime/base/log/log.h"

namespace plumeria::daemon {
namespace {

os::DaemonOptions with_name(const LaunchOptions& options, const std::string& name) {
  os::DaemonOptions named = static_cast<const os::DaemonOptions&>(options);
  named.name = name;
  return named;
}

}  // namespace

Launch::Launch(const LaunchOptions& options, const std::string& name, access::Context& context)
    : Daemon(with_name(options, name), options.complain),
      settings_(options),
      tls_(context.identity.tls()) {
  context.tell = [this](std::string_view text) { still_waits(text); };
  // The terminal has had this warning already, when the certificate was loaded.
  const std::string warning = context.identity.expiry_warning();
  if (!warning.empty() && !options.foreground) log_warning(warning);
}

int Launch::finish(const Status& outcome) {
  if (outcome) return 0;
  const int exit_code = settings_.exit_code_of(outcome.error());
  failed(outcome.error(), exit_code);
  return exit_code;
}

void RealProcess::on_stop(std::function<void(int)> handler) {
  runtime_.on_signal([this, stop = std::move(handler)](int signal) {
    if (!launch_.take_signal(signal)) return;
    launch_.end_if_starting(signal);
    stop(signal);
  });
}

RealProcess::RealProcess(Launch& launch) : launch_(launch) {
  runtime_.executor.on_slow_step(std::bind_front(&RealProcess::note_slow_step, this));
  if (launch_.tls() != nullptr) watch_certificate(launch_.tls()->facts().end());
}

// Looks once a day, and just after `end`.
void RealProcess::watch_certificate(WallTime end) {
  const Duration left(raw(end) - raw(runtime_.executor.wall()));
  const Duration pause = left > 0s ? std::min<Duration>(left + 1s, 24h) : 24h;
  runtime_.executor.at(runtime_.executor.now() + pause, [this] {
    const os::CertificateFacts facts = launch_.tls()->facts();
    if (const std::string text = access::expiry_warning(facts); !text.empty()) log_warning(text);
    watch_certificate(facts.end());
  });
}

// A slow step is logged as information and not as a warning, because its usual cause is a busy
// machine or a slow disk.
void RealProcess::note_slow_step(const char* kind, Duration took) {
  ++slow_steps_;
  slow_step_log_.line(runtime_.executor.now(), Severity::info,
                      absl::StrCat("slow step: one ", kind, " has taken ", took / 1ms, " ms"));
}

std::optional<admin::CertificateReport> RealProcess::certificate() const {
  if (launch_.tls() == nullptr) return std::nullopt;
  return access::report_certificate(launch_.tls()->facts());
}

void RealProcess::offer_metrics(std::function<observe::DaemonSample()> sample) {
  metrics_.offer([this, of_daemon = std::move(sample)] {
    observe::DaemonSample taken = of_daemon();
    if (launch_.tls() != nullptr) taken.certificate_expires = launch_.tls()->facts().end();
    taken.has_paths = launch_.metrics_have_paths();
    taken.slow_steps = slow_steps_;
    return taken;
  });
}

Result<std::string> listen_for_clients(os::AsioTransport& transport, const std::string& address) {
  Result<std::string> listening = transport.listen(address);
  if (!listening && listening.error().code == Errc::not_permitted) {
    listening.error().what += " (see --tls and --insecure)";
  }
  return listening;
}

}  // namespace plumeria::daemon
