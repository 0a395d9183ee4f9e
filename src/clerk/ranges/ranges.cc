#include "clerk/ranges/ranges.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/testing/rare.h"

namespace plumeria::clerk {

using lock::LockName;
using lock::Mode;
using lock::Range;

// ---- One pin ----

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
  const Mode keep = owner()->core_.may_keep(use_);
  if (keep < mode_) tell(keep);
  owner()->listeners_[use_] = std::move(tell);
}

void RangePin::weaken() {
  mode_ = Mode::shared;
  if (owner() == nullptr) return;
  owner()->core_.weaken(use_, owner()->effects_);
  owner()->process();
}

void RangePin::drop() {
  Ranges* const ranges = owner();
  owner_.reset();
  if (ranges == nullptr) return;
  ranges->listeners_.erase(use_);
  ranges->core_.end(ranges->now(), use_, ranges->effects_);
  if (!ranges->effects_.empty()) ranges->process();
}

// ---- Asking ----

Ranges::Ranges(World world, RangeCoreOptions options, LockServers& servers,
               std::function<bool()> usable, Callback rearm)
    : world_(world),
      servers_(servers),
      usable_(std::move(usable)),
      rearm_(std::move(rearm)),
      core_(options) {}

RangePin Ranges::pin_of(const RangeUse& use, Mode mode) const {
  RangePin pin;
  pin.owner_ = self_;
  pin.use_ = use;
  pin.mode_ = mode;
  pin.fence_ = core_.fence(use);
  return pin;
}

std::optional<RangePin> Ranges::try_local(LockName name, Range range, Mode mode) {
  if (!usable_()) return std::nullopt;
  const std::optional<RangeUse> use = core_.try_pin(name, range, mode);
  if (!use) return std::nullopt;
  return pin_of(*use, mode);
}

Task<Result<RangePin>> Ranges::acquire(LockName name, Range range, Mode mode, bool is_try,
                                       std::uint64_t request) {
  CHECK(name.lock_class == lock::LockClass::program);
  if (why_over_) co_return fail(*why_over_);
  std::optional<RangePin> kept = try_local(name, range, mode);
  if (kept) co_return std::move(*kept);
  const RangeUse use = core_.ask(now(), name, range, mode, is_try, effects_);
  const Promise<Status> answer(world_.executor);
  waits_.emplace(use, Wait{answer, request});
  process();
  auto future = answer.future();
  Status status = co_await future;
  if (!status) co_return fail(std::move(status).error());
  co_return pin_of(use, mode);
}

void Ranges::cancel(std::uint64_t request) {
  const auto wait = std::find_if(waits_.begin(), waits_.end(), [request](const auto& one) {
    return one.second.request == request;
  });
  if (wait == waits_.end()) return;
  core_.end(now(), wait->first, effects_);
  finish(wait->first, fail(Errc::interrupted, lock::to_string(wait->first.name)));
  process();
}

// ---- Messages, time and the lease ----

void Ranges::granted(const lock::Grant& grant) {
  core_.grant(now(), grant, effects_);
  process();
}

void Ranges::refused(const lock::Refused& refused) {
  core_.refused(refused, effects_);
  process();
}

void Ranges::revoked(const lock::Revoke& revoke) {
  core_.revoke(revoke, effects_);
  process();
}

void Ranges::ask_again() {
  core_.ask_again(effects_);
  process();
}

void Ranges::tick() {
  core_.tick(now(), effects_);
  process();
}

void Ranges::renewed() {
  if (!usable_()) return;
  for (auto next = waits_.begin(); next != waits_.end();) {
    const auto wait = next++;
    if (wait->second.is_pinned) finish(wait->first, Status{});
  }
}

void Ranges::end(const Error& why) {
  why_over_ = why;
  while (!waits_.empty()) finish(waits_.begin()->first, fail(why));
}

// ---- Carrying out ----

void Ranges::process() {
  const RangeEffects effects = std::exchange(effects_, {});
  if (why_over_ || effects.empty()) return;
  for (const RangeEffect& effect : effects) {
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
    }
  }
  rearm_();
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
