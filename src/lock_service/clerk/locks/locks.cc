#include "lock_service/clerk/locks/locks.h"

#include <limits>
#include <utility>

#include "runtime/base/check.h"

namespace plumeria::clerk {

namespace {

ClerkCoreOptions core_options(const ClerkOptions& options, Deltas* deltas) {
  ClerkCoreOptions core;
  core.linger.idle = options.linger_idle;
  core.linger.max = options.linger_max;
  core.locks_max = options.locks_max;
  core.unused_max = options.unused_max;
  core.is_needed = options.is_needed;
  core.would_send = [deltas](LockName name) { return deltas->would_send(name); };
  core.presence = options.presence;
  // Locks of programs never sleep, so searching for locks to put to sleep would only cost time.
  if (!options.has_log) core.awake_max = std::numeric_limits<std::size_t>::max();
  return core;
}

}  // namespace

Locks::Locks(World world, const ClerkOptions& options, LockServers& servers, Callback rearm)
    : world_(world),
      servers_(servers),
      rearm_(std::move(rearm)),
      observer_(options.observer),
      monitor_(options.monitor),
      deltas_(world.clock),
      core_(core_options(options, &deltas_)),
      handler_returned_(world.executor) {}

// ---- Pins ----

bool Locks::try_pin(TimePoint now, LockName name, Mode mode) {
  if (!core_.try_pin(now, name, mode)) return false;
  ++counts_.local_hits;
  return true;
}

bool Locks::try_pin_first(TimePoint now, LockName name, Mode mode) {
  return core_.try_pin_first(now, name, mode);
}

WaiterId Locks::queue(LockName name, Mode mode, WaitPolicy policy) {
  switch (policy) {
    case WaitPolicy::always:
      return core_.acquire(now(), name, mode, effects_);
    case WaitPolicy::unless_revoked:
      return core_.acquire_unless_revoked(now(), name, mode, effects_);
    case WaitPolicy::try_only:
      break;
  }
  return core_.try_acquire(now(), name, mode, effects_);
}

Task<Status> Locks::wait_for_pin(LockName name, Mode mode, WaitPolicy policy,
                                 std::uint64_t request) {
  const WaiterId id = queue(name, mode, policy);
  Promise<Waited> promise(world_.executor);
  waiters_.emplace(id, promise);
  if (request != 0) CHECK(cancellable_.emplace(request, Cancellable{name, id}).second);
  process();
  auto future = promise.future();
  const Waited waited = co_await future;
  bool cancelled = false;
  if (request != 0) {
    cancelled = cancellable_.at(request).cancelled;
    cancellable_.erase(request);
  }
  switch (waited) {
    case Waited::pinned:
      break;
    case Waited::refused:
      if (cancelled) co_return fail(Errc::interrupted, lock::to_string(name));
      co_return fail(Errc::again, lock::to_string(name));
    case Waited::blocked:
      co_return fail(Errc::io, lock::to_string(name) + " has changes that the disk refuses");
    case Waited::exceeded:
      co_return fail_because(Errc::no_lock, why_exceeded_);
    case Waited::lost:
      co_return fail(*why_over_);
  }
  co_return Status{};
}

void Locks::cancel(std::uint64_t request) {
  auto at = cancellable_.find(request);
  if (at == cancellable_.end()) return;
  at->second.cancelled = true;
  core_.cancel(now(), at->second.name, at->second.waiter, effects_);
  process();
}

void Locks::weaken(LockName name) {
  core_.weaken(now(), name, effects_);
  process();
}

void Locks::unpin(LockName name, Mode mode) {
  if (core_.unpin_quietly(name, mode)) return;
  core_.unpin(now(), name, mode, effects_);
  process();
}

Task<std::size_t> Locks::prefetch(std::vector<LockName> names, Mode mode, Take take) {
  const PrefetchId id = core_.prefetch(now(), names, mode, take, effects_);
  Promise<std::size_t> promise(world_.executor);
  prefetches_.emplace(id, promise);
  process();
  auto future = promise.future();
  const std::size_t granted = co_await future;
  co_return granted;
}

void Locks::end_prefetches() {
  core_.end_prefetches(now(), effects_);
  process();
}

void Locks::give_back(LockName name) {
  core_.give_back(now(), name, effects_);
  process();
}

void Locks::downgrade(LockName name) {
  CHECK(core_.held(name) == Mode::exclusive);
  core_.downgrade(now(), name, effects_);
  process();
}

// A shared holder can change nothing, so it speaks up only for its own cache.
void Locks::declare_unchanged(LockName name, bool retains) {
  const Mode held = core_.held(name);
  if (held == Mode::none || (held == Mode::shared && !retains)) return;
  servers_.send(name,
                lock::Unchanged{name, core_.sequence(name), held, core_.fence(name), retains});
}

// ---- Messages ----

void Locks::send_images(LockName name, std::vector<lock::BlockImage> blocks) {
  CHECK(core_.releasing(name));
  const std::uint64_t fence = core_.fence(name);
  if (fence != 0) servers_.send(name, lock::ReleaseImages{{name, fence, std::move(blocks)}});
}

void Locks::nobody_holds(LockName use_lock) {
  const auto found = users_.find(lock::inode_lock_of(use_lock));
  if (found == users_.end()) return;
  lock::FileUsers& users = found->second;
  (lock::is_runner_lock(use_lock) ? users.runners : users.writers) = lock::Others::none;
}

void Locks::granted(const lock::Grant& grant, bool is_listened, lock::FileUsers users) {
  const Mode before = core_.held(grant.name);
  core_.grant(now(), grant, effects_);
  const Mode after = core_.held(grant.name);
  if (is_listened && after == Mode::exclusive) listened_.insert(grant.name);
  if (after > before && users != lock::FileUsers()) users_[grant.name] = users;
  if (observer_ != nullptr && after > before) observer_->granted(grant.name, after);
  const bool is_intact = std::exchange(last_intact_, {}) == lock::Intact{grant.name, grant.fence};
  if (after > before) handler_->granted(grant.name, is_intact);
  if (after > before) deltas_.granted(grant);  // before process() hands out the pins
  const lock::Images images = std::exchange(next_images_, {});
  const bool has_images = images.name == grant.name && images.fence == grant.fence;
  if (after > before && has_images && images_callback_) images_callback_(images);
  process();
}

void Locks::refused(const lock::Refused& refused) {
  core_.refused(now(), refused, effects_);
  process();
}

void Locks::exceeded(const lock::Exceeded& item) {
  if (!handler_->can_bear_refusals()) return;
  why_exceeded_ = item.why;
  core_.exceeded(now(), item.request.name, effects_);
  process();
}

bool Locks::shed() {
  const ClerkCore::Shed result = core_.shed(now(), effects_);
  process();
  for (const LockName inode : result.inodes) handler_->forget_if_unused(inode);
  return result.may_make_room;
}

void Locks::revoked(const lock::Revoke& revoke) {
  core_.revoke(now(), revoke, effects_);
  process();
}

// An exclusive open lock says that no other mount holds the inode, which a rebuild may have made
// untrue (docs/design/lock-servers.md, "Proven locks").
std::vector<lock::Hold> Locks::rejoin() {
  std::vector<lock::Hold> holds = core_.rejoin();
  for (lock::Hold& hold : holds) {
    if (hold.name.lock_class != lock::LockClass::open || hold.mode != Mode::exclusive) continue;
    core_.downgrade(now(), hold.name, effects_);
    hold.mode = Mode::shared;
  }
  process();
  return holds;
}

void Locks::ask_again() {
  core_.ask_again(now(), effects_);
  process();
}

void Locks::tick() {
  core_.tick(now(), effects_);
  process();
}

// ---- The lease ----

std::optional<LockName> Locks::greatest_awaited(Duration age) const {
  std::optional<LockName> greatest;
  for (const stats::PendingLock& one : core_.pending_locks()) {
    // Requests for locks of these classes can stay unanswered for long by design, and no call on a
    // file holds a pin while it waits for one.
    const lock::LockClass kind = one.name.lock_class;
    if (kind == lock::LockClass::snapshot || kind == lock::LockClass::space ||
        kind == lock::LockClass::program)
      continue;
    if (now() - one.since >= age && greatest < one.name) greatest = one.name;
  }
  return greatest;
}

bool Locks::is_late_only_by_waiting() const {
  constexpr Duration long_time = 1s;
  std::optional<LockName> greatest;
  for (const auto& [name, since] : revoking_since_) {
    if (now() - since >= long_time && greatest < name) greatest = name;
  }
  return greatest && greatest < greatest_awaited(long_time);
}

void Locks::suspend(TimePoint deadline) {
  suspended_ = true;
  core_.set_usable(now(), false, effects_);
  calls_->spawn(tell_suspended(deadline));
}

void Locks::set_usable(bool usable) {
  if (std::exchange(suspended_, false)) handler_->resumed();
  core_.set_usable(now(), usable, effects_);
  process();
}

void Locks::end(Error why) {
  why_over_ = std::move(why);
  core_.lose(effects_);
  process();
}

void Locks::lose(Error why, std::string_view reason) {
  why_over_ = std::move(why);
  core_.lose(effects_);
  handler_->lost(reason);
  process();
}

void Locks::abandon_calls() {
  is_abandoned_ = true;
  calls_.reset();
}

// ---- Carrying out ----

// Carries out all pending effects, including those that arise meanwhile.
void Locks::process() {
  if (processing_ || is_abandoned_) return;
  processing_ = true;
  while (!effects_.empty()) {
    const Effects batch = std::exchange(effects_, {});
    for (const Effect& effect : batch) carry_out(effect);
  }
  processing_ = false;
  rearm_();
}

void Locks::finish_waiter(WaiterId id, Waited waited) {
  auto at = waiters_.find(id);
  CHECK(at != waiters_.end());
  const Promise<Waited> promise = at->second;
  waiters_.erase(at);
  promise.set(waited);
}

void Locks::carry_out(const Effect& effect) {
  switch (effect.kind) {
    case Effect::Kind::send_request: {
      ++counts_.requests;
      lock::Request request{effect.name, effect.sequence, effect.mode, effect.is_try};
      request.is_prefetch = effect.is_prefetch;
      deltas_.complete(request);
      if (images_callback_ && !request.is_try) servers_.send(effect.name, lock::ImagesWanted{});
      servers_.request(request);
      break;
    }
    case Effect::Kind::send_release: {
      lock::Release release{effect.name, effect.sequence, effect.mode};
      deltas_.complete(release, effect.ends_hold);
      servers_.send(effect.name, std::move(release));
      break;
    }
    case Effect::Kind::send_keep:
      servers_.send(effect.name, lock::Keep{effect.name, effect.sequence, effect.round});
      break;
    case Effect::Kind::ask_may_take: {
      const bool may = handler_->may_take(effect.name);
      core_.may_take(now(), effect.name, effect.sequence, effect.round, may, effects_, effect.mode);
      break;
    }
    case Effect::Kind::revoke_begins:
      if (monitor_ != nullptr && core_.is_revoked(effect.name)) monitor_->revoked(effect.name);
      revoking_since_[effect.name] = now();
      handler_->revoke_begins(effect.name, effect.mode);
      break;
    case Effect::Kind::prepare_release:
      CHECK(!is_abandoned_);
      calls_->spawn(prepare_release(effect.name, effect.mode));
      break;
    case Effect::Kind::revoke_ended:
      ++(effect.mode == Mode::none ? counts_.revokes : counts_.downgrades);
      revoking_since_.erase(effect.name);
      listened_.erase(effect.name);
      if (effect.mode == Mode::none) users_.erase(effect.name);
      handler_->revoke_ended(effect.name, effect.mode);
      break;
    case Effect::Kind::granted:
      finish_waiter(effect.waiter, Waited::pinned);
      break;
    case Effect::Kind::refused:
      finish_waiter(effect.waiter, Waited::refused);
      break;
    case Effect::Kind::blocked:
      finish_waiter(effect.waiter, Waited::blocked);
      break;
    case Effect::Kind::exceeded:
      finish_waiter(effect.waiter, Waited::exceeded);
      break;
    case Effect::Kind::lost:
      finish_waiter(effect.waiter, Waited::lost);
      break;
    case Effect::Kind::prefetched: {
      auto at = prefetches_.find(effect.prefetch);
      CHECK(at != prefetches_.end());
      const Promise<std::size_t> promise = at->second;
      prefetches_.erase(at);
      promise.set(effect.round);
      break;
    }
  }
}

Task<void> Locks::prepare_release(LockName name, Mode keep) {
  if (observer_ != nullptr) observer_->releasing(name);
  Task<void> giving = handler_->prepare_release(name, keep);
  co_await giving;
  if (observer_ != nullptr) observer_->released(name);
  core_.released(now(), name, effects_);
  process();
  handler_returned_.notify_all();
}

Task<void> Locks::tell_suspended(TimePoint deadline) {
  Task<void> suspending = handler_->suspended(deadline);
  co_await suspending;
  handler_returned_.notify_all();
}

// A task signals the event just before it ends, and the waiter resumes only after that.
Task<void> Locks::wait_for_handler() {
  while (calls_->running() > 0) co_await handler_returned_.next();
}

}  // namespace plumeria::clerk
