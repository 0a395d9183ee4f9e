#include "node/fuse/cache/policy/replies_in_flight.h"

#include <algorithm>

namespace plumeria::fuse {

// Nothing tells the daemon that a thread has ended, so old entries are swept out now and then.
void RepliesInFlight::sweep(TimePoint now) {
  looks_left_ = looks_in_a_step_max;
  for (auto at = callers_.begin(); at != callers_.end() && looks_left_ > 0;) {
    const auto entry = at++;
    if (now < entry->second.sweep_at) continue;
    entry->second.sweep_at = now + cache_timeout_max;
    if (progress_of(now, entry->first, entry->second, cache_timeout_max) == Progress::taken) {
      callers_.erase(entry);
    }
  }
  next_sweep_ = now + (looks_left_ > 0 ? reply_timeout : reader_timeout);
  const TimePoint old = now - cache_timeout_max;
  absl::erase_if(unseen_, [old](const auto& entry) { return entry.second.first <= old; });
}

void RepliesInFlight::sent(TimePoint now, std::uint32_t thread, Effect effect,
                           fs::InodeNumber inode, Range pages) {
  if (now >= next_sweep_) sweep(now);
  if (thread == 0) {
    auto& [last, all] = unseen_.try_emplace({inode, effect}, now, pages).first->second;
    last = now;
    all = {std::min(all.begin, pages.begin), std::max(all.end, pages.end)};
    return;
  }
  Caller& caller = callers_[thread];
  caller.replies.push_back({effect, inode, pages});
  caller.answered = now;
  caller.sweep_at = now + cache_timeout_max;
  // If one of these replies is taken too late, no timeout repairs the harm. So they are tracked for
  // much longer than the others.
  if (effect == Effect::pads_page || effect == Effect::sets_attributes ||
      effect == Effect::caches_name || effect == Effect::renews_name) {
    caller.kept_for = stall_max;
  }
  caller.cpu_time.reset();
}

void RepliesInFlight::heard_from(std::uint32_t thread) { callers_.erase(thread); }

RepliesInFlight::Progress RepliesInFlight::progress_of(TimePoint now, std::uint32_t thread,
                                                       Caller& caller, Duration unseen_timeout) {
  if (now - caller.answered >= caller.kept_for) return Progress::taken;
  if (caller.was_blocked && looks_left_ <= looks_in_a_step_max / 2) return Progress::blocked;
  if (looks_left_-- <= 0) return Progress::none;
  // A reply makes its caller runnable at once. So a caller that is asleep has run since the reply.
  const std::optional<ThreadState> state = look_(thread);
  if (state && state->activity == ThreadState::Activity::idle) return Progress::taken;
  caller.was_blocked = state && state->activity == ThreadState::Activity::blocked;
  if (caller.was_blocked) return Progress::blocked;
  if (!state || !state->cpu_time) {
    return now - caller.answered >= unseen_timeout ? Progress::taken : Progress::none;
  }
  if (!caller.cpu_time) caller.cpu_time = state->cpu_time;
  return *state->cpu_time - *caller.cpu_time >= poll_interval ? Progress::taken : Progress::none;
}

template <class Is>
bool RepliesInFlight::any_caller(TimePoint now, Is is_concerned, Duration unseen_timeout) {
  bool is_found = false;
  looks_left_ = looks_in_a_step_max;
  for (auto at = callers_.begin(); at != callers_.end();) {
    const auto entry = at++;
    if (!is_concerned(entry->second)) continue;
    const Progress progress = progress_of(now, entry->first, entry->second, unseen_timeout);
    if (progress == Progress::taken) callers_.erase(entry);
    is_found = is_found || progress == Progress::none;
  }
  return is_found;
}

// A blocked thread may be waiting for a page in the middle of taking its reply, but it may as well
// be waiting for something unrelated. Its replies therefore do not count now. They stay recorded,
// and count again if the thread is found runnable later.
bool RepliesInFlight::any(TimePoint now, Effect effect, fs::InodeNumber inode, Range pages,
                          Duration unseen_timeout, TimePoint sent_by) {
  const auto unseen = unseen_.find({inode, effect});
  if (unseen != unseen_.end() && now - unseen->second.first < unseen_timeout &&
      unseen->second.first <= sent_by && unseen->second.second.overlaps(pages)) {
    return true;
  }
  const auto is_meant = [&](const Reply& reply) {
    return reply.inode == inode && reply.effect == effect && reply.pages.overlaps(pages);
  };
  const auto is_concerned = [&](const Caller& caller) {
    return caller.answered <= sent_by && std::ranges::any_of(caller.replies, is_meant);
  };
  return any_caller(now, is_concerned, unseen_timeout);
}

RepliesInFlight::Stalled RepliesInFlight::stalled(TimePoint now, Effect effect, TimePoint sent_by) {
  Stalled found;
  looks_left_ = looks_in_a_step_max;
  for (auto at = callers_.begin(); at != callers_.end();) {
    const auto entry = at++;
    Caller& caller = entry->second;
    if (!std::ranges::contains(caller.replies, effect, &Reply::effect)) continue;
    const bool is_recent = caller.answered > sent_by;
    if (!is_recent && progress_of(now, entry->first, caller, reply_timeout) == Progress::taken) {
      callers_.erase(entry);
      continue;
    }
    found.may_be_more = true;
    for (const Reply& reply : caller.replies) {
      if (!is_recent && !caller.was_blocked && reply.effect == effect) {
        found.replies.emplace_back(reply.inode, caller.answered);
      }
    }
  }
  found.replies.erase(std::ranges::unique(found.replies).begin(), found.replies.end());
  return found;
}

// Only the time of the last reply to thread 0 is known. If that is after `sent_by`, there may have
// been an earlier one too, which is assumed to have been sent at `sent_by`.
bool RepliesInFlight::any_sent_by(TimePoint now, TimePoint sent_by) {
  const auto is_recent = [=](const auto& entry) {
    return now - std::min(entry.second.first, sent_by) < reply_timeout;
  };
  const auto is_earlier = [=](const Caller& caller) { return caller.answered <= sent_by; };
  return std::ranges::any_of(unseen_, is_recent) || any_caller(now, is_earlier, reply_timeout);
}

}  // namespace plumeria::fuse
