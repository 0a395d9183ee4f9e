#include "lock_service/clerk/locks/linger.h"

#include <algorithm>

namespace plumeria::clerk {

using lock::Mode;
namespace {

constexpr int linger_per_release = 8;
constexpr int linger_reads_max = 12;  // Creating a file reads its directory two or three times.
constexpr int linger_reads_max_with_delta = 2;  // Such a hand-over costs no write-back.

}  // namespace

// Releasing a shared lock costs no write-back. But a reader that has waited out another mount's
// linger would wait as long again for each further read, so it gets a short turn.
void Linger::granted(TimePoint now, LockUse& use, Mode held, Duration waited) const {
  use.long_turn_ends = use.turn_ends = use.last = now;
  use.since_grant = use.is_used_unseen = false;
  if (held != Mode::shared || waited < options_.least) return;
  use.turn_ends += std::min({waited / 2, options_.least, options_.max});
  use.long_turn_ends += std::min(waited / 2, options_.max);
}

// The lock would look idle as soon as the kernel had the pages, so a reader beside a writer would
// read them once for each linger of the writer. The turn is longer because filling them is part of
// it.
void Linger::used_unseen(LockUse& use, Mode held) {
  if (held != Mode::shared) return;
  use.is_used_unseen = true;
  use.lingers_until = use.turn_ends = use.long_turn_ends;
}

void Linger::pinned(TimePoint now, LockUse& use, Mode held) const {
  // After a downgrade, a gap measures the time that other clients took, so it does not count.
  if (use.since_grant && held == Mode::exclusive) {
    const Duration gap = std::min(now - use.last, options_.max);
    use.usual_gap = (3 * use.usual_gap + gap) / 4;
  }
  use.since_grant = true;
  use.last = now;
}

// The limit grows with the cost of a release, so that most time goes into work and not into handing
// the lock over.
void Linger::begin(TimePoint now, LockUse& use, Mode held) const {
  const Duration longest =
      std::min(std::max(linger_per_release * release_cost_, options_.least), options_.max);
  use.lingers_until = held == Mode::exclusive ? now + longest : use.turn_ends;
  use.revoked = now;
  use.came_back = false;
  use.reads_in_a_row = 0;
}

void Linger::came_back(TimePoint now, LockUse& use, Mode pin) {
  use.came_back = true;
  const int reads_max = use.came_with_delta ? linger_reads_max_with_delta : linger_reads_max;
  if (pin == Mode::exclusive) {
    use.reads_in_a_row = 0;
  } else if (++use.reads_in_a_row == reads_max) {
    // A caller that only keeps reading may be polling for what the other mount wants to write.
    use.lingers_until = now;
  }
}

bool Linger::may_end_with_pin(TimePoint now, const LockUse& use) {
  return use.comes_back == comes_back_never || now >= use.lingers_until;
}

// The idle time that ends a linger. A repeated user will probably return within a few times its
// usual gap. Waiting as long as a release takes at most doubles that cost, and often saves it.
Duration Linger::pause(const LockUse& use, Mode held) const {
  if (options_.max == Duration::zero()) return {};
  if (held == Mode::shared) return use.is_used_unseen ? options_.max : options_.idle;
  if (use.comes_back == comes_back_never) return {};
  return std::clamp(std::max(3 * use.usual_gap, release_cost_), options_.idle, options_.idle_max);
}

std::optional<TimePoint> Linger::look(TimePoint now, LockUse& use, Mode held, bool is_idle,
                                      TimePoint due) const {
  const Duration enough = pause(use, held);
  const TimePoint idle_at = use.last + enough;
  // If the timer is late, the executor was busy, and local users of the lock could not run either.
  const bool is_late =
      due != TimePoint::max() && enough > Duration::zero() && now >= due + options_.idle;
  const bool will_be_idle = is_idle && !is_late;
  if (now < use.lingers_until && !(will_be_idle && now >= idle_at)) {
    const TimePoint look_at = will_be_idle ? idle_at : now + options_.idle;
    return std::max(now + Duration(1), std::min(look_at, use.lingers_until));
  }
  if (use.came_back) {
    use.comes_back = comes_back_surely;
  } else if (held == Mode::exclusive && use.comes_back > comes_back_never) {
    --use.comes_back;
  }
  return std::nullopt;
}

void Linger::postpone(TimePoint now, lock::LockName name, Duration time) {
  postponed_until_[name] = now + time;
  std::erase_if(postponed_until_, [now](const auto& entry) { return entry.second <= now; });
}

std::optional<TimePoint> Linger::postponed(TimePoint now, lock::LockName name,
                                           const LockUse& use) const {
  constexpr Duration postponed_max = 500ms, look_interval = 200us;
  const auto found = postponed_until_.find(name);
  if (found == postponed_until_.end()) return std::nullopt;
  if (now >= std::min(found->second, use.revoked + postponed_max)) return std::nullopt;
  return now + look_interval;
}

void Linger::released(Duration took) {
  release_cost_ = (7 * release_cost_ + std::min(took, options_.max)) / 8;
}

}  // namespace plumeria::clerk
