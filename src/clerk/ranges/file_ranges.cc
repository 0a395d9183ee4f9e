#include "clerk/ranges/file_ranges.h"

#include <variant>

#include "base/check.h"

namespace plumeria::clerk {

FileRanges::FileRanges(World world, const ClerkOptions& options, LockServers& servers,
                       std::function<bool()> usable, Callback rearm)
    : world_(world),
      servers_(servers),
      usable_(std::move(usable)),
      rearm_(std::move(rearm)),
      observer_(options.observer),
      monitor_(options.monitor),
      lease_changed_(world.executor) {}

// ---- Pins ----

bool FileRanges::try_pin(const FileRangeUse& use) {
  if (!usable_() || !core_.try_pin(use)) return false;
  ++counts_.local_hits;
  return true;
}

Task<Result<FileRanges::BytesPin>> FileRanges::acquire(FileRangeUse use) {
  CHECK(use.name.lock_class == lock::LockClass::inode);
  if (try_pin(use)) return Task<Result<BytesPin>>::ready(BytesPin(*this, use));
  return wait_for_pin(use);
}

Task<Result<FileRanges::BytesPin>> FileRanges::wait_for_pin(FileRangeUse use) {
  const TimePoint began = world_.clock.now();
  CO_TRY_STATUS(co_await wait_until_usable());
  if (try_pin(use)) co_return BytesPin(*this, use);
  const Promise<Status> answer(world_.executor);
  ++counts_.requests;
  waits_.emplace(core_.ask(world_.clock.now(), use, effects_), answer);
  process();
  auto future = answer.future();
  CO_TRY_STATUS(co_await future);
  BytesPin pin(*this, use);
  CO_TRY_STATUS(co_await wait_until_usable());
  if (monitor_ != nullptr) monitor_->waited(use.name, world_.clock.now() - began);
  co_return std::move(pin);
}

Task<Status> FileRanges::wait_until_usable() {
  while (!why_over_ && !usable_()) co_await lease_changed_.next();
  if (why_over_) co_return fail(*why_over_);
  co_return Status();
}

void FileRanges::unpin(const FileRangeUse& use) {
  core_.unpin(use, effects_);
  process();
}

void FileRanges::refuse_writers(LockName name) {
  core_.refuse_writers(name, effects_);
  process();
}

void FileRanges::give_back(LockName name) {
  core_.give_back(name, effects_);
  process();
}

void FileRanges::released(LockName name) {
  ++counts_.releases;
  core_.released(name, effects_);
  process();
}

// ---- Messages, time and the lease ----

void FileRanges::granted(const lock::Grant& grant) {
  if (why_over_) return;
  if (core_.grant(grant, effects_)) {
    ++counts_.grants;
    if (observer_ != nullptr) observer_->granted_range(grant.name, *grant.range, grant.mode);
  }
  process();
}

void FileRanges::refused(const lock::Refused& refused) {
  core_.refused(refused, effects_);
  process();
}

void FileRanges::revoked(const lock::Revoke& revoke) {
  core_.revoke(revoke, effects_);
  process();
}

void FileRanges::ask_again() {
  core_.ask_again(effects_);
  process();
}

void FileRanges::tick() {
  core_.tick(world_.clock.now(), effects_);
  process();
}

void FileRanges::end(const Error& why) {
  why_over_ = why;
  for (const auto& [request, answer] : std::exchange(waits_, {})) answer.set(fail(why));
  lease_changed_.notify_all();
}

// ---- Carrying out ----

void FileRanges::process() {
  if (why_over_ || is_abandoned_) effects_.clear();
  if (is_processing_ || effects_.empty()) return;
  is_processing_ = true;
  while (!effects_.empty()) {
    for (FileRangeEffect& effect : std::exchange(effects_, {})) carry_out(std::move(effect));
  }
  is_processing_ = false;
  rearm_();
}

void FileRanges::carry_out(FileRangeEffect effect) {
  if (why_over_) return;
  if (const auto* request = std::get_if<lock::Request>(&effect)) {
    servers_.request(*request);
  } else if (const auto* release = std::get_if<lock::Release>(&effect)) {
    servers_.send(release->name, *release);
  } else if (const auto* keep = std::get_if<lock::Keep>(&effect)) {
    servers_.send(keep->name, *keep);
  } else if (const auto* answer = std::get_if<FileRangeAnswered>(&effect)) {
    Status status;
    if (!answer->is_pinned) status = fail(Errc::again, "a range of a file");
    waits_.extract(answer->request).mapped().set(std::move(status));
  } else {
    LeavingRanges& leaving = std::get<LeavingRanges>(effect);
    if (monitor_ != nullptr && leaving.was_used) monitor_->revoked(leaving.name);
    on_leaving_(std::move(leaving));
  }
}

}  // namespace plumeria::clerk
