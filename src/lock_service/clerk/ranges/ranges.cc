#include "lock_service/clerk/ranges/ranges.h"

#include <algorithm>
#include <utility>

#include "runtime/base/check.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::clerk {

using lock::LockName;
using lock::Mode;
using lock::Range;

Ranges::Ranges(World world, const ClerkOptions& options, LockServers& servers,
               std::function<bool()> usable, Callback rearm)
    : world_(world),
      servers_(servers),
      usable_(std::move(usable)),
      rearm_(std::move(rearm)),
      observer_(options.observer),
      monitor_(options.monitor),
      programs_({.grants_max = options.locks_max, .unused_max = options.unused_max}),
      linger_(files_, options.linger_max) {}

// ---- Programs ----

RangePin& RangePin::operator=(RangePin&& other) noexcept {
  if (this == &other) return *this;
  drop();
  owner_ = std::move(other.owner_);
  use_ = other.use_;
  mode_ = other.mode_;
  fence_ = other.fence_;
  return *this;
}

bool RangePin::holds() const { return owner() != nullptr && owner()->usable_(); }

void RangePin::when_wanted(std::function<void(Mode)> tell) {
  if (owner() == nullptr) return;
  const Mode keep = owner()->programs_.may_keep(use_);
  if (keep < mode_) tell(keep);
  owner()->listeners_[use_] = std::move(tell);
}

void RangePin::weaken() {
  mode_ = Mode::shared;
  if (owner() == nullptr) return;
  owner()->programs_.weaken(use_, owner()->effects_);
  owner()->process(owner()->programs_);
}

void RangePin::drop() {
  Ranges* const ranges = owner();
  owner_.reset();
  if (ranges == nullptr) return;
  ranges->listeners_.erase(use_);
  ranges->programs_.end(ranges->now(), use_, ranges->effects_);
  ranges->process(ranges->programs_);
}

RangePin Ranges::pin_of(const RangeUse& use, Mode mode) const {
  RangePin pin;
  pin.owner_ = self_;
  pin.use_ = use;
  pin.mode_ = mode;
  pin.fence_ = programs_.fence(use);
  return pin;
}

std::optional<RangePin> Ranges::try_local(LockName name, Range range, Mode mode) {
  if (!usable_()) return std::nullopt;
  const std::optional<RangeUse> use = programs_.try_pin(name, range, mode);
  if (!use) return std::nullopt;
  return pin_of(*use, mode);
}

Task<Result<RangePin>> Ranges::acquire(LockName name, Range range, Mode mode, bool is_try,
                                       std::uint64_t request) {
  CHECK(name.lock_class == lock::LockClass::program);
  if (why_over_) co_return fail(*why_over_);
  std::optional<RangePin> kept = try_local(name, range, mode);
  if (kept) co_return std::move(*kept);
  const RangeUse use = programs_.ask(now(), name, range, mode, is_try, effects_);
  auto answer = await_answer(use, request);
  CO_TRY_STATUS(co_await answer);
  co_return pin_of(use, mode);
}

void Ranges::cancel(std::uint64_t request) {
  const auto wait = std::find_if(waits_.begin(), waits_.end(), [request](const auto& one) {
    return one.second.request == request;
  });
  if (request == 0 || wait == waits_.end()) return;
  programs_.end(now(), wait->first, effects_);
  finish(wait->first, fail(Errc::interrupted, lock::to_string(wait->first.name)));
  process(programs_);
}

// ---- Files ----

bool Ranges::try_pin(const FileRangeUse& use) {
  if (!usable_() || !files_.try_pin(use)) return false;
  ++counts_.local_hits;
  return true;
}

Task<Result<Ranges::BytesPin>> Ranges::acquire(FileRangeUse use) {
  CHECK(use.name.lock_class == lock::LockClass::inode);
  if (try_pin(use)) return Task<Result<BytesPin>>::ready(BytesPin(*this, use));
  return wait_for_pin(use);
}

Task<Result<Ranges::BytesPin>> Ranges::wait_for_pin(FileRangeUse use) {
  const TimePoint began = now();
  CO_TRY_STATUS(co_await wait_until_usable());
  if (try_pin(use)) co_return BytesPin(*this, use);
  ++counts_.requests;
  auto answer = await_answer(files_.ask(now(), use, effects_), 0);
  CO_TRY_STATUS(co_await answer);
  BytesPin pin(*this, use);
  CO_TRY_STATUS(co_await wait_until_usable());
  if (monitor_ != nullptr) monitor_->waited(use.name, now() - began);
  co_return std::move(pin);
}

Task<Status> Ranges::wait_until_usable() {
  while (!why_over_ && !usable_()) co_await lease_changed_.next();
  if (why_over_) co_return fail(*why_over_);
  co_return Status();
}

void Ranges::unpin(const FileRangeUse& use) {
  if (!linger_.is_empty()) linger_.unpinned(now(), use);
  files_.unpin(use, effects_);
  process(files_);
}

void Ranges::refuse_writers(LockName name) {
  files_.refuse_writers(name, effects_);
  process(files_);
}

void Ranges::give_back(LockName name) {
  files_.give_back(name, effects_);
  process(files_);
}

void Ranges::released(LockName name) {
  ++counts_.releases;
  files_.released(name, effects_);
  process(files_);
}

// ---- Messages, time and the lease ----

RangeCore& Ranges::core_of(LockName name) {
  if (name.lock_class == lock::LockClass::inode) return files_;
  return programs_;
}

void Ranges::granted(const lock::Grant& grant) {
  if (why_over_) return;
  RangeCore& its_core = core_of(grant.name);
  if (its_core.grant(now(), grant, effects_) && &its_core == &files_) {
    ++counts_.grants;
    if (observer_ != nullptr) observer_->granted_range(grant.name, *grant.range, grant.mode);
  }
  process(its_core);
}

void Ranges::refused(const lock::Refused& refused) {
  core_of(refused.name).refused(refused, effects_);
  process(core_of(refused.name));
}

void Ranges::exceeded(const lock::Exceeded& item) {
  const RangeUse use{item.request.name, item.request.sequence};
  programs_.end(now(), use, effects_);
  finish(use, fail_because(Errc::no_lock, item.why));
  process(programs_);
}

bool Ranges::shed(LockName name) {
  const bool has_shed = programs_.shed(name, effects_);
  process(programs_);
  return has_shed;
}

void Ranges::revoked(const lock::Revoke& revoke) {
  if (linger_.holds_back(now(), revoke)) return rearm_();
  core_of(revoke.name).revoke(revoke, effects_);
  process(core_of(revoke.name));
}

void Ranges::ask_again() {
  programs_.ask_again(effects_);
  process(programs_);
  files_.ask_again(effects_);
  process(files_);
}

void Ranges::tick() {
  programs_.tick(now(), effects_);
  process(programs_);
  for (const lock::Revoke& revoke : linger_.take_due(now())) files_.revoke(revoke, effects_);
  files_.tick(now(), effects_);
  process(files_);
}

void Ranges::renewed() {
  lease_changed_.notify_all();
  if (!usable_()) return;
  for (auto next = waits_.begin(); next != waits_.end();) {
    const auto wait = next++;
    if (wait->second.is_pinned) finish(wait->first, Status{});
  }
}

void Ranges::end(const Error& why) {
  why_over_ = why;
  while (!waits_.empty()) finish(waits_.begin()->first, fail(why));
  lease_changed_.notify_all();
}

// ---- Carrying out ----

Future<Status> Ranges::await_answer(const RangeUse& use, std::uint64_t request) {
  const Promise<Status> answer(world_.executor);
  waits_.emplace(use, Wait{answer, request});
  process(core_of(use.name));
  return answer.future();
}

void Ranges::process(const RangeCore& decider) {
  if (why_over_ || (is_abandoned_ && &decider == &files_)) effects_.clear();
  if (is_processing_ || effects_.empty()) return;
  is_processing_ = true;
  while (!effects_.empty()) {
    for (RangeEffect& effect : std::exchange(effects_, {})) carry_out(effect);
  }
  is_processing_ = false;
  rearm_();
}

void Ranges::carry_out(RangeEffect& effect) {
  if (why_over_) return;
  if (const auto* request = std::get_if<lock::Request>(&effect)) {
    servers_.request(*request);
  } else if (const auto* release = std::get_if<lock::Release>(&effect)) {
    servers_.send(release->name, *release);
  } else if (const auto* keep = std::get_if<lock::Keep>(&effect)) {
    servers_.send(keep->name, *keep);
  } else if (const auto* answer = std::get_if<RangeAnswered>(&effect)) {
    answered(*answer);
  } else if (const auto* wanted = std::get_if<RangeWanted>(&effect)) {
    const auto listener = listeners_.find(wanted->use);
    if (listener != listeners_.end()) listener->second(wanted->keep);
  } else {
    LeavingRanges& leaving = std::get<LeavingRanges>(effect);
    if (monitor_ != nullptr && leaving.was_used) monitor_->revoked(leaving.name);
    on_leaving_(std::move(leaving));
  }
}

void Ranges::answered(const RangeAnswered& answer) {
  if (!answer.is_pinned) {
    finish(answer.use, fail(Errc::again, lock::to_string(answer.use.name)));
  } else if (usable_()) {
    finish(answer.use, Status{});
  } else {
    rarely<"clerk: a range is granted while the lease is in doubt">();
    waits_.at(answer.use).is_pinned = true;
  }
}

void Ranges::finish(RangeUse use, Status status) {
  waits_.extract(use).mapped().answer.set(std::move(status));
}

}  // namespace plumeria::clerk
