#include "lock_service/clerk/locks/deltas.h"

#include <algorithm>
#include <utility>

#include "runtime/base/check.h"
#include "runtime/base/testing/fault.h"

namespace plumeria::clerk {
namespace {

// A delta of this age is overdue in any case. The bound keeps a wrong age from overflowing a time.
constexpr Duration delta_age_max = 1h;

}  // namespace

const Deltas::Copy* Deltas::find(lock::LockName name) const {
  const auto found = copies_.find(name);
  return found == copies_.end() ? nullptr : &found->second;
}

void Deltas::keep(lock::LockName name, Copy copy) {
  CHECK(travel_with(name));
  copies_.insert_or_assign(name, std::move(copy));
}

void Deltas::send_image(lock::LockName name, lock::InodeImage image) {
  to_tell_[name].image = std::move(image);
}

// The server is told the lowest version that makes the copy void. The inode's own would not always
// do, because the block of a free inode may have been discarded, and then has version 0.
void Deltas::drop(lock::LockName name) {
  const auto found = copies_.find(name);
  if (found == copies_.end()) return;
  std::uint64_t& version = to_tell_[name].version;
  version = std::max(version, found->second.delta.base + 1);
  copies_.erase(found);
}

// An age leaves out the time that the delta has spent in messages, which is most of the time if it
// keeps moving. So a clerk that has seen the delta before goes by its own clock.
void Deltas::granted(const lock::Grant& grant) {
  if (!grant.delta || !travel_with(grant.name)) return;
  ++received_;
  Copy copy{*grant.delta, clock_.now() - std::min(grant.delta->age, delta_age_max)};
  const Copy* earlier = find(grant.name);
  if (earlier != nullptr && earlier->delta.base == copy.delta.base) {
    copy.first_change = std::min(copy.first_change, earlier->first_change);
  }
  if (earlier == nullptr || earlier->delta.serial <= copy.delta.serial) {
    copies_.insert_or_assign(grant.name, std::move(copy));
  }
  handler_->received(grant.name, grant.image ? &*grant.image : nullptr);
}

void Deltas::recalled(lock::LockName name) {
  if (travel_with(name)) handler_->recalled(name);
}

std::optional<lock::Delta> Deltas::aged_copy(lock::LockName name) const {
  const Copy* copy = find(name);
  if (copy == nullptr) return std::nullopt;
  lock::Delta delta = copy->delta;
  delta.age = clock_.now() - copy->first_change;
  return delta;
}

void Deltas::complete(lock::Request& request) const {
  request.takes_delta = travel_with(request.name);
  if (!planted(Fault::transfer_request_without_delta)) request.delta = aged_copy(request.name);
}

void Deltas::complete(lock::Release& release, bool ends_hold) {
  release.delta = aged_copy(release.name);
  if (!ends_hold) return;
  if (release.delta) ++sent_;
  if (planted(Fault::transfer_copy_dropped_at_release)) copies_.erase(release.name);
  const auto state = to_tell_.find(release.name);
  if (state == to_tell_.end()) return;
  release.version = state->second.version;
  release.image = std::move(state->second.image);
  to_tell_.erase(state);
}

std::vector<lock::KeptDelta> Deltas::report() const {
  std::vector<lock::KeptDelta> all;
  if (planted(Fault::transfer_left_out_of_report)) return all;
  for (const auto& one : copies_) all.push_back({one.first, *aged_copy(one.first)});
  return all;
}

}  // namespace plumeria::clerk
