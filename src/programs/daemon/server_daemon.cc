#include "programs/daemon/server_daemon.h"

#include <absl/strings/str_cat.h>

#include "runtime/base/log/log.h"

namespace plumeria::daemon {

ServerDaemon::ServerDaemon(Process& process, ServerHost& host, const serve::ServerOptions& options)
    : process_(process), host_(host), server_(world_, host.disk(), host.transport(), options) {}

Task<Status> ServerDaemon::run() {
  CO_TRY_STATUS(co_await server_.start());
  const Result<std::string> address = host_.listen();
  if (!address) {
    CO_TRY_STATUS(co_await stop_cleanly());
    co_return fail(address.error());
  }
  address_ = *address;
  space_watch_.emplace(world_, host_.disk(), store_);
  scrub_watch_.start(host_.disk());
  admin_.answer<admin::AskStatus>([this](auto) { return status(); });
  admin_.answer_later<admin::AskRevoke>(
      [this](const auto& asked) { return revoke(asked.certificate); });
  const auto record = [this](const admin::ScrubResult& result) {
    return scrub_watch_.record(result, server_.locks().own_lease());
  };
  admin_.answer_later<admin::AskRecordScrub>(record);
  admin_.answer_later<admin::AskRecordScrubPosition>(record);
  observe::answer_about_cluster(admin_, world_, [this] { return role(); });
  if (process_.has_metrics()) space_watch_->follow_snapshots();
  if (process_.has_metrics()) quota_watch_.follow();
  process_.offer_metrics([this] { return metrics_sample(); });
  process_.ready(absl::StrCat("serving ", store_, " at ", address_));
  host_.set_discoverable(true);

  Future<bool> stop = stop_.future();
  (void)co_await stop;

  host_.set_discoverable(false);
  log_info("stopping");
  space_watch_->stop();
  scrub_watch_.stop();
  quota_watch_.stop();
  process_.stop_metrics();
  (void)co_await host_.announce_end();
  const Status stopped = co_await stop_cleanly();
  co_await admin_.ended(stopped);
  co_return stopped;
}

void ServerDaemon::stop() {
  if (!stop_.is_set()) stop_.set(true);
}

Task<Status> ServerDaemon::stop_cleanly() {
  CO_TRY_STATUS(co_await server_.stop());
  co_return co_await host_.close_store();
}

observe::LockServerRole ServerDaemon::role() {
  return {.coordinator = &server_.locks(),
          .status = [this] { return server_.status(); },
          .quotas = &quota_watch_};
}

admin::StatusReport ServerDaemon::status() {
  admin::StatusReport report{.what = absl::StrCat("server of ", store_, " at ", address_),
                             .pid = process_.id(),
                             .space = space_watch_->space(),
                             .certificate = process_.certificate(),
                             .address = address_,
                             .store = host_.store_report()};
  observe::report_role(role(), report);
  report.scrub = scrub_watch_.last();
  return report;
}

observe::DaemonSample ServerDaemon::metrics_sample() {
  observe::DaemonSample sample = observe::sample_of(role());
  sample.coordinator->serves_disk = true;
  sample.last_snapshot_age = space_watch_->last_snapshot_age();
  sample.space = space_watch_->space();
  sample.scrub = scrub_watch_.last();
  return sample;
}

Task<admin::AnswerTo<admin::AskRevoke>> ServerDaemon::revoke(std::string text) {
  const std::optional<CertificateId> certificate = admin::parse_certificate_id(text);
  if (!certificate) co_return fail(Errc::invalid, "that is no ID of a certificate");
  admin::AskRevoke::Answer answer{to_string(*certificate)};
  const std::optional<admin::CertificateReport> own = process_.certificate();
  if (own && own->id == answer.certificate) {
    co_return fail(Errc::invalid,
                   "that is the server's own certificate; first issue a new one of the same name, "
                   "and copy it into the server's --tls directory");
  }
  CO_TRY(answer.ended_leases, co_await server_.locks().revoke_certificate(*certificate));
  co_return answer;
}

}  // namespace plumeria::daemon
