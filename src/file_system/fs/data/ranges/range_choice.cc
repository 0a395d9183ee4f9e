#include "file_system/fs/data/ranges/range_choice.h"

#include <algorithm>
#include <utility>

#include "runtime/base/testing/rare.h"

namespace plumeria::fs {
namespace {

constexpr Duration short_tenure = 1s;
constexpr Duration ranges_wanted_for = 10s;  // after the last sign of contention
constexpr Duration range_pause_min = 1s, range_pause_max = 16s;
// To lose bytes that are in use costs a write-back, and to lose others only a message.
constexpr std::uint32_t cost_of_used_range = 8, cost_of_unused_range = 1;
constexpr std::uint32_t range_cost_per_second_max = 8 * cost_of_used_range;

}  // namespace

// The time between two revokes would not do: with many mounts it is spent in the queue.
void RangeChoice::lock_revoked(TimePoint now, TimePoint granted_at, bool is_first_sign_enough) {
  const std::optional<TimePoint> earlier = std::exchange(revoked_grant_, granted_at);
  if (now >= granted_at + short_tenure) return;
  if (earlier && *earlier != granted_at) contended_until_ = now + ranges_wanted_for;
  if (is_first_sign_enough) first_sign_until_ = now + ranges_wanted_for;
}

void RangeChoice::stream_disturbed(TimePoint now) { contended_until_ = now + ranges_wanted_for; }

void RangeChoice::ranges_lost(TimePoint now, std::int64_t store_time, bool was_used) {
  contended_until_ = now + ranges_wanted_for;
  if (now < paused_until_) return;
  if (now >= counted_until_) {
    counted_until_ = now + 1s;
    cost_ = 0;
  }
  cost_ += was_used ? cost_of_used_range : cost_of_unused_range;
  if (cost_ <= range_cost_per_second_max) return;
  rarely<"fs: a mount goes back from ranges to the whole lock">();
  cost_ = 0;
  const bool is_repeated = now < paused_until_ + range_pause_max;
  pause_ = is_repeated ? std::min(2 * pause_, range_pause_max) : range_pause_min;
  // A mount that locks the whole file takes the ranges of all others. So they must try again at the
  // same moment, and a pause ends at a multiple of its length.
  const auto length = static_cast<std::uint64_t>(pause_.count());
  paused_until_ = now + pause_ - Duration(static_cast<std::uint64_t>(store_time) % length);
}

}  // namespace plumeria::fs
