// Decides for a CoordinatorFinder when to read the view, and when a candidate must be started
// (docs/design/election.md). A pure state machine.
//
// While the coordinator answers, the view is not read at all. It is read when the connection is
// down, or when a message has gone unanswered for a while. An unanswered renewal counts even if
// other answers come, because a coordinator that is cut off from the disk still answers everything
// else. In a store with more than `few_leases_max` leases only messages about the lease count.
// Otherwise every mount that waits for a lock, or has sent a release, would keep reading a view
// whose size grows with the number of mounts.
//
// Clerks report a vacancy in waves, so that few of many start a candidate. The first wave has about
// `first_wave_size` clerks. While the view still stands still, each further wave doubles the number
// of those that have reported, and lockd::last_wave has all the rest. Clerks that challenge a
// coordinator without an invitation do so in the same waves.
#pragma once

#include <cstdint>
#include <optional>

#include "lock_service/lockd/election/election.h"
#include "node/serve/coordinator_finder.h"
#include "runtime/base/time.h"
#include "schema/lock/lease.h"

namespace plumeria::serve {

class VacancyWatch {
 public:
  static constexpr std::size_t few_leases_max = 64;
  static constexpr std::size_t first_wave_size = 4;

  // `lease_duration` holds until the view names one. `random` sets this clerk apart from others.
  VacancyWatch(Duration lease_duration, std::uint64_t random)
      : lease_duration_(lease_duration), random_(random) {}

  // The clerk has sent a message under `lease`, or has received one from the coordinator.
  // `is_about_lease`: the message is a join, a renewal or a leave, or the answer to one.
  void sent(TimePoint now, lock::LeaseNumber lease, bool is_about_lease);
  void received(bool is_about_lease);
  bool has_lease() const { return lease_ != lock::LeaseNumber::none; }
  bool awaits_lease_answer() const { return lease_asked_at_ != never; }

  // When the view is to be read next; TimePoint::max() if there is no reason to.
  TimePoint next_look(TimePoint now, bool is_connected) const;
  // Both return a vacancy if a candidate is to be started now. saw() takes a reading of the view,
  // and polled() a poll of the coordinator. `can_fence_at` is disk::Prober::reached_at() of this
  // process.
  std::optional<Vacancy> saw(TimePoint now, const lockd::Sighting& sighting, bool is_connected);
  std::optional<Vacancy> polled(TimePoint now, const lock::Poll& poll, TimePoint can_fence_at);
  // Whether the coordinator has kept beating since this clerk stopped hearing from it.
  bool is_out_of_reach() const { return unheard_beats_ >= 3; }
  // A read of the view has failed. Puts the next one off.
  void could_not_read(TimePoint now) { looks_from_ = now + lockd::look_interval(lease_duration_); }

 private:
  static constexpr TimePoint never = TimePoint::max();

  Duration delay_of_wave(const lock::View& view) const;
  std::optional<Vacancy> challenge(TimePoint now, Duration pause);

  Duration lease_duration_;
  const std::uint64_t random_;
  lockd::BeatWatch beat_;
  TimePoint looks_from_{};
  // What the view said when it was last read.
  TimePoint seen_at_{};
  bool has_many_leases_ = false;
  Duration wave_delay_{};

  lock::LeaseNumber lease_{};         // the clerk's
  TimePoint asked_at_ = never;        // the first message since the coordinator's last
  TimePoint lease_asked_at_ = never;  // the first join, renewal or leave that has no answer

  lock::LeaseNumber term_{};   // of the coordinator that was seen last
  std::uint64_t version_ = 0;  // of the view
  TimePoint unheard_since_ = never, misses_disk_since_ = never, polled_at_{};
  std::uint32_t unheard_beats_ = 0;
  TimePoint challenged_at_ = TimePoint::min();
  int challenges_ = 0;  // since that coordinator was last heard

  std::optional<lock::Epoch> reported_epoch_;  // of the last vacancy
  TimePoint reported_at_{};
};

}  // namespace plumeria::serve
