#include "node/serve/ballot/challenger.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>

#include "runtime/base/log/log.h"
#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::serve {

Task<bool> Challenger::step(const lock::View& view, bool has_cause, bool has_precedence) {
  const Duration lease = view.lease_duration;
  const Result<disk::Register> stored = co_await disk_.read_register(lock::ballot_register);
  if (!stored || planted(Fault::coordinator_never_challenged)) co_return false;
  lock::Ballot ballot = lock::decode_ballot(stored->value, term_);
  const std::string name =
      options_.is_provisional ? lock::invitee_name(options_.machine) : options_.address;
  const bool is_invited = std::ranges::count(ballot.invited, name) > 0;
  const bool wins_tie = is_invited || has_precedence;
  if (!has_cause && !wins_tie) co_return false;

  const TimePoint now = world_.clock.now();
  if (now - std::exchange(stepped_at_, now) > lease / 2) misses_disk_since_ = better_since_ = never;
  misses_disk_since_ = view.coordinator.misses_disk ? std::min(misses_disk_since_, now) : never;
  prober_.start(lease / 4);
  electorate_.poll(poll_interval(lease));
  if (std::ranges::count(ballot.challengers, options_.address) == 0) {
    if (ballot.challengers.size() >= lock::challengers_max) co_return false;
    ballot.challengers.push_back(options_.address);
    // A challenger has no lease. With the coordinator's, the write fails once that is fenced.
    Bytes bytes = encode(ballot);
    (void)co_await disk_.write_register(lock::ballot_register, stored->version, std::move(bytes),
                                        term_);
    co_return false;
  }
  const bool leads = ballot.reach && is_better(view, *ballot.reach + (wins_tie ? 0 : 1));
  better_since_ = leads ? std::min(better_since_, now) : never;
  // The coordinator's count may be a little old.
  if (!leads || (!is_invited && now - better_since_ < lease / 20)) co_return false;
  rarely<"election: a challenger wins the ballot">();
  log_info(absl::StrCat("candidate: ", electorate_.reach(vote_lifetime(lease)),
                        " machines reach this process, and ", *ballot.reach,
                        " reach the coordinator at ", view.coordinator.address,
                        is_invited                     ? ", which hands over"
                        : view.coordinator.misses_disk ? ", which cannot fence"
                                                       : ""));
  co_return true;
}

// Being able to fence counts first, then the number of machines, and then being permanent. Each
// change of the coordinator is a step up in that order, so the changes come to an end.
bool Challenger::is_better(const lock::View& view, std::uint32_t machines_to_win) const {
  const Duration lease = view.lease_duration;
  const TimePoint now = world_.clock.now();
  const std::uint32_t reach = electorate_.reach(vote_lifetime(lease));
  if (reach == 0 && options_.is_provisional) return false;  // Even its starter has left.
  if (prober_.reached_at() >= misses_disk_since_) {
    // The coordinator gets the time to notice the end of an outage, and better challengers go
    // first.
    const Duration delay = reach + 1 >= machines_to_win ? lease / 8 : lease / 2;
    if (reach > 0 && now - misses_disk_since_ >= delay) return true;
  }
  const bool can_fence = prober_.reached_at() >= now - lease;
  return (can_fence || view.coordinator.misses_disk) && reach >= machines_to_win;
}

}  // namespace plumeria::serve
