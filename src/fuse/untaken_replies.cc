#include "fuse/untaken_replies.h"

#include <vector>

namespace plumeria::fuse {

namespace {

constexpr std::uint64_t first_unseen = 1ull << 32;

std::uint64_t unseen_at(TimePoint now) {
  return first_unseen + static_cast<std::uint64_t>(now.time_since_epoch() / 1s);
}

}  // namespace

void UntakenReplies::sent(TimePoint now, std::uint32_t thread, fs::InodeNumber inode) {
  const Taker taker = thread != 0 ? thread : unseen_at(now);
  // Neither those who cannot be seen nor threads that have ended are heard from.
  if ((thread == 0 || threads_.size() >= sweep_at_) && !threads_.contains(taker)) sweep(now);
  add(taker, inode);
}

void UntakenReplies::count_for(fs::InodeNumber inode, const UntakenReplies& others,
                               fs::InodeNumber theirs) {
  const std::vector replies(others.by_inode_.lower_bound({theirs, 0}),
                            others.by_inode_.upper_bound({theirs, ~Taker{0}}));
  for (const auto& [about, taker] : replies) add(taker, inode);
}

void UntakenReplies::add(Taker taker, fs::InodeNumber inode) {
  if (by_inode_.emplace(inode, taker).second) threads_[taker].inodes.push_back(inode);
}

bool UntakenReplies::has_taken(TimePoint now, Taker taker) {
  if (taker >= first_unseen) return taker + 1 < unseen_at(now);
  const auto thread = static_cast<std::uint32_t>(taker);
  Sent& sent = threads_.at(taker);
  const Taken look = look_(thread);
  if (look != Taken::soon || !ran_) return sent.looks.is_taken(look);
  const Duration ran = ran_(thread);
  if (!sent.ran) sent.ran = ran;
  return ran - *sent.ran >= work_max;
}

bool UntakenReplies::any(TimePoint now, fs::InodeNumber inode) {
  for (;;) {
    const auto first = by_inode_.lower_bound({inode, 0});
    if (first == by_inode_.end() || first->first != inode) return false;
    if (!has_taken(now, first->second)) return true;
    forget_thread(first->second);
  }
}

void UntakenReplies::forget(fs::InodeNumber inode) {
  by_inode_.erase(by_inode_.lower_bound({inode, 0}), by_inode_.upper_bound({inode, ~Taker{0}}));
}

void UntakenReplies::forget_thread(Taker taker) {
  const auto found = threads_.find(taker);
  if (found == threads_.end()) return;
  for (const fs::InodeNumber inode : found->second.inodes) by_inode_.erase({inode, taker});
  threads_.erase(found);
}

void UntakenReplies::sweep(TimePoint now) {
  std::vector<Taker> done;
  for (const auto& [taker, sent] : threads_) {
    if (has_taken(now, taker)) done.push_back(taker);
  }
  for (const Taker taker : done) forget_thread(taker);
  sweep_at_ = sweep_least + 2 * threads_.size();
}

}  // namespace plumeria::fuse
