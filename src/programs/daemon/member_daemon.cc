#include "programs/daemon/member_daemon.h"

#include <absl/strings/str_cat.h>

#include "programs/admin/questions.h"
#include "runtime/base/log/log.h"

namespace plumeria::daemon {

MemberDaemon::MemberDaemon(Process& process, net::Transport& transport, std::string address,
                           std::string server)
    : process_(process),
      address_(std::move(address)),
      server_(std::move(server)),
      coordinator_(transport.connect(server_)),
      member_(process.world(), transport, coordinator_, {.address = address_}),
      admin_(process.world(), transport) {
  admin_.wait_for_revocations([this] { return member_.knows_revocations(); });
  admin_.answer<admin::AskStatus>([this](auto) { return status(); });
  observe::answer_about_cluster(admin_, process.world(), [this] { return role_; });
  member_.start();
}

Task<Status> MemberDaemon::run(Duration timeout) {
  CO_TRY_STATUS(co_await member_.taken_in(timeout));
  process_.offer_metrics([this] { return observe::sample_of(role_); });
  process_.ready(absl::StrCat("lock server at ", address_, " for ", server_));

  Future<bool> stop = stop_.future();
  (void)co_await stop;

  log_info("leaving");
  process_.stop_metrics();
  const Status left = co_await member_.leave();
  co_await admin_.ended(left);
  co_return left;
}

void MemberDaemon::stop() {
  if (!stop_.is_set()) stop_.set(true);
}

admin::StatusReport MemberDaemon::status() const {
  return {.what = absl::StrCat("lock server at ", address_, " beside ", server_),
          .pid = process_.id(),
          .certificate = process_.certificate(),
          .address = address_,
          .member = member_.status()};
}

}  // namespace plumeria::daemon
