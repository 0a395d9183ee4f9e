#include "lock_service/lockd/election/election.h"

#include "runtime/base/number.h"

namespace plumeria::lockd {

void BeatWatch::saw(TimePoint now, const Sighting& sighting) {
  if (last_at_) {
    const Duration counted = std::min(now - *last_at_, beat_interval(sighting.view.lease_duration));
    const bool is_still = sighting.version == version_;
    stillness_ = is_still ? stillness_ + counted : Duration::zero();
    term_age_ = sighting.view.coordinator.lease == term_ ? term_age_ + counted : Duration::zero();
    has_moved_ = has_moved_ || !is_still;
  }
  last_at_ = now;
  version_ = sighting.version;
  term_ = sighting.view.coordinator.lease;
}

Election::Verdict Election::saw(TimePoint now, const Sighting& sighting) {
  watch_.saw(now, sighting);
  const lock::View& view = sighting.view;
  const bool is_vacant = !sighting.has_coordinator() ||
                         options_.stalled_version == sighting.version ||
                         watch_.stillness() >= stillness_to_claim(view.lease_duration);
  // If a clerk is left after a resignation, it starts another candidate.
  if (options_.challenged_term && !sighting.has_coordinator()) return Verdict::withdraw;
  if (is_vacant) return Verdict::claim;
  if (options_.challenged_term) {
    const bool goes_on = options_.challenged_term == raw(view.coordinator.lease) &&
                         watch_.term_age() < view.lease_duration;
    return goes_on ? Verdict::wait : Verdict::withdraw;
  }
  return options_.is_provisional && watch_.has_moved() ? Verdict::withdraw : Verdict::wait;
}

}  // namespace plumeria::lockd
