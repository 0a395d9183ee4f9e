#include "file_system/fs/space/space_search.h"

#include <absl/cleanup/cleanup.h>

#include <algorithm>

#include "runtime/base/coro/alarm.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::fs {
namespace {

// How long retry() waits for a search. The revoke of a lock may be waiting for its caller, so this
// is shorter than the revoke deadline of the lock server.
constexpr Duration caller_timeout = 45s;
constexpr Duration attempt_pause_min = 1ms, attempt_pause_max = 64ms;
// A mount answers the search of another mount after this long, even if it is still freeing space.
constexpr Duration answer_timeout = 20s;
// A search is repeated if a mount may have answered before it had finished, or if another mount has
// taken an allocation group away before its blocks were discarded.
constexpr int search_rounds_max = 3;
// A pool shows discarded space as free only this much later, at worst. It is recognized as the kind
// of disk that lacks Traits::reserves_space.
constexpr Duration usage_delay = 15s;

}  // namespace

Task<Status> SpaceSearch::retry(Attempt attempt) {
  rarely<"fs: space is searched for">();
  // A search that is running already does not count. It may have passed a mount before that mount
  // removed a file.
  const std::uint64_t wanted = searches_begun_ + 1;
  const TimePoint until = world_.clock.now() + caller_timeout;
  ++callers_;
  const absl::Cleanup left = [this] { --callers_; };
  for (Duration pause = attempt_pause_min;; pause = std::min(2 * pause, attempt_pause_max)) {
    if (lease_.is_stopping()) co_return fail(lease_.is_lost() ? Errc::lost : Errc::no_space);
    if (searches_ended_ == searches_begun_ && searches_ended_ < wanted) tasks_.spawn(search());
    co_await sleep_for(world_, pause);
    const bool is_last = searches_ended_ >= wanted || world_.clock.now() >= until;
    const Status status = co_await attempt();
    if (status || status.error().code != Errc::no_space) co_return status;
    if (is_last && !lease_.is_stopping()) co_return status;
  }
}

Task<void> SpaceSearch::search() {
  ++searches_begun_;
  for (int round = 0; round < search_rounds_max && callers_ > 0 && !lease_.is_stopping(); ++round) {
    const TimePoint begun = world_.clock.now();
    const Status sent = co_await reclaim_.send();
    const bool may_be_unfinished = sent && world_.clock.now() - begun >= answer_timeout;
    if (callers_ == 0) break;
    co_await orphans_.adopt_foreign_lists();
    const Status done = co_await give_back(Discarder::Reach::whole_store);
    // Another mount that lacks space may have taken an orphan list or an allocation group first, so
    // that this mount had to skip it. A second broadcast waits for that mount to free what it has
    // taken.
    if (sent && callers_ > 0) (void)co_await reclaim_.send();
    if (!may_be_unfinished && (done || done.error().code != Errc::again)) break;
  }
  ++searches_ended_;
}

// Answers the search of another mount. This runs as a part of releasing the broadcast's lock, which
// must end in a limited time. But freeing files may wait for other locks. So the work runs in a
// task of its own, and the answer waits for it only until answer_timeout.
Task<Status> SpaceSearch::answer() {
  if (lease_.is_stopping()) co_return Status();
  const Promise<bool> answered(world_.executor);
  Alarm deadline(world_.executor, [answered] {
    if (!answered.is_set()) answered.set(false);
  });
  deadline.set(world_.clock.now() + answer_timeout);
  tasks_.spawn(answer_in_background(answered));
  Future<bool> future = answered.future();
  (void)co_await future;
  co_return Status();
}

Task<void> SpaceSearch::answer_in_background(Promise<bool> answered) {
  (void)co_await give_back(Discarder::Reach::held_here);
  if (!answered.is_set()) answered.set(true);
}

// Frees what this mount has removed or cut off, and discards the free blocks within `reach`.
// Returns when the disk's figures can be expected to show that space.
Task<Status> SpaceSearch::give_back(Discarder::Reach reach) {
  const TimePoint until = world_.clock.now() + answer_timeout;
  co_await write_back_.free_cut_tails();
  co_await orphans_.catch_up(until);
  // Orphans that were still in use when they were last tried may have been closed since.
  orphans_.look_at_all();
  co_await orphans_.catch_up(until);
  const Status discarded = co_await discarder_.discard(reach);
  if (disk_.traits().reserves_space) co_return discarded;
  const TimePoint shown =
      std::max(orphans_.discarded_at(), discarder_.discarded_at()) + usage_delay;
  while (world_.clock.now() < shown && !lease_.is_stopping()) {
    co_await sleep_for(world_, 100ms);
  }
  co_return discarded;
}

}  // namespace plumeria::fs
