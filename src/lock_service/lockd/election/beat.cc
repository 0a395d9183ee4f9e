#include "lock_service/lockd/election/beat.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>

#include "lock_service/lockd/election/election.h"
#include "runtime/base/log/log.h"

namespace plumeria::lockd {

Beat::Beat(World world, Term& term, Duration lease_duration, Handlers handlers)
    : world_(world),
      term_(term),
      lease_duration_(lease_duration),
      handlers_(std::move(handlers)),
      alarm_(world.executor, [this] {
        if (!term_.is_over()) term_.spawn(write());
      }) {}

void Beat::start() {
  begun_at_ = succeeded_at_ = world_.clock.now();
  schedule();
}

void Beat::confirm(LeaseNumber lease, TimePoint sent) {
  TimePoint& newest = waiting_.try_emplace(lease, sent).first->second;
  newest = std::max(newest, sent);
  schedule();
}

// Renewals bring the next beat forward, but many clerks share one.
void Beat::schedule() {
  if (is_writing_) return;
  const Duration interval = beat_interval(lease_duration_);
  alarm_.set(begun_at_ + (waiting_.empty() ? interval : interval / 5));
}

Task<void> Beat::write() {
  is_writing_ = true;
  begun_at_ = world_.clock.now();
  const auto renewals = std::exchange(waiting_, {});
  Term::Change set_flags = [this](lock::View& next) {
    if (next.coordinator.lease == LeaseNumber::none) return;  // It has just resigned.
    next.coordinator.misses_disk = misses_disk_;
  };
  const Status written = co_await term_.change(std::move(set_flags));
  is_writing_ = false;
  if (term_.is_over()) co_return;
  if (written) {
    if (!is_recent() && handlers_.gap_ended) handlers_.gap_ended();
    succeeded_at_ = world_.clock.now();
    for (const auto& [lease, sent] : renewals) handlers_.confirmed(lease, sent);
  } else if (!is_failing_) {
    log_warning(absl::StrCat("coordinator: no lease is renewed until the view can be written: ",
                             written.error().message()));
  }
  is_failing_ = !written;
  schedule();
}

}  // namespace plumeria::lockd
