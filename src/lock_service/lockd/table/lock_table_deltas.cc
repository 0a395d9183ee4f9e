// How LockTable treats locks to which a delta is attached (docs/design/file-data.md, "Dirty
// transfer").
#include <algorithm>

#include "lock_service/lockd/table/lock_table.h"
#include "runtime/base/check.h"
#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::lockd {
namespace {

// A request that takes no delta is refused when this many commits have failed, and it has waited
// this long. Its mount may hold other locks, such as the directory in which room could be made.
constexpr std::size_t failed_commits_max = 3;
constexpr Duration wait_for_commit_max = 5s;

}  // namespace

void LockTable::reported_delta(LeaseNumber from, const lock::KeptDelta& kept) {
  CHECK(!granting(kept.name) || planted(Fault::gainer_grants_early));
  rarely<"lock server: a report brings a delta">();
  take_copy(kept.name, from, kept.delta);
}

bool LockTable::has_room_for_deltas(LeaseNumber from, const lock::Item& item) const {
  const auto is_new = [this](const auto& one) { return !deltas_.has(one.name); };
  std::size_t added = 0;
  if (const auto* request = std::get_if<lock::Request>(&item)) {
    added = request->delta && is_new(*request);
  } else if (const auto* release = std::get_if<lock::Release>(&item)) {
    added = release->delta && is_new(*release);
  } else if (const auto* report = std::get_if<lock::Report>(&item)) {
    added = std::ranges::count_if(report->deltas, is_new);
  }
  return added == 0 || deltas_.kept_by(from) + added <= AttachedDeltas::kept_max;
}

// Only the exclusive holder can have a delta that this server has not seen, except during a
// rebuild, when the holders are not known yet. The copy of any other sender is old, and probably
// void. If it were attached, the next reader would take the lock from all others.
void LockTable::take_copy(LockName name, LeaseNumber from, const lock::Delta& copy) {
  if (dying_.contains(from) || read_only_.contains(from)) return;
  // No grant has had this number yet. Such a delta would displace the true ones of later holders.
  if (copy.serial > last_fence_) return;
  if (!granting(name) || mode_of(from, name) == Mode::exclusive) deltas_.take(name, from, copy);
}

// Takes what the release of a whole lock says about the inode, if it ends or lowers a hold.
void LockTable::take_inode_state(Entry& entry, LeaseNumber from, const lock::Release& release) {
  const Holder* holder = find_holder(entry, from);
  if (holder == nullptr || holder->sequence != release.sequence) return;
  deltas_.drop_below(release.name, release.version);
  // The sequence number is not enough. A duplicate of an old request can be granted again, and the
  // duplicate of its release would then bring an image of long ago.
  if (release.image && release.image->fence == holder->fence) {
    deltas_.take_image(release.name, *release.image);
  }
}

bool LockTable::may_transfer(const Entry& entry, LeaseNumber holder) const {
  if (!entry.contention || entry.contention->queue.empty()) return false;
  const Waiter& next = entry.contention->queue.front();
  const std::size_t kept = std::max(deltas_.kept_by(holder), deltas_.kept_by(next.lease));
  return next.takes_delta && kept < AttachedDeltas::kept_to_transfer_max;
}

// To be called when a delta is attached to the lock, and no holder conflicts with the request at
// `at` in the queue.
LockTable::DeltaTurn LockTable::arrange_for_delta(TimePoint now, LockName name, Entry& entry,
                                                  std::size_t at, Decisions& out) {
  std::vector<Waiter>& queue = entry.contention->queue;
  Waiter& waiter = queue[at];
  if (waiter.takes_delta && waiter.mode == Mode::exclusive) return DeltaTurn::grant;
  waiter.has_asked = false;
  if (waiter.takes_delta) {
    rarely<"lock server: a reader is granted exclusive for a delta">();
    waiter.mode = Mode::exclusive;
    return DeltaTurn::look_again;
  }
  if (waiter.is_try ||
      (waiter.commits >= failed_commits_max && now >= waiter.since + wait_for_commit_max)) {
    rarely<"lock server: a request is refused for a delta that cannot be committed">();
    out.push_back(refusal(name, waiter));
    remove_waiter(entry, waiter);
    return DeltaTurn::look_again;
  }
  const auto taker = std::ranges::find_if(queue, &Waiter::takes_delta);
  if (taker != queue.end()) {
    rarely<"lock server: a request passes one that takes no delta">();
    for (auto passed = queue.begin(); passed != taker; ++passed) {
      ++passed->ahead;
      ++passed->commits;
      passed->has_asked = false;
    }
    taker->ahead = 0;
    std::rotate(queue.begin(), taker, taker + 1);
    return DeltaTurn::look_again;
  }
  // The waiter's retries of its request repeat the recall.
  rarely<"lock server: a delta is recalled">();
  for (const LeaseNumber keeper : deltas_.keepers(name)) {
    if (!dying_.contains(keeper)) out.push_back({Decision::Kind::recall, keeper, name});
  }
  return DeltaTurn::wait;
}

}  // namespace plumeria::lockd
