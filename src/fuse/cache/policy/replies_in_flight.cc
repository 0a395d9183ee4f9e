#include "fuse/cache/policy/replies_in_flight.h"

#include <algorithm>

#include "fuse/timeouts.h"

namespace plumeria::fuse {
namespace {

constexpr std::uint64_t first_unseen = 1ull << 32;

bool is_too_old(TimePoint now, std::uint64_t key, TimePoint answered) {
  return now - answered >= (key >= first_unseen ? unseen_caller_timeout : cache_timeout_max);
}

}  // namespace

void RepliesInFlight::sent(TimePoint now, std::uint32_t thread, Effect effect,
                           fs::InodeNumber inode, Range pages) {
  if (now >= next_sweep_) {  // Nothing tells that a thread has ended.
    next_sweep_ = now + stuck_timeout;
    absl::erase_if(callers_, [now](const auto& entry) {
      return is_too_old(now, entry.first, entry.second.answered);
    });
  }
  Caller& caller =
      callers_[thread != 0 ? thread
                           : first_unseen + now.time_since_epoch() / unseen_caller_timeout];
  caller.replies.push_back({effect, inode, pages});
  caller.answered = now;
  caller.cpu_time.reset();
}

void RepliesInFlight::heard_from(std::uint32_t thread) { callers_.erase(thread); }

RepliesInFlight::Progress RepliesInFlight::progress_of(TimePoint now, Key key,
                                                       Caller& caller) const {
  if (is_too_old(now, key, caller.answered)) return Progress::taken;
  if (key >= first_unseen) return Progress::none;
  // A reply wakes its caller at once, so one that sleeps has run since.
  const std::optional<ThreadState> state = look_(static_cast<std::uint32_t>(key));
  if (state && state->activity == ThreadState::Activity::idle) return Progress::taken;
  if (state && state->activity == ThreadState::Activity::blocked) return Progress::blocked;
  if (!state || !state->cpu_time) {
    return now - caller.answered >= unseen_caller_timeout ? Progress::taken : Progress::none;
  }
  if (!caller.cpu_time) caller.cpu_time = state->cpu_time;
  return *state->cpu_time - *caller.cpu_time >= poll_interval ? Progress::taken : Progress::none;
}

// A blocked thread may be waiting for a page in the middle of taking its reply, but just as well
// for anything else. Nobody waits for it, but it is looked at again next time.
bool RepliesInFlight::any(TimePoint now, Effect effect, fs::InodeNumber inode, Range pages) {
  const auto is_meant = [&](const Reply& reply) {
    return reply.inode == inode && reply.effect == effect && reply.pages.overlaps(pages);
  };
  bool is_found = false;
  for (auto at = callers_.begin(); at != callers_.end();) {
    const auto entry = at++;
    if (std::ranges::none_of(entry->second.replies, is_meant)) continue;
    const Progress progress = progress_of(now, entry->first, entry->second);
    if (progress == Progress::taken) callers_.erase(entry);
    is_found = is_found || progress == Progress::none;
  }
  return is_found;
}

}  // namespace plumeria::fuse
