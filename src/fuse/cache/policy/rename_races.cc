#include "fuse/cache/policy/rename_races.h"

#include <algorithm>

#include "fuse/timeouts.h"

namespace plumeria::fuse {
namespace {

// A rename has two names. Thread 0 stands for many callers.
constexpr std::size_t lookups_kept = 2, lookups_kept_of_unseen = 16;
// The kernel swallows the first error if it was revalidating a dentry, and asks again.
constexpr std::uint32_t refusals_max = 2;

// A second try may have to wait until dentries have timed out. That of thread 0 has no visible end.
Duration lifetime_of_refusal(std::uint32_t thread) {
  return thread == 0 ? cache_timeout_max : history_timeout;
}

}  // namespace

const RenameRaces::Lookup* RenameRaces::other_name(TimePoint now, std::uint32_t thread,
                                                   fs::Dentry dentry, fs::InodeNumber inode) const {
  const auto found = lookups_.find(thread);
  if (found == lookups_.end()) return nullptr;
  for (const Lookup& lookup : found->second) {
    const bool counts =
        thread == 0 ? now - lookup.when < cache_timeout_max : !lookup.is_interrupted;
    if (counts && lookup.inode == inode && !lookup.name.is(dentry)) return &lookup;
  }
  return nullptr;
}

RenameRaces::Refusal* RenameRaces::refusal_of(std::uint32_t thread, fs::Dentry dentry) {
  const auto found = std::ranges::find_if(refusals_, [&](const Refusal& refusal) {
    return refusal.thread == thread && (thread != 0 || refusal.name.is(dentry));
  });
  return found == refusals_.end() ? nullptr : &*found;
}

RenameRaces::Decision RenameRaces::decide(TimePoint now, std::uint32_t thread, fs::Dentry dentry,
                                          fs::InodeNumber inode, bool has_cached_alias,
                                          const std::optional<Moving>& moving,
                                          bool is_parent_cached) {
  const Lookup* source = other_name(now, thread, dentry, inode);
  if (source == nullptr && !has_cached_alias && !moving) return {};
  std::erase_if(refusals_, [now](const Refusal& refusal) { return refusal.ends <= now; });
  Refusal* earlier = refusal_of(thread, dentry);
  if (earlier != nullptr && earlier->is_retried) {
    // The directory has been renamed once more since the first try.
    if (moving && earlier->moving == inode && !earlier->is_settled &&
        moving->since > earlier->began) {
      return {Verdict::reply_with_source, moving->from};
    }
    if (source == nullptr || thread == 0) return {};
    // No path has led into this directory since the source was looked up, or there would have been
    // a GETATTR. So both LOOKUPs belong to one call.
    if (!is_parent_cached) return {Verdict::reply_with_source, source->name};
  } else if (earlier != nullptr && earlier->name.is(dentry)) {
    return {earlier->count++ < refusals_max ? Verdict::refuse : Verdict::reply};
  }
  if (earlier == nullptr) earlier = &refusals_.emplace_back();
  *earlier = {thread, Name(dentry), now + lifetime_of_refusal(thread)};
  earlier->began = now;
  if (moving) earlier->moving = inode;
  return {Verdict::refuse};
}

void RenameRaces::looked_up(TimePoint now, std::uint32_t thread, fs::Dentry dentry,
                            fs::InodeNumber inode) {
  Refusal* refusal = refusal_of(thread, dentry);
  if (refusal != nullptr && refusal->is_retried &&
      (inode == no_inode || refusal->name.is(dentry))) {
    refusal->is_settled = true;
    refusal->ends = std::min(refusal->ends, now + cache_timeout_max);
  }
  if (now >= next_sweep_) {  // Nothing tells that a thread has ended.
    next_sweep_ = now + cache_timeout_max;
    absl::erase_if(lookups_, [now](const auto& entry) {
      return entry.second.empty() || now - entry.second.back().when > history_timeout;
    });
  }
  std::vector<Lookup>& lookups = lookups_[thread];
  std::erase_if(lookups, [&](const Lookup& lookup) {
    return lookup.name.is(dentry) || (thread != 0 && lookup.is_interrupted);
  });
  if (lookups.size() == (thread == 0 ? lookups_kept_of_unseen : lookups_kept)) {
    lookups.erase(lookups.begin());
  }
  lookups.push_back({Name(dentry), inode, now});
}

void RenameRaces::getattr(TimePoint now, std::uint32_t thread, fs::InodeNumber inode) {
  if (const auto found = lookups_.find(thread); found != lookups_.end()) {
    for (Lookup& lookup : found->second) lookup.is_interrupted = true;
  }
  for (auto at = refusals_.begin(); at != refusals_.end();) {
    const bool is_its = at->thread == thread && at->name.parent == inode;
    // The path of a second try may go on below a directory.
    const bool is_next_call = is_its || (at->thread == thread && at->moving == no_inode);
    const bool is_over = at->ends <= now || (is_next_call && at->is_settled && thread != 0);
    at->is_retried = at->is_retried || is_its;
    at = is_over ? refusals_.erase(at) : std::next(at);
  }
}

void RenameRaces::call_ends(std::uint32_t thread) {
  if (thread == 0) return;
  if (const auto found = lookups_.find(thread); found != lookups_.end()) found->second.clear();
  std::erase_if(refusals_, [thread](const Refusal& refusal) { return refusal.thread == thread; });
}

void RenameRaces::rename_refused(TimePoint now, std::uint32_t thread, fs::Dentry target) {
  refusals_.push_back(
      {thread, Name(target), now + lifetime_of_refusal(thread), 1, /*is_retried=*/true});
}

bool RenameRaces::is_second_try(TimePoint now, std::uint32_t thread) const {
  return thread != 0 && std::ranges::any_of(refusals_, [&](const Refusal& refusal) {
           return refusal.thread == thread && now < refusal.ends;
         });
}

bool RenameRaces::expects_getattr(TimePoint now, fs::InodeNumber directory) const {
  return std::ranges::any_of(refusals_, [&](const Refusal& refusal) {
    return refusal.name.parent == directory && now < refusal.ends;
  });
}

}  // namespace plumeria::fuse
