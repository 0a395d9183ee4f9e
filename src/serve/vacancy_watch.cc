#include "serve/vacancy_watch.h"

#include <algorithm>

#include "base/number.h"

namespace plumeria::serve {
namespace {

constexpr std::uint32_t challenges_max = 3;

}  // namespace

void VacancyWatch::sent(TimePoint now, lock::LeaseNumber lease, bool is_about_lease) {
  lease_ = lease;
  asked_at_ = std::min(asked_at_, now);
  if (is_about_lease) lease_asked_at_ = std::min(lease_asked_at_, now);
}

void VacancyWatch::received(TimePoint now, bool is_about_lease) {
  heard_at_ = now;
  asked_at_ = never;
  if (!is_about_lease) return;
  lease_asked_at_ = never;
  // Only a term that has lasted gives the right back. Otherwise the two sides of a partition would
  // take the store from each other for ever, and neither would get a lock.
  if (now - term_seen_at_ > 2 * lease_duration_) challenges_ = 0;
}

TimePoint VacancyWatch::next_look(TimePoint now, bool is_connected) const {
  if (!is_connected) return std::max(looks_from_, now);
  const TimePoint silent_since =
      has_many_leases_ ? lease_asked_at_ : std::min(asked_at_, lease_asked_at_);
  if (silent_since == never) return never;
  return std::max(looks_from_, silent_since + lockd::look_interval(lease_duration_));
}

std::optional<Vacancy> VacancyWatch::saw(TimePoint now, const lockd::Sighting& sighting,
                                         Reach reach) {
  const lock::View& view = sighting.view;
  lease_duration_ = sighting.lease_duration_or(lease_duration_);
  beat_.saw(now, sighting);
  has_many_leases_ = view.leases.size() > few_leases_max;
  if (view.coordinator.lease != term_) {
    term_ = view.coordinator.lease;
    term_seen_at_ = heard_at_ = now;
    misses_disk_since_ = never;
  }
  if (now - looks_from_ > lease_duration_) misses_disk_since_ = better_since_ = never;
  misses_disk_since_ = view.coordinator.misses_disk ? std::min(misses_disk_since_, now) : never;
  better_since_ =
      may_do_better(now, view.coordinator, reach) ? std::min(better_since_, now) : never;
  // Clerks wait for different times, and those that have tried less often go first. A coordinator
  // also gets the time to notice that the disk is back.
  const std::uint64_t thousandths =
      100 * challenges_ + random_ % 70 + (view.coordinator.is_unheard ? 0 : 250);
  const Duration delay = lease_duration_ * static_cast<Duration::rep>(thousandths) / 1000;
  const bool is_news = reported_epoch_ != view.epoch || now - reported_at_ >= lease_duration_ / 2;

  std::optional<Vacancy> vacancy;
  if (!sighting.has_coordinator() ||
      beat_.stillness() >= lockd::stillness_to_start_candidate(lease_duration_)) {
    if (is_news) vacancy = Vacancy{.stalled_version = sighting.version};
  } else if (is_news && challenges_ < challenges_max && better_since_ <= now - delay) {
    ++challenges_;
    vacancy = Vacancy{.unfit_epoch = raw(view.epoch)};
  }
  if (vacancy) {
    reported_epoch_ = view.epoch;
    reported_at_ = now;
  }

  // A candidate that has just been started is about to win, so it pays to look more often.
  const Duration usual = lockd::look_interval(lease_duration_);
  const bool awaits_candidate = reported_epoch_ == view.epoch;
  looks_from_ =
      now + (awaits_candidate ? std::clamp((now - reported_at_) / 8, usual / 10, usual) : usual);
  return vacancy;
}

// A join gets no answer while a fence hangs, so a newcomer judges by its connection.
bool VacancyWatch::may_do_better(TimePoint now, const lock::Coordinator& coordinator,
                                 Reach reach) const {
  if (reach.whole_disk_at >= misses_disk_since_) return true;
  if (!coordinator.is_unheard || (lease_ == lock::LeaseNumber::none && reach.is_connected))
    return false;
  return std::max(heard_at_, lease_asked_at_) <= now - lease_duration_ / 5;
}

}  // namespace plumeria::serve
