#include "lock_service/lockd/file_locks/file_lock_table.h"

#include <algorithm>
#include <utility>

#include "runtime/base/check.h"
#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::lockd {

using lock::FileLockKind;
using lock::FileLockResult;
using lock::Mode;

// ---- Calls ----

// Returns true if the call has been answered before.
bool FileLockTable::repeats_answer(LeaseNumber from, CallNumber call, CallNumber done_below,
                                   Output& out) {
  Client& client = clients_[from];
  client.done_below = std::max(client.done_below, done_below);
  client.answered.erase(client.answered.begin(), client.answered.lower_bound(client.done_below));
  const auto answered = client.answered.find(call);
  if (answered == client.answered.end()) return call < client.done_below;
  out.answers.push_back({from, answered->second});
  return true;
}

void FileLockTable::finish(LeaseNumber from, lock::FileLockAnswer answer, Output& out) {
  former_.answered(from, answer.call);
  Client& client = clients_[from];
  answer.after = std::exchange(client.answered_last, answer.call);
  client.waiting.erase(answer.call);
  client.answered.emplace(answer.call, answer);
  out.answers.push_back({from, answer});
}

void FileLockTable::call(TimePoint now, LeaseNumber from, const lock::FileLockCall& call,
                         Output& out) {
  if (repeats_answer(from, call.call, call.done_below, out)) return;
  const LeaseNumber holder = delegate(call.lock.inode);
  if (holder == from) {
    rarely<"lock server: a call for a file lock has crossed its delegation">();
    return finish(from, {call.call, FileLockResult::delegated}, out);
  }
  if (call.kind == FileLockKind::cancel) {
    // The answer is recorded even if the call has not arrived yet, so that the call finds it later.
    std::erase_if(deferred_, [&](const Deferred& one) {
      return one.lease == from && one.call.call == call.call;
    });
    return decide(from, call, out);
  }
  if (!clients_[from].waiting.insert(call.call).second) return;
  delegations_.note_call(now, from, call.lock.inode);
  // An unlock does not depend on the delegate's locks, and its caller cannot be killed.
  if (holder == LeaseNumber::none || call.lock.mode == Mode::none) return decide(from, call, out);
  deferred_.push_back({from, call});
  recall(now, call.lock.inode, out);
}

void FileLockTable::call(TimePoint, LeaseNumber from, const Refusal& refusal, Output& out) {
  if (repeats_answer(from, refusal.call, refusal.done_below, out)) return;
  finish(from, {refusal.call, FileLockResult::exceeded}, out);
}

void FileLockTable::decide(LeaseNumber from, const lock::FileLockCall& call, Output& out) {
  Answers answers;
  arbiter_.decide(from, call, answers);
  const bool is_refused = !answers.empty() && answers[0].answer.result == FileLockResult::again;
  if (is_refused || call.kind == FileLockKind::test) {
    for (const auto owner : arbiter_.blockers(from, call.lock)) {
      if (owner.lease != from) ++clients_[owner.lease].conflicts;
    }
  }
  // The answer to a test names a lock too, but grants nothing.
  if (call.kind == FileLockKind::test) return finish(from, answers.at(0).answer, out);
  finish_granting(answers, out);
}

void FileLockTable::finish_granting(const Answers& answers, Output& out) {
  for (const auto& [lease, answer] : answers) {
    if (answer.result == FileLockResult::ok) {
      ended_.granted(answer.lock);
      former_.granted(lease, answer.lock);
    }
    finish(lease, answer, out);
  }
}

// The locks of a delegated file are not here, so their holder must have returned them.
void FileLockTable::call(TimePoint, LeaseNumber from, const lock::FileLockCopy& copy, Output& out) {
  if (repeats_answer(from, copy.call, copy.done_below, out)) return;
  const bool are_held = std::ranges::all_of(copy.locks, [&](const FileLock& lock) {
    const FileLock* held = arbiter_.own(copy.holder, lock);
    return held != nullptr && held->mode == lock.mode && held->start <= lock.start &&
           held->end >= lock.end;
  });
  if (!are_held) return finish(from, {copy.call, FileLockResult::again}, out);
  for (const FileLock& lock : copy.locks) arbiter_.change(from, lock);
  finish(from, {copy.call, FileLockResult::ok}, out);
}

// A sender could claim locks that it has never had, so those that are held now are checked too.
void FileLockTable::call(TimePoint, LeaseNumber from, const lock::FileLockReclaim& reclaim,
                         Output& out) {
  if (repeats_answer(from, reclaim.call, reclaim.done_below, out)) return;
  const auto is_free = [&](const FileLock& lock) { return blockers(from, lock).empty(); };
  if (!ended_.reclaim(reclaim.holder, reclaim.locks) ||
      !std::ranges::all_of(reclaim.locks, is_free)) {
    return finish(from, {reclaim.call, FileLockResult::again}, out);
  }
  rarely<"lock server: a file lock is reclaimed">();
  for (const FileLock& lock : reclaim.locks) {
    if (lock.mode != Mode::none) arbiter_.change(from, lock);
  }
  finish(from, {reclaim.call, FileLockResult::ok}, out);
}

void FileLockTable::call(TimePoint, LeaseNumber from, const lock::FileLockInquiry& inquiry,
                         Output& out) {
  if (repeats_answer(from, inquiry.call, inquiry.done_below, out)) return;
  const FileLock mark{.end = former_.taken_from(inquiry.holder, from)};
  finish(from, {inquiry.call, FileLockResult::ok, mark}, out);
}

// ---- Delegations ----

bool FileLockTable::is_only_user(LeaseNumber lease, std::uint64_t inode) const {
  if (planted(Fault::delegated_beside_holder)) return true;
  bool is_alone = std::ranges::none_of(arbiter_.waiting(), [&](const Waiting& one) {
    return one.lock.inode == inode && one.lease != lease;
  });
  arbiter_.for_each_owner(inode, [&](LeaseNumber of, const auto&) { is_alone &= of == lease; });
  return is_alone;
}

// The clerk applies answers in order, so it knows the file's locks by the time that it gets this
// one. It makes the interrupted calls again.
void FileLockTable::call(TimePoint now, LeaseNumber from, const lock::DelegationRequest& request,
                         Output& out) {
  if (repeats_answer(from, request.call, request.done_below, out)) return;
  if (!delegations_.may_grant(now, from, request.inode) || !is_only_user(from, request.inode) ||
      ended_.delays_delegation(now, request.inode)) {
    return finish(from, {request.call, FileLockResult::again}, out);
  }
  const auto is_for_file = [&](const Waiting& one) { return one.lock.inode == request.inode; };
  for (const Waiting& one : arbiter_.take_waiting(is_for_file)) {
    decide(one.lease, {.call = one.call, .kind = FileLockKind::cancel, .lock = one.lock}, out);
  }
  arbiter_.drop_file(request.inode);
  delegations_.grant(from, request);
  ended_.delegated(request.inode);
  former_.delegated(from, request.inode);
  finish(from, {request.call, FileLockResult::ok}, out);
}

// A former coordinator's delegation is not accepted, because its locks were in the clerk's report.
void FileLockTable::call(TimePoint now, LeaseNumber from, const lock::DelegationReturn& page,
                         Output& out) {
  if (repeats_answer(from, page.call, page.done_below, out)) return;
  const bool is_accepted = delegations_.accept(now, from, page);
  if (is_accepted) former_.returned(from, page.inode);
  finish(from, {page.call, FileLockResult::ok}, out);
  if (!is_accepted) return;
  for (const FileLock& lock : page.locks) arbiter_.change(from, lock);
  decide_deferred(out);
}

void FileLockTable::decide_deferred(Output& out) {
  for (const Deferred& one : std::exchange(deferred_, {})) {
    if (delegate(one.call.lock.inode) == LeaseNumber::none) {
      decide(one.lease, one.call, out);
    } else {
      deferred_.push_back(one);
    }
  }
}

// ---- The end of a lease ----

void FileLockTable::dying(LeaseNumber lease) {
  const auto is_its = [lease](const auto& call) { return call.lease == lease; };
  arbiter_.take_waiting(is_its);
  std::erase_if(deferred_, is_its);
  clients_.erase(lease);
}

void FileLockTable::gone(TimePoint now, LeaseNumber lease, bool has_reported, Output& out,
                         MachineKey machine) {
  dying(lease);
  EndedLeases::Files files;
  for (const std::uint64_t inode : arbiter_.files_of(lease)) files.insert(inode);
  for (const std::uint64_t inode : delegations_.gone(lease)) {
    files.insert(inode);
    former_.returned(lease, inode);
  }
  ended_.add(now, lease, has_reported ? std::optional(std::move(files)) : std::nullopt, machine);
  Answers answers;
  arbiter_.drop_lease(lease, answers);
  former_.gone(lease, has_reported);
  finish_granting(answers, out);
  decide_deferred(out);
}

// ---- Queries ----

std::vector<LeaseNumber> FileLockTable::blockers(LeaseNumber from, const FileLock& lock) const {
  std::vector<LeaseNumber> leases;
  if (lock.mode == Mode::none) return leases;
  if (delegate(lock.inode) != LeaseNumber::none) return {delegate(lock.inode)};
  for (const auto owner : arbiter_.blockers(from, lock)) leases.push_back(owner.lease);
  return leases;
}

bool FileLockTable::waits(LeaseNumber lease) const {
  const auto client = clients_.find(lease);
  return client != clients_.end() && !client->second.waiting.empty();
}

std::uint64_t FileLockTable::conflicts_with(LeaseNumber lease) const {
  const auto client = clients_.find(lease);
  return client == clients_.end() ? 0 : client->second.conflicts;
}

std::uint64_t FileLockTable::entries_of(LeaseNumber lease, std::uint64_t per_waiting_call) const {
  const std::uint64_t held = arbiter_.count_of(lease) + delegations_.count_of(lease);
  const auto client = clients_.find(lease);
  if (client == clients_.end()) return held;
  return held + client->second.answered.size() + per_waiting_call * client->second.waiting.size();
}

bool FileLockTable::is_repeated(LeaseNumber from, CallNumber call) const {
  const auto client = clients_.find(from);
  return client != clients_.end() &&
         (client->second.answered.contains(call) || client->second.waiting.contains(call));
}

bool FileLockTable::keeps_waiting(LeaseNumber lease) const {
  return std::ranges::any_of(arbiter_.waiting(), [&](const Waiting& one) {
    return one.lease != lease && std::ranges::count(arbiter_.blockers(one.lease, one.lock), lease,
                                                    &lock::FileLockArbiter::Owner::lease) > 0;
  });
}

// An owner may have thousands of ranges. Those that somebody waits for must not be cut off.
std::vector<FileLockTable::Party> FileLockTable::holders(std::uint64_t inode,
                                                         std::size_t count) const {
  const std::vector<Party> waiting = waiters(inode, count);
  std::vector<Party> wanted, others;
  arbiter_.for_each_owner(inode, [&](LeaseNumber lease, const std::vector<FileLock>& held) {
    for (const FileLock& lock : held) {
      const bool is_wanted = std::ranges::any_of(waiting, [&lock](const Party& waiter) {
        return waiter.lock.is_flock == lock.is_flock && lock::overlap(waiter.lock, lock);
      });
      std::vector<Party>& list = is_wanted ? wanted : others;
      if (list.size() < count) list.push_back({lease, lock});
    }
  });
  others.resize(std::min(others.size(), count - wanted.size()));
  wanted.insert(wanted.end(), others.begin(), others.end());
  return wanted;
}

std::vector<FileLockTable::Party> FileLockTable::waiters(std::uint64_t inode,
                                                         std::size_t count) const {
  std::vector<Party> found;
  const auto add = [&](LeaseNumber lease, const FileLock& lock) {
    if (lock.inode == inode && found.size() < count) found.push_back({lease, lock});
  };
  for (const Waiting& one : arbiter_.waiting()) add(one.lease, one.lock);
  for (const Deferred& one : deferred_) add(one.lease, one.call.lock);
  return found;
}

void FileLockTable::check_invariants() const {
  arbiter_.check_invariants();
  for (const Waiting& one : arbiter_.waiting()) {
    CHECK(clients_.at(one.lease).waiting.contains(one.call));
    CHECK(delegate(one.lock.inode) == LeaseNumber::none);
  }
  for (const Deferred& one : deferred_) CHECK(delegate(one.call.lock.inode) != LeaseNumber::none);
}

}  // namespace plumeria::lockd
