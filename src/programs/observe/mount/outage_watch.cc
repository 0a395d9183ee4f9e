#include "programs/observe/mount/outage_watch.h"

#include <absl/strings/str_cat.h>

#include "programs/admin/questions.h"
#include "runtime/base/log/log.h"

namespace plumeria::observe {

// A renewal is due after a quarter of the lease. A mount refuses a rolled-back store by itself.
bool OutageWatch::misses_coordinator(const mount::MountStatus& status) const {
  if (!lock_service_.is_remote() || status.rolled_back || status.failed_after_loss) return false;
  return !link_.is_connected() ||
         status.clerk.lease_left < status.clerk.join_result.lease_duration * 2 / 3;
}

void OutageWatch::tick() {
  if (is_stopped_) return;
  const mount::MountStatus status = mount_.status();
  if (!misses_coordinator(status)) {
    misses_coordinator_since_.reset();
  } else if (!misses_coordinator_since_) {
    misses_coordinator_since_ = clock_.now();
  }
  log_change();
  if (!misses_coordinator_since_ && status.store_silence < stats::suspicious_from) {
    answer_.reset();
  } else if (lock_service_.is_remote() && !is_asking_) {
    is_asking_ = true;
    tasks_.spawn(ask_coordinator());
  }
}

Task<void> OutageWatch::ask_coordinator() {
  const std::string address = link_.coordinator_address();
  const admin::AskCluster question = admin::AskCluster::without_figures();
  answer_ = co_await lock_service_.ask(address, question);
  asked_ = address;
  is_asking_ = false;
}

std::optional<stats::Outage> OutageWatch::outage() const {
  const mount::MountStatus status = mount_.status();
  if (is_stopped_ || status.rolled_back || status.failed_after_loss) return std::nullopt;
  if (lock_service_.is_remote() && !answer_) return std::nullopt;
  stats::Symptoms seen{.is_on_pool = link_.traits().is_on_pool,
                       .coordinator = asked_,
                       .store_silence = status.store_silence,
                       .awaited = link_.awaited_daemons(),
                       .refusal = link_.refusal()};
  if (misses_coordinator_since_ && misses_coordinator(status)) {
    seen.coordinator_silence = clock_.now() - *misses_coordinator_since_;
  }
  if (answer_ && *answer_) seen.view = &**answer_;
  return stats::diagnose(seen);
}

void OutageWatch::log_change() {
  const std::optional<stats::Outage> present = outage();
  if (present && (present->cause != logged_ || link_.refusal() != logged_refusal_)) {
    logged_refusal_ = link_.refusal();
    if (!logged_) began_at_ = clock_.now() - present->duration;
    logged_ = present->cause;
    log_warning("outage: " + present->text);
  } else if (!present && logged_) {
    logged_.reset();
    log_info(absl::StrCat("the outage is over after ", (clock_.now() - began_at_) / 1s, " s"));
  }
}

}  // namespace plumeria::observe
