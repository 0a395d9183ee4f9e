#include "file_system/fs/broadcast.h"

#include <absl/strings/str_cat.h>

#include <algorithm>

#include "runtime/base/coro/alarm.h"
#include "runtime/base/log/log.h"
#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::fs {
namespace {

// Shorter than the revoke deadline, so that a mount which cannot answer is not evicted.
constexpr Duration broadcast_timeout = 40s;
// A mount that cannot answer keeps the guard lock. Only the first broadcast waits long for it.
constexpr Duration guard_timeout_after_failure = 200ms;
constexpr Duration guard_pause_min = 1ms, guard_pause_max = 16ms;  // between two tries

}  // namespace

// The broadcast's lock is not waited for, because its request may queue behind a sender that waits
// for a dead mount.
Task<Status> Broadcast::start() {
  const Result<Pin> at_once = co_await clerk_.try_acquire(lock_, Mode::shared);
  if (at_once) co_return Status();
  CO_TRY(guard_, co_await clerk_.acquire(guard_lock_, Mode::shared));
  tasks_.spawn(take_lock());
  co_return Status();
}

void Broadcast::stop() {
  for (const std::uint64_t request : requests_) clerk_.cancel(request);
}

// A mount that is stopping keeps the guard lock instead, until it leaves.
Task<void> Broadcast::take_lock() {
  const Result<Pin> pin = co_await acquire(lock_, Mode::shared, /*is_try=*/false, TimePoint::max());
  if (!pin) co_return;
  guard_.drop();
  co_await give_guard_back();
}

// The clerk gives no lock back during a revoke, and a revoke for a mount that answers leaves the
// guard lock here, shared. Senders only try it, so it would then keep all others from sending.
Task<void> Broadcast::give_guard_back() {
  while (!lease_.is_stopping() && clerk_.held(guard_lock_) != Mode::none &&
         !clerk_.is_undisputed(guard_lock_)) {
    co_await sleep_for(world_, guard_pause_max);
  }
  clerk_.give_back(guard_lock_);
}

Task<void> Broadcast::prepare_release(Mode keep) {
  if (keep != Mode::none) co_return;
  Result<Pin> guard = co_await clerk_.acquire(guard_lock_, Mode::shared);
  if (!guard) co_return;  // The lease is over, so the release is not sent.
  guard_ = *std::move(guard);
  for (bool has_complained = false; !lease_.is_lost();) {
    const Status answered = co_await answer_();
    if (answered || lease_.is_lost()) break;
    if (!lease_.is_stopping() && !std::exchange(has_complained, true)) {
      log_error(absl::StrCat("cannot write back to release ", lock::to_string(lock_), ": ",
                             answered.error().message()));
    }
    co_await sleep_for(world_, 1s);
  }
  if (!lease_.is_stopping()) tasks_.spawn(take_lock());
}

Task<Status> Broadcast::send() {
  const TimePoint begun = world_.clock.now();
  const TimePoint until = begun + broadcast_timeout;
  const TimePoint guard_until = has_failed_ ? begun + guard_timeout_after_failure : until;
  has_failed_ = true;
  if (!planted(Fault::broadcast_without_guard)) {
    CO_TRY_STATUS(co_await wait_until_none_answers(guard_until));
  }
  CO_TRY_STATUS(co_await acquire(lock_, Mode::exclusive, /*is_try=*/false, until));
  has_failed_ = false;
  co_return Status();
}

Task<Status> Broadcast::wait_until_none_answers(TimePoint until) {
  for (Duration pause = guard_pause_min;; pause = std::min(2 * pause, guard_pause_max)) {
    Result<Pin> pin = co_await acquire(guard_lock_, Mode::exclusive, /*is_try=*/true, until);
    if (pin) {
      pin->drop();
      tasks_.spawn(give_guard_back());
      co_return Status();
    }
    if (pin.error().code != Errc::again) co_return fail(std::move(pin).error());
    rarely<"fs: a broadcast waits for the answers to another">();
    co_await sleep_for(world_, pause);
  }
}

Task<Result<Pin>> Broadcast::acquire(LockName name, Mode mode, bool is_try, TimePoint until) {
  if (!lease_.is_stopping() && world_.clock.now() < until) {
    const std::uint64_t request = *requests_.insert(lease_.next_request()).first;
    Alarm deadline(world_.executor, [this, request] { clerk_.cancel(request); });
    deadline.set(until);
    Result<Pin> pin = co_await clerk_.acquire_until_cancelled(name, mode, is_try, request);
    requests_.erase(request);
    if (pin || pin.error().code != Errc::interrupted) co_return pin;
  }
  if (lease_.is_stopping()) co_return fail(Errc::shut_down);
  co_return fail(Errc::unavailable,
                 absl::StrCat("a mount does not release ", lock::to_string(name)));
}

}  // namespace plumeria::fs
