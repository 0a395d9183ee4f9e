// Decides when a candidate claims a store whose coordinator is elected (docs/design/election.md).
// Pure state machines: the readings of the view and their times go in.
//
// A wrong decision costs only time. Safety rests on the compare-and-swap of the claim, and on the
// rule that a coordinator renews no lease without a compare-and-swap of its own
// (lockd/election/beat.h).
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>

#include "runtime/base/time.h"
#include "schema/lock/lease.h"
#include "schema/lock/view.h"

namespace plumeria::lockd {

// The times of the election, for the lease duration that the view records. The coordinator beats at
// beat_interval(), and a candidate reads the view at look_interval().
constexpr Duration beat_interval(Duration lease) { return lease / 20; }
constexpr Duration look_interval(Duration lease) { return std::min<Duration>(lease / 50, 200ms); }
// How long the view must stand still before a candidate claims it, and before a mount starts one.
constexpr Duration stillness_to_claim(Duration lease) { return lease / 5; }
constexpr Duration stillness_to_start_candidate(Duration lease) { return lease / 4; }
// Clerks start candidates in waves, which are numbered from 0 (serve/vacancy_watch.h). The interval
// between two waves is meant to let a process start and claim.
constexpr Duration wave_interval(Duration lease) { return std::min<Duration>(lease / 20, 1s); }
constexpr int last_wave = 8;

// A running candidate wins before any mount starts another, however their readings fall.
static_assert(stillness_to_claim(10s) + 2 * look_interval(10s) < stillness_to_start_candidate(10s));
// Every living mount starts a candidate within a lease duration, even if it notices the vacancy
// only at its next renewal. A repair relies on that.
static_assert(Duration(10s) / 4 + stillness_to_start_candidate(10s) +
                  last_wave * wave_interval(10s) + 2 * beat_interval(10s) <=
              10s);

// The view, and the version of its register. Version 0 is a store that was never used.
struct Sighting {
  std::uint64_t version = 0;
  lock::View view;

  bool has_coordinator() const { return view.coordinator.lease != lock::LeaseNumber::none; }
  Duration lease_duration_or(Duration otherwise) const {
    return view.lease_duration > Duration::zero() ? view.lease_duration : otherwise;
  }
};

// Measures how long the view has stood still. The time between two readings counts for at most one
// beat: if the reader or the disk was stalled, the coordinator may have been unable to beat.
class BeatWatch {
 public:
  // `now` is when the reading arrived.
  void saw(TimePoint now, const Sighting& sighting);

  Duration stillness() const { return stillness_; }
  // How long the present coordinator has been watched.
  Duration term_age() const { return term_age_; }
  // Whether the view has changed since the first reading.
  bool has_moved() const { return has_moved_; }

 private:
  std::optional<TimePoint> last_at_;
  std::uint64_t version_ = 0;
  lock::LeaseNumber term_{};
  Duration stillness_{}, term_age_{};
  bool has_moved_ = false;
};

class Election {
 public:
  // See serve::CandidateOptions. `stalled_version` is a version of the view that was already seen
  // to stand still, and may be claimed at once. `challenged_term` is the lease of the coordinator
  // that this candidate challenges.
  struct Options {
    bool is_provisional = false;
    std::optional<std::uint64_t> stalled_version, challenged_term;
  };
  enum class Verdict {
    wait,
    claim,     // against the version that was just seen
    withdraw,  // A provisional candidate is not needed.
  };

  explicit Election(Options options) : options_(options) {}

  // Takes a reading of the view, and says what the candidate is to do. A coordinator that still
  // beats is replaced only by the ballot (node/serve/ballot/challenger.h).
  Verdict saw(TimePoint now, const Sighting& sighting);

 private:
  Options options_;
  BeatWatch watch_;
};

}  // namespace plumeria::lockd
