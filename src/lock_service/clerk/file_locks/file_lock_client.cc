#include "lock_service/clerk/file_locks/file_lock_client.h"

#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::clerk {

using lock::FileLockKind;
using lock::FileLockResult;

namespace {

constexpr lock::LeaseNumber this_client{};  // the only lease in a clerk's arbiter
// If this mount dies, every call of others for a delegated file waits for its lease. So it does not
// keep a delegation that saves no messages.
constexpr Duration delegation_idle_max = 10s;
// A long wait costs next to nothing at the server, and shows in its status there.
constexpr Duration delegation_idle_with_waiter_max = 500ms;
constexpr Duration delegation_sweep_interval = 500ms;

// Returns `lock`, which the server has reported as conflicting, with a process id that is valid on
// this machine. The server reports the id that the process has on the holder's machine, and here
// that number may belong to an unrelated process. So the id is taken from this client's own records
// if the lock is one of its own, and is 0 otherwise.
//
// The lock's owner field tells whether it is this client's, because each FUSE connection encrypts
// those 64 bits with its own random key. The lease cannot tell that, because during a take-over two
// leases hold the same lock.
FileLock with_local_pid(FileLock lock, const lock::FileLockArbiter& local) {
  const FileLock* const own = local.own(this_client, lock);
  lock.pid = own != nullptr ? own->pid : 0;
  return lock;
}

}  // namespace

// ---- Calls ----

CallNumber FileLockClient::begin(FileLockKind kind, const FileLock& lock, bool wait,
                                 std::uint64_t request, Step& step) {
  // A lock that is taken once and then kept stays at the server, which can refuse it to others
  // even if this mount hangs.
  const bool is_first_lock = kind == FileLockKind::set && !arbiter_.is_locked(lock.inode);
  const bool asks = step.may_decide && !is_first_lock && !delegations_.contains(lock.inode);
  const CallNumber number{++last_call_};
  calls_[number] = {{.call = number, .kind = kind, .wait = wait, .lock = lock}, request};
  if (kind == FileLockKind::drop) drops_.emplace(key_of(lock), number);
  to_place_.insert(number);
  dispatch(step);
  if (asks) session_.start(step.now, lock::DelegationRequest{.inode = lock.inode}, step.messages);
  return number;
}

CallNumber FileLockClient::begin_copy(lock::LeaseNumber holder, std::vector<FileLock> locks,
                                      Step& step) {
  const CallNumber number{++last_call_};
  session_.start(step.now, lock::FileLockCopy{number, {}, holder, std::move(locks)}, step.messages);
  return number;
}

CallNumber FileLockClient::begin_inquiry(lock::LeaseNumber holder, Step& step) {
  const CallNumber number{++last_call_};
  session_.start(step.now, lock::FileLockInquiry{number, {}, holder}, step.messages);
  return number;
}

// Places all calls of `to_place_`. Those for the server are sent in the order in which they began,
// so that the call which closes a cycle is the one that fails.
void FileLockClient::dispatch(Step& step) {
  std::set<CallNumber> to_send;
  do {
    while (!to_place_.empty()) {
      const CallNumber number = to_place_.extract(to_place_.begin()).value();
      Call& call = calls_.at(number);
      call.place = choose_place(call.message, step);
      if (call.place == Place::server) to_send.insert(number);
      if (call.place != Place::here) continue;
      decide(call.message, step);
      if (calls_.contains(number) && call.is_cancelled) interrupt(number, step);
    }
    if (const auto inode = file_that_may_hide_deadlock()) give_back_unless_kept(*inode, step);
  } while (!to_place_.empty());
  for (const CallNumber number : to_send) {
    Call& call = calls_.at(number);
    call.sent_as = session_.start(step.now, call.message, step.messages);
    if (call.is_cancelled) interrupt(number, step);
  }
}

FileLockClient::Place FileLockClient::choose_place(const lock::FileLockCall& call, Step& step) {
  const Key key = key_of(call.lock);
  const auto drop = drops_.lower_bound({key, CallNumber{}});
  if (drop != drops_.end() && drop->first == key && drop->second < call.call) {
    return Place::held_back;
  }
  if (!step.may_decide && !planted(Fault::delegation_used_while_suspended)) {
    give_back(call.lock.inode, step);
  }
  return delegations_.contains(call.lock.inode) ? Place::here : Place::server;
}

void FileLockClient::decide(lock::FileLockCall call, Step& step) {
  delegations_.at(call.lock.inode).used_at = step.now;
  lock::FileLockArbiter::Answers answers;
  arbiter_.decide(this_client, call, answers);
  for (const auto& [lease, answer] : answers) end(answer, step);
}

void FileLockClient::cancel(std::uint64_t request, Step& step) {
  for (auto& [number, call] : calls_) {
    if (call.request != request || request == 0 || call.is_cancelled) continue;
    call.is_cancelled = true;
    return interrupt(number, step);
  }
}

void FileLockClient::interrupt(CallNumber number, Step& step) {
  const Call& call = calls_.at(number);
  if (call.place == Place::server) {
    session_.cancel(call.sent_as, step.messages);
  } else if (call.place == Place::here) {
    decide({.call = number, .kind = FileLockKind::cancel, .lock = call.message.lock}, step);
  }
}

void FileLockClient::answered(const lock::FileLockAnswer& answer, Step& step) {
  const std::optional<FileLockSession::Message> sent = session_.answered(answer, step.messages);
  if (!sent) return;
  mark_ = std::max(mark_, lock::file_lock_mark(step.epoch, answer.call));
  if (const auto* inquiry = std::get_if<lock::FileLockInquiry>(&*sent)) {
    step.ended.push_back({inquiry->call, answer.result, answer.lock});
  }
  const auto* request = std::get_if<lock::DelegationRequest>(&*sent);
  if (request != nullptr && answer.result == FileLockResult::ok) {
    delegations_[request->inode] = {answer.call, step.now};
    sweep_at_ = std::min(sweep_at_, step.now + delegation_sweep_interval);
  }
  if (const auto* copy = std::get_if<lock::FileLockCopy>(&*sent)) {
    if (answer.result == FileLockResult::ok) {
      for (const FileLock& lock : copy->locks) arbiter_.change(this_client, lock);
    }
    step.ended.push_back({copy->call, answer.result});
  }
  const auto* call = std::get_if<lock::FileLockCall>(&*sent);
  if (call == nullptr) return;
  if (answer.result == FileLockResult::delegated) {
    session_.return_again(call->lock.inode, step.messages);  // The call may have overtaken one.
    to_place_.insert(call->call);
    return dispatch(step);
  }
  record(*call, answer);
  if (answer.result == FileLockResult::interrupted && !calls_.at(call->call).is_cancelled) {
    to_place_.insert(call->call);
  } else if (call->kind == FileLockKind::test) {
    end({call->call, answer.result, with_local_pid(answer.lock, arbiter_)}, step);
  } else {
    end({call->call, answer.result, answer.lock}, step);
  }
  dispatch(step);
}

// Makes the change that the server has made.
void FileLockClient::record(const lock::FileLockCall& call, const lock::FileLockAnswer& answer) {
  const bool ok = answer.result == FileLockResult::ok;
  // A flock conversion has released the old lock even if it was refused.
  const bool converts = call.kind == FileLockKind::set && call.lock.is_flock;
  if (converts || (call.kind == FileLockKind::drop && ok)) arbiter_.drop(this_client, call.lock);
  if (call.kind == FileLockKind::set && ok) arbiter_.change(this_client, call.lock);
  // An interrupted call may never have arrived, or the owner may have got another lock while it
  // waited.
  const bool interrupted = answer.result == FileLockResult::interrupted;
  if (converts && interrupted && answer.lock.mode != lock::Mode::none) {
    arbiter_.change(this_client, answer.lock);
  }
}

void FileLockClient::end(const lock::FileLockAnswer& answer, Step& step) {
  const Key key = key_of(calls_.extract(answer.call).mapped().message.lock);
  step.ended.push_back(answer);
  if (drops_.erase({key, answer.call}) == 0) return;
  for (auto later = calls_.upper_bound(answer.call); later != calls_.end(); ++later) {
    if (key_of(later->second.message.lock) == key) to_place_.insert(later->first);
  }
}

// ---- Delegations ----

// A delegated file that breaks the invariant in the header.
std::optional<std::uint64_t> FileLockClient::file_that_may_hide_deadlock() const {
  if (arbiter_.waiting().empty() || planted(Fault::delegation_hides_deadlock)) return {};
  std::set<std::uint64_t> waiting_at_server;  // owners
  for (const auto& [number, call] : calls_) {
    const FileLock& lock = call.message.lock;
    const bool may_wait = call.message.wait && !lock.is_flock && lock.mode != lock::Mode::none;
    if (may_wait && !delegations_.contains(lock.inode)) waiting_at_server.insert(lock.owner);
  }
  if (waiting_at_server.empty()) return {};
  for (const auto& waiting : arbiter_.waiting()) {
    if (waiting.lock.is_flock) continue;
    for (const std::uint64_t owner : waiting_at_server) {
      if (!arbiter_.blocks({this_client, owner}, this_client, waiting.lock)) continue;
      rarely<"clerk: a wait for a file lock leads to one at the server">();
      return waiting.lock.inode;
    }
  }
  return {};
}

// Returns the file's delegation, if it has one. The calls that waited here must be dispatched.
void FileLockClient::give_back(std::uint64_t inode, Step& step) {
  const auto delegation = delegations_.extract(inode);
  if (delegation.empty()) return;
  if (delegation.mapped().keep == Delegation::Keep::yes) step.wanted.push_back(inode);
  lock::DelegationReturn page{.inode = inode, .delegation = delegation.mapped().number};
  arbiter_.for_each_owner(inode, [&page](auto, const auto& held) { page.total += held.size(); });
  arbiter_.for_each_owner(inode, [&](auto, const auto& held) {
    for (const FileLock& lock : held) {
      if (page.locks.size() == lock::report_file_locks_max) {
        session_.start(step.now, page, step.messages);
        page.locks.clear();
      }
      page.locks.push_back(lock);
    }
  });
  session_.start(step.now, std::move(page), step.messages);
  const auto is_for_file = [inode](const auto& waiting) { return waiting.lock.inode == inode; };
  for (const auto& waiting : arbiter_.take_waiting(is_for_file)) to_place_.insert(waiting.call);
}

void FileLockClient::give_back_unless_kept(std::uint64_t inode, Step& step) {
  using enum Delegation::Keep;
  const auto found = delegations_.find(inode);
  if (found == delegations_.end() || found->second.keep == no) return give_back(inode, step);
  if (std::exchange(found->second.keep, wanted) == yes) step.wanted.push_back(inode);
}

bool FileLockClient::keep_delegation(std::uint64_t inode) {
  const auto found = delegations_.find(inode);
  if (found == delegations_.end() || found->second.keep == Delegation::Keep::wanted) return false;
  found->second.keep = Delegation::Keep::yes;
  return true;
}

// The file may have a later delegation by now, which nobody wants.
void FileLockClient::return_delegation(std::uint64_t inode, Step& step) {
  const auto found = delegations_.find(inode);
  if (found == delegations_.end() || found->second.keep != Delegation::Keep::wanted) return;
  give_back(inode, step);
  dispatch(step);
}

// A recall that has overtaken its delegation is ignored, and the server repeats it.
void FileLockClient::recalled(std::uint64_t inode, Step& step) {
  give_back_unless_kept(inode, step);
  dispatch(step);
}

void FileLockClient::return_delegations(Step& step) {
  while (!delegations_.empty()) give_back(delegations_.begin()->first, step);
  dispatch(step);
}

void FileLockClient::give_back_idle(Step& step) {
  std::set<std::uint64_t> waited_for;
  for (const auto& waiting : arbiter_.waiting()) waited_for.insert(waiting.lock.inode);
  for (auto next = delegations_.begin(); next != delegations_.end();) {
    const auto [inode, delegation] = *next++;
    const Duration idle_max =
        waited_for.contains(inode) ? delegation_idle_with_waiter_max : delegation_idle_max;
    if (step.now - delegation.used_at >= idle_max) give_back_unless_kept(inode, step);
  }
  dispatch(step);
  sweep_at_ = delegations_.empty() ? TimePoint::max() : step.now + delegation_sweep_interval;
}

void FileLockClient::tick(Step& step) {
  if (step.now >= session_.again_at()) ask_again(step);
  if (step.now >= sweep_at_) give_back_idle(step);
}

// ---- Queries ----

bool FileLockClient::nothing_to_drop(const FileLock& lock) const {
  const FileLock all_bytes{lock.inode, lock.is_flock, lock.owner};
  const auto is_its = [&](const auto& call) {
    return key_of(call.second.message.lock) == key_of(lock);
  };
  return arbiter_.own(this_client, all_bytes) == nullptr && std::ranges::none_of(calls_, is_its);
}

std::vector<FileLock> FileLockClient::held(std::uint64_t inode) const {
  std::vector<FileLock> all;
  arbiter_.for_each_owner(inode, [&all](auto, const std::vector<FileLock>& held) {
    all.insert(all.end(), held.begin(), held.end());
  });
  return all;
}

lock::Mode FileLockClient::own_mode(const FileLock& lock) const {
  lock::Mode mode = lock::Mode::none;
  for (const FileLock& own : arbiter_.all_own(this_client, lock)) mode = std::max(mode, own.mode);
  return mode;
}

std::uint64_t FileLockClient::mark(lock::Epoch epoch) const {
  return arbiter_.has_locks() ? std::max(mark_, lock::file_lock_mark(epoch, CallNumber::none)) : 0;
}

bool FileLockClient::concerns(std::uint64_t inode) const {
  const auto is_its = [inode](const auto& call) { return call.second.message.lock.inode == inode; };
  return arbiter_.is_locked(inode) || std::ranges::any_of(calls_, is_its);
}

}  // namespace plumeria::clerk
