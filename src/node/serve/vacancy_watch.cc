#include "node/serve/vacancy_watch.h"

#include <algorithm>
#include <bit>
#include <utility>

#include "runtime/base/number.h"

namespace plumeria::serve {

void VacancyWatch::sent(TimePoint now, lock::LeaseNumber lease, bool is_about_lease) {
  lease_ = lease;
  asked_at_ = std::min(asked_at_, now);
  if (is_about_lease) lease_asked_at_ = std::min(lease_asked_at_, now);
}

void VacancyWatch::received(bool is_about_lease) {
  asked_at_ = unheard_since_ = never;
  unheard_beats_ = challenges_ = 0;
  if (is_about_lease) lease_asked_at_ = never;
}

TimePoint VacancyWatch::next_look(TimePoint now, bool is_connected) const {
  // A challenge needs a recent view, because the number of clerks decides about its wave.
  const bool may_challenge = misses_disk_since_ != never && seen_at_ < misses_disk_since_;
  if (!is_connected || may_challenge) return std::max(looks_from_, now);
  const TimePoint silent_since =
      has_many_leases_ ? lease_asked_at_ : std::min(asked_at_, lease_asked_at_);
  if (silent_since == never) return never;
  return std::max(looks_from_, silent_since + lockd::look_interval(lease_duration_));
}

std::optional<Vacancy> VacancyWatch::saw(TimePoint now, const lockd::Sighting& sighting,
                                         bool is_connected) {
  const lock::View& view = sighting.view;
  lease_duration_ = sighting.lease_duration_or(lease_duration_);
  beat_.saw(now, sighting);
  seen_at_ = now;
  has_many_leases_ = view.leases.size() > few_leases_max;
  wave_delay_ = delay_of_wave(view);
  if (view.coordinator.lease != term_) {
    term_ = view.coordinator.lease;
    unheard_since_ = misses_disk_since_ = never;
    challenged_at_ = TimePoint::min();
    challenges_ = 0;
  }
  // A join gets no answer while a fence hangs, so a newcomer judges by its connection.
  const bool is_unheard =
      !view.coordinator.address.empty() &&
      (!is_connected || (lease_ != lock::LeaseNumber::none && awaits_lease_answer()));
  const bool has_beaten = std::exchange(version_, sighting.version) != sighting.version;
  unheard_beats_ = is_unheard && unheard_since_ != never ? unheard_beats_ + has_beaten : 0;
  unheard_since_ = is_unheard ? std::min(unheard_since_, now) : never;
  // Clerks wait for different times, so that they do not all write the ballot at once.
  const Duration delay = lease_duration_ * static_cast<Duration::rep>(100 + random_ % 50) / 1000;

  const Duration vacant_after = sighting.has_coordinator()
                                    ? lockd::stillness_to_start_candidate(lease_duration_)
                                    : Duration::zero();
  std::optional<Vacancy> vacancy;
  if (beat_.stillness() >= vacant_after) {
    const bool is_due = reported_epoch_ != view.epoch || now - reported_at_ >= lease_duration_ / 2;
    if (is_due && beat_.stillness() >= vacant_after + wave_delay_) {
      vacancy = Vacancy{.stalled_version = sighting.version};
      reported_epoch_ = view.epoch;
      reported_at_ = now;
    }
  } else if (is_out_of_reach() && now - unheard_since_ >= delay + wave_delay_) {
    vacancy = challenge(now, lease_duration_ * std::min(challenges_, 4) * 3 / 2);
  }

  // A candidate that has just been started is about to win, so it pays to look more often.
  const Duration usual = lockd::look_interval(lease_duration_);
  const bool awaits_candidate = reported_epoch_ == view.epoch;
  looks_from_ =
      now + (awaits_candidate ? std::clamp((now - reported_at_) / 8, usual / 10, usual) : usual);
  return vacancy;
}

std::optional<Vacancy> VacancyWatch::polled(TimePoint now, const lock::Poll& poll,
                                            TimePoint can_fence_at) {
  if (now - std::exchange(polled_at_, now) > lease_duration_ / 2) misses_disk_since_ = never;
  misses_disk_since_ = poll.misses_disk ? std::min(misses_disk_since_, now) : never;
  if (poll.is_invitation) return challenge(now, lease_duration_ / 4);
  // At the end of an outage for all, the flag outlasts the probes that it has caused.
  const bool does_better =
      can_fence_at >= std::max(misses_disk_since_, now - lease_duration_ / 2) &&
      now - can_fence_at >= lease_duration_ / 5;
  const bool is_due = does_better && now - misses_disk_since_ >= lease_duration_ / 5 + wave_delay_;
  return is_due ? challenge(now, 2 * lease_duration_) : std::nullopt;
}

// How much later than the first wave this clerk reports a vacancy. Its wave is random, because the
// view does not tell which clerks are alive. It changes with the epoch, so that a machine whose
// candidates win and then fail does not always come first.
Duration VacancyWatch::delay_of_wave(const lock::View& view) const {
  const auto clerks = static_cast<std::uint64_t>(
      std::ranges::count_if(view.leases, &lock::LeaseRecord::is_of_live_clerk));
  if (clerks == 0) return Duration::zero();
  const std::uint64_t rank = ((random_ * (2 * raw(view.epoch) + 1)) >> 32) % clerks;
  const int wave = static_cast<int>(std::bit_width(rank / first_wave_size));
  return std::min(wave, lockd::last_wave) * lockd::wave_interval(lease_duration_);
}

std::optional<Vacancy> VacancyWatch::challenge(TimePoint now, Duration pause) {
  if (now < challenged_at_ + pause) return std::nullopt;
  challenged_at_ = now;
  ++challenges_;
  return Vacancy{.challenged_term = raw(term_)};
}

}  // namespace plumeria::serve
