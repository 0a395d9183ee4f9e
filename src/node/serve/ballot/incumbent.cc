#include "node/serve/ballot/incumbent.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>

#include "lock_service/lockd/election/election.h"
#include "runtime/base/log/log.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::serve {
namespace {

constexpr Duration next_invitation_after = 1500ms;  // about the start of a process and a ballot
// The most machines that ask_third_machine() asks, because each one prolongs the election.
constexpr std::size_t third_machines_max = 3;

}  // namespace

void Incumbent::tick() {
  if (is_handing_over() && now() >= invited_until_) {
    log_warning("coordinator: it stays, because no successor is reached by as many machines");
    successors_.clear();
    stays_until_ = now() + 6 * lease_;
    electorate_.poll();
  }
  if (options_.is_provisional) leave_machine_if_unused();
  ask_third_machine();
  const bool is_contested = !challengers_.empty() || is_handing_over();
  const bool was_stopped = now() - std::exchange(ticked_at_, now()) > lease_ / 5;
  polling_since_ = is_contested && !was_stopped ? std::min(polling_since_, now()) : never;
  if (is_contested) electorate_.poll(poll_interval(lease_));
  if (server_.view().coordinator.misses_disk) electorate_.poll(lease_ / 20);
  const bool is_due = is_contested || now() - read_at_ >= lockd::beat_interval(lease_);
  if (is_due && tasks_.running() == 0) tasks_.spawn(update_ballot());
}

Task<void> Incumbent::stop() {
  while (tasks_.running() > 0) co_await updated_.next();
}

lock::Poll Incumbent::poll_for(const lock::Vote& vote) {
  const bool is_neighbour = options_.is_provisional && vote.machine == options_.machine;
  if (is_neighbour && vote.is_leaving && !has_neighbour() &&
      now() > invited_until_ + next_invitation_after) {
    leave_machine();
  }
  lock::Poll poll{.is_coordinator = true, .misses_disk = server_.view().coordinator.misses_disk};
  const bool is_asked = !asked_.empty() && asked_.back() == vote.machine && now() < asks_until_;
  const bool is_invited = std::ranges::count(invited(), lock::invitee_name(vote.machine)) > 0;
  poll.is_invitation = !vote.label.empty() && (is_asked || is_invited);
  poll.needs_machine = is_neighbour && (!vote.is_leaving || is_handing_over());
  for (const auto& [address, seen_at] : challengers_) poll.challengers.push_back(address);
  return poll;
}

// ---- The ballot ----

// After an error, or a change by a challenger, the next tick tries again.
Task<void> Incumbent::update_ballot() {
  read_at_ = now();
  const Result<disk::Register> stored = co_await disk_.read_register(lock::ballot_register);
  if (stored && !server_.is_over()) {
    const lock::Ballot found = lock::decode_ballot(stored->value, server_.own_lease());
    lock::Ballot ballot = found;
    revise(ballot);
    if (ballot != found) {
      Bytes bytes = encode(ballot);
      (void)co_await disk_.write_register(lock::ballot_register, stored->version, std::move(bytes),
                                          ballot.term);
    }
  }
  updated_.notify_all();
}

// A challenger that does not win shows that some clerk cannot reach this coordinator. A third
// machine may be within reach of both sides of the broken link. So this asks mounts on other
// machines, one after another, to start challengers too.
//
// Unlike a successor, such a challenger is not listed in Ballot::invited. It wins only if more
// machines reach it than reach this coordinator, so the elections still come to an end. Nobody is
// asked if there are members, because a mount's challenger would then only get ahead of them at the
// next vacancy.
void Incumbent::ask_third_machine() {
  if (challengers_.empty() || !members().empty()) return;
  if (std::exchange(challenged_at_, now()) < now() - 2 * lease_) {
    asked_.clear();
    asks_next_at_ = now() + lease_ / 4;
  }
  if (now() < asks_next_at_ || asked_.size() == third_machines_max || is_handing_over()) return;
  for (const auto& [peer, elector] : electorate_.electors()) {
    const lock::Vote& vote = elector.vote;
    const bool can_stand = !vote.label.empty() && !vote.is_leaving &&
                           elector.voted_at >= now() - vote_lifetime(lease_);
    if (!can_stand || vote.machine == options_.machine) continue;
    if (std::ranges::count(asked_, vote.machine) > 0) continue;
    log_info(absl::StrCat("coordinator: some machine cannot reach this one, so ", vote.label,
                          " is asked to stand too"));
    asked_.push_back(vote.machine);
    asks_until_ = now() + lease_ / 8;
    asks_next_at_ = now() + lease_ / 2;
    return;
  }
}

// A challenger that is still there after a lease duration enters its address again.
void Incumbent::revise(lock::Ballot& ballot) {
  std::erase_if(challengers_, [&ballot](const auto& one) {
    return std::ranges::count(ballot.challengers, one.first) == 0;
  });
  const std::size_t known = challengers_.size();
  std::erase_if(ballot.challengers, [this](const std::string& address) {
    TimePoint& entered_at = challengers_.try_emplace(address, now()).first->second;
    if (now() - entered_at <= lease_) return false;
    entered_at = now();  // It may be back before the next reading.
    return true;
  });
  if (challengers_.size() > known) {
    server_.delay_expiries();
    electorate_.poll();
  }
  const bool has_counted = polling_since_ <= now() - lease_ / 10 ||
                           (is_handing_over() && electorate_.have_all_voted(invited_at_));
  ballot.reach.reset();
  if (has_counted) ballot.reach = electorate_.reach(vote_lifetime(lease_));
  ballot.invited = invited();
}

// ---- Handing over ----

std::vector<Incumbent::Successor> Incumbent::members() const {
  std::vector<Successor> found;
  for (const lock::ServerPlace& place : server_.layout().servers) {
    if (!place.address.empty()) found.push_back({place.address, place.address});
  }
  return found;
}

// Those of other machines come first.
std::vector<Incumbent::Successor> Incumbent::mounts() const {
  std::vector<Successor> found;
  for (const auto& [peer, elector] : electorate_.electors()) {
    const lock::Vote& vote = elector.vote;
    if (vote.label.empty() || vote.is_leaving) continue;
    found.push_back(
        {vote.label, lock::invitee_name(vote.machine), vote.machine == options_.machine});
  }
  std::ranges::stable_sort(found, {}, &Successor::is_neighbour);
  return found;
}

bool Incumbent::has_neighbour() const {
  return std::ranges::any_of(electorate_.electors(), [this](const auto& one) {
    return one.second.vote.machine == options_.machine && !one.second.vote.is_leaving;
  });
}

// A successor would give a dying lease a full duration again, so its recovery comes first.
void Incumbent::leave_machine_if_unused() {
  if (has_neighbour()) stays_until_ = now() + lease_;
  if (now() < stays_until_) return;
  stays_until_ = now() + lease_ / 4;
  const auto is_well = [](const lockd::LeaseStatus& one) {
    const bool is_silent = one.state == "live" && one.left == Duration() && !one.is_evicted;
    return is_silent || (one.left > Duration() && !one.is_overdue);
  };
  if (std::ranges::all_of(server_.status().leases, is_well)) leave_machine();
}

// A member claims a vacant store at once, so a permanent coordinator need only resign.
void Incumbent::leave_machine() {
  std::vector<Successor> successors = members();
  if (is_handing_over() || (!options_.is_provisional && !successors.empty())) return;
  for (Successor& mount : mounts()) {
    if (!mount.is_neighbour) successors.push_back(std::move(mount));
  }
  if (!successors.empty()) invite(std::move(successors), hand_over_timeout);
}

// A member would take the office away from a mount's candidate, unless it has stepped aside.
Status Incumbent::hand_over(const std::string& to) {
  std::vector<Successor> successors = members();
  if (successors.empty() || options_.is_provisional) {
    std::ranges::move(mounts(), std::back_inserter(successors));
  }
  if (successors.empty()) {
    return fail_because(Errc::no_entry, "no mount and no other `plumeria lockd` could take over");
  }
  std::string choices;
  std::erase_if(successors, [&](const Successor& one) {
    absl::StrAppend(&choices, choices.empty() ? "" : ", ", one.label);
    return !to.empty() && one.label != to && !one.label.starts_with(to + ":");
  });
  if (successors.empty()) {
    return fail_because(Errc::no_entry,
                        absl::StrCat(to, " cannot take over; these can: ", choices));
  }
  invite(std::move(successors), ordered_hand_over_timeout);
  return {};
}

void Incumbent::invite(std::vector<Successor> successors, Duration timeout) {
  rarely<"election: a coordinator hands over">();
  log_info(absl::StrCat("coordinator: handing over to ", successors.front().label));
  successors_ = std::move(successors);
  invited_at_ = now();
  invited_until_ = now() + timeout;
  electorate_.poll();
}

std::vector<std::string> Incumbent::invited() const {
  std::vector<std::string> names;
  for (const Successor& one : successors_) {
    if (now() - invited_at_ < std::ssize(names) * next_invitation_after) break;
    if (std::ranges::count(names, one.invitee) == 0) names.push_back(one.invitee);
  }
  return names;
}

}  // namespace plumeria::serve
