// How the kernel is made to forget what a lock has covered, before that lock or the lease goes.
#include <absl/strings/str_cat.h>
#include <errno.h>

#include <algorithm>

#include "base/fault.h"
#include "base/log.h"
#include "base/number.h"
#include "fuse/kernel_cache.h"
#include "fuse/watch.h"

namespace plumeria::fuse {

namespace {

constexpr Duration reply_patience = 500us, reader_patience = 10ms;
constexpr std::uint32_t rounds_before_backing_off = 2;
constexpr Duration unknown_inode_patience = 5s;
constexpr Duration creation_patience = 1s, lister_patience = 200ms;
constexpr std::uint32_t late_cuts_max = 8;

}  // namespace

std::string KernelCache::description(fs::InodeNumber inode) {
  const auto answering = answering_.find(inode);
  const Answering counts = answering == answering_.end() ? Answering() : answering->second;
  return absl::StrCat("inode ", raw(inode), ": ", gates_[inode].description(), "; in work ",
                      counts.executing, ", not replied ", counts.unreplied,
                      sizes_.setting(inode) ? ", size being set" : "",
                      settling(inode) ? ", a write's pages being invalidated" : "");
}

// What was answered under the lock must be in the kernel's cache, or not, before that is called
// clean. A WRITE may wait with its reply until a page is free that a kept READ has locked.
Task<void> KernelCache::wait_for_replies(fs::InodeNumber inode) {
  PageGate& pages = gates_[inode];
  TimePoint patience = executor_.now() + reply_patience;
  TimePoint long_patience = executor_.now() + 1s;
  while (answering_.contains(inode) && !stopped_) {
    if (executor_.now() > long_patience) {
      long_patience += 60s;
      log_warning(absl::StrCat("requests are not replied to of ", description(inode)));
    }
    const TimerId timer = executor_.at(patience, [this] { answered_.notify_all(); });
    co_await answered_.next();
    executor_.cancel(timer);
    if (executor_.now() < patience) continue;
    patience = executor_.now() + reply_patience;
    drain_();
    if (!executing_any(inode)) answer_under_revoke(inode, pages.blocked());
  }
}

Task<void> KernelCache::drop(fs::InodeNumber inode, mount::Invalidation what) {
  return drop(inode, what, true);
}

Task<void> KernelCache::drop(fs::InodeNumber inode, mount::Invalidation what, bool is_revoked) {
  if (stopped_ || planted(Fault::kernel_invalidation_left_out)) co_return;
  const bool keeps_names = is_alone_ && is_revoked;
  if (inode == fs::all_owners) {
    if (!keeps_names) co_await drop_owners();
    co_return;
  }
  // The operation whose pin was the last is yet to send its reply.
  co_await yield_to(executor_);
  if (untaken_creations_.any(inode)) co_await wait_until_creation_is_taken(inode);
  if (what.names && !keeps_names && lookups_.is_directory(inode)) co_await drop_names(inode);
  drain_();                        // It may pack gates.
  PageGate& gate = gates_[inode];  // It stays where it is from begin_drop() to end_drop().
  // Under a shared lock there are no pages while this mount has a writer: none to give up, and none
  // to be given to READs, which could be stored into.
  const bool writer = writers_.any(inode);
  const bool may_have_pages = what.pages && (what.is_exclusive || !writer);
  answer_under_revoke(inode, is_revoked ? gate.begin_drop(may_have_pages, what.is_exclusive)
                                        : gate.begin_forgetting());
  if (is_revoked && what.pages && what.is_exclusive) co_await shut_writers_out(inode);
  co_await wait_for_replies(inode);
  co_await sizes_.wait_until_set(inode);
  co_await sizes_.wait_until_cut(inode);
  co_await wait_for_replies(inode);
  if (gate.was_read_late()) co_await wait_for_readers(inode);
  if (!is_revoked) co_await let_revoke_finish(inode);
  // Without a READ or WRITE since the last time, and without one who may write, there are no pages.
  const bool pages = may_have_pages && (gate.may_have_pages() || writer);
  std::vector<Range> ranges = gate.begin_invalidation(pages);
  if (!ranges.empty()) {
    co_await drop_pages(inode, std::move(ranges), is_revoked);
  } else if (what.attributes && told_.contains(inode)) {
    if (is_revoked) told_.erase(inode);
    co_await forget_attributes_of(inode);
  }
  co_await wait_for_late_cuts(inode, is_revoked);
  if (!is_revoked) co_await let_revoke_finish(inode);
  if (what.attributes) sizes_.may_change_elsewhere(inode);
  if (is_revoked) {
    gate.end_drop();
  } else {
    gate.end_forgetting();
  }
}

// The pages that answers have touched are the revoke's to invalidate: its lock goes when it finds
// none left.
Task<void> KernelCache::let_revoke_finish(fs::InodeNumber inode) {
  while (gates_[inode].dropping_for_revoke() && !stopped_) {
    co_await sleep_until(executor_, executor_.now() + Duration(1ms));
  }
}

// Else a reader can lose his page each time that it comes, before he has had a processor.
Task<void> KernelCache::wait_for_readers(fs::InodeNumber inode) {
  const TimePoint patience = executor_.now() + reader_patience;
  while (!stopped_ && untaken_reads_.any(inode, Range()) && executor_.now() < patience) {
    co_await sleep_until(executor_, executor_.now() + Duration(50us));
  }
}

Task<void> KernelCache::shut_writers_out(fs::InodeNumber inode) {
  if (!writers_.are_let_in(inode) && !writers_.any_due(inode)) co_return;
  if (planted(Fault::fuse_write_range_not_invalidated)) co_return;
  PageGate& pages = gates_[inode];  // It stays where it is, because drop() goes on.
  answer_under_revoke(inode, pages.pass_all());
  co_await writers_.shut_out(inode, lookups_.generation(inode), pages);
  pages.end_passing();
}

// What was answered while pages were given up may have set a size. A READ that holds a page up
// which is to be cut off then is answered under the lock that set the size, or each waits for the
// other: that READ for a size that is set under the next lock.
Task<void> KernelCache::wait_for_late_cuts(fs::InodeNumber inode, bool is_revoked) {
  for (std::uint32_t times = 0; times < late_cuts_max && sizes_.setting(inode); ++times) {
    co_await sizes_.wait_until_cut(inode);
    co_await wait_for_replies(inode);
    if (!is_revoked) co_await let_revoke_finish(inode);
    std::vector<Range> ranges = gates_[inode].next_round();
    if (!ranges.empty()) co_await drop_pages(inode, std::move(ranges), is_revoked);
  }
}

// Nothing here waits for a LOOKUP that we have not answered (docs/kernel.md, "Names").
Task<void> KernelCache::drop_names(fs::InodeNumber inode) {
  const bool taken = co_await untaken_listings_.wait(inode);
  if (!taken) tasks_.spawn(drop_late_listings(inode));
  if (listed_.contains(inode)) co_await drop_listing(inode);
  names_.lock_goes(inode, stuck_listings_.contains(inode));
  while (planted(Fault::fuse_lock_waits_for_names) && names_.are_expiring(inode)) {
    co_await sleep_until(executor_, executor_.now() + 100us);
  }
  told_.erase(inode);
  co_await tell_at_once(inode, forget_attributes(raw(inode)));
}

// getdents(2) keeps a page of the listing locked while it copies into a buffer, for which it may
// have to wait for us, or for ever. The pages before it are gone then, and nobody gets past it.
Task<std::shared_ptr<Watch>> KernelCache::invalidate_listings(std::vector<Bytes> messages) {
  const auto watch = std::make_shared<Watch>(executor_);
  const auto job = Watch::start(listing_notifier_, watch, std::move(messages));
  const TimePoint patience = executor_.now() + lister_patience;
  while (!watch->done && !stopped_) {
    if (executor_.now() > patience && Notifier::sleeps_without_progress(*job)) break;
    co_await Watch::wait(&executor_, watch);
  }
  co_return watch;
}

// No more threads are spent on such a caller than two. Without its first page a listing is read
// anew; and if that is the locked one, nobody has got at any since.
Task<void> KernelCache::drop_listing(fs::InodeNumber directory) {
  std::erase_if(stuck_listings_, [](const auto& stuck) { return stuck.second->done; });
  const std::size_t stuck = stuck_listings_.count(directory);
  if (stuck >= 2) co_return;
  std::vector<Bytes> messages;
  messages.push_back(forget_range(directory, stuck == 0 ? Range() : Range{0, page_size}));
  const std::shared_ptr<Watch> watch = co_await invalidate_listings(std::move(messages));
  if (!watch->done) stuck_listings_.emplace(directory, watch);
}

// For a thread that does not get a processor for as long as the lock waits.
Task<void> KernelCache::drop_late_listings(fs::InodeNumber directory) {
  co_await untaken_listings_.wait_for_late(directory);
  if (!stopped_ && lookups_.is_directory(directory)) co_await drop_names(directory);
}

// chmod(2) and others compare the caller with the owner that the kernel knows without asking us,
// but a name that is looked up again tells the present one.
Task<void> KernelCache::drop_owners() {
  const bool taken = co_await untaken_listings_.wait({});
  if (!taken) tasks_.spawn(drop_late_owners());
  names_.raise_epoch();
}

// Once more whenever one of those has been taken, which may be never.
Task<void> KernelCache::drop_late_owners() {
  for (std::size_t left = untaken_listings_.overdue(); left > 0 && !stopped_;) {
    co_await sleep_until(executor_, executor_.now() + 1ms);
    untaken_listings_.look_at_overdue();
    const std::size_t before = std::exchange(left, untaken_listings_.overdue());
    if (left < before && !stopped_) names_.raise_epoch();
  }
}

Task<void> KernelCache::forget_attributes_of(fs::InodeNumber inode) {
  // An inode that is being evicted with dirty pages makes even this wait, until we have taken them.
  const bool may_be_dirty = gates_[inode].may_have_pages() || writers_.any(inode);
  if (!may_be_dirty) {
    co_await tell_at_once(inode, forget_attributes(raw(inode)));
    co_return;
  }
  const TimePoint patience = executor_.now() + unknown_inode_patience;
  for (std::uint32_t times = 0;; ++times) {
    auto watch = std::make_shared<Watch>(executor_);
    std::vector<Bytes> messages;
    messages.push_back(forget_attributes(raw(inode)));
    const auto job = Watch::start(notifier_, watch, std::move(messages));
    co_await Watch::wait_until_done(watch);
    if (!Notifier::any_unknown(*job)) co_return;
    const bool again = co_await is_to_be_told_again(inode, patience, times);
    if (!again) co_return;
  }
}

Task<void> KernelCache::tell_at_once(fs::InodeNumber inode, Bytes message) {
  const TimePoint patience = executor_.now() + unknown_inode_patience;
  for (std::uint32_t times = 0;; ++times) {
    if (device_.notify(message) != ENOENT) co_return;
    const bool again = co_await is_to_be_told_again(inode, patience, times);
    if (!again) co_return;
  }
}

// The kernel does not know the inode, but will as soon as it has taken our reply that names it.
Task<bool> KernelCache::is_to_be_told_again(fs::InodeNumber inode, TimePoint patience,
                                            std::uint32_t times) {
  if (!lookups_.contains(inode) || lookups_.is_reused(inode) || stopped_) co_return false;
  if (planted(Fault::fuse_unknown_not_told_again)) co_return false;
  if (executor_.now() > patience) {
    log_warning(absl::StrCat("the kernel does not know inode ", raw(inode),
                             " although it has not forgotten it"));
    co_return false;
  }
  ++statistics_.unknown_retries;
  untaken_listings_.unblock_all();
  co_await sleep_until(executor_, executor_.now() + Duration(50us) * (1u << std::min(times, 5u)));
  co_return true;
}

Task<void> KernelCache::drop_pages(fs::InodeNumber inode, std::vector<Range> ranges,
                                   bool is_revoked) {
  const TimePoint began = executor_.now();
  PageGate& pages = gates_[inode];  // It stays where it is, because drop() goes on.
  ++statistics_.drops;
  if (is_revoked) told_.erase(inode);  // Else one that comes meanwhile would not wait for this.
  for (std::uint32_t round = 0; !ranges.empty() && !stopped_; ++round) {
    ++statistics_.rounds;
    co_await invalidate_round(inode, std::move(ranges), is_revoked);
    if (round == 0) {
      drain_();
      answer_under_revoke(inode, pages.seen_writes());
    }
    co_await wait_for_replies(inode);
    // Who was answered comes back at once for the page that it just lost. With its new READ here,
    // that page is no longer ours to drop.
    if (round >= rounds_before_backing_off) {
      const std::uint32_t doublings = std::min(round - rounds_before_backing_off, 6u);
      co_await sleep_until(executor_, executor_.now() + Duration(50us) * (1u << doublings));
    }
    drain_();
    if (!is_revoked) co_await let_revoke_finish(inode);
    ranges = pages.next_round();
  }
  const Duration took = executor_.now() - began;
  statistics_.longest_drop = std::max(statistics_.longest_drop, took);
  if (took > 1s) {
    log_warning(absl::StrCat("giving up the pages of inode ", raw(inode), " took ",
                             std::chrono::duration_cast<std::chrono::milliseconds>(took).count(),
                             " ms"));
  }
}

Task<void> KernelCache::invalidate_round(fs::InodeNumber inode, std::vector<Range> ranges,
                                         bool is_revoked) {
  PageGate& pages = gates_[inode];
  const TimePoint unknown_patience = executor_.now() + unknown_inode_patience;
  for (std::uint32_t times = 0;; ++times) {
    auto watch = std::make_shared<Watch>(executor_);
    std::vector<Bytes> messages;
    for (const Range& range : ranges) messages.push_back(forget_range(inode, range));
    const auto job =
        Watch::start(is_revoked ? notifier_ : lease_notifier_, watch, std::move(messages));
    TimePoint patience = executor_.now() + 1s;
    while (!watch->done) {
      co_await Watch::wait(&executor_, watch);
      if (watch->done) break;
      drain_();
      if (executor_.now() > patience) {
        patience += 60s;
        log_warning(absl::StrCat("the kernel does not let go of pages of ", description(inode)));
      }
      if (executing_any(inode)) continue;  // What we answer already may be what blocks.
      if (!Notifier::sleeps_without_progress(*job)) continue;
      ++statistics_.blocked;
      answer_under_revoke(inode, pages.blocked());
    }
    if (!Notifier::any_unknown(*job)) co_return;
    const bool again = co_await is_to_be_told_again(inode, unknown_patience, times);
    if (!again) co_return;
  }
}

Task<void> KernelCache::wait_until_creation_is_taken(fs::InodeNumber inode) {
  const bool taken = co_await untaken_creations_.wait(inode, executor_.now() + creation_patience);
  if (!taken) tasks_.spawn(forget_created(inode));
}

// For a thread that does not get a processor for as long as that.
Task<void> KernelCache::forget_created(fs::InodeNumber inode) {
  log_warning(absl::StrCat("the thread that made inode ", raw(inode), " does not take our reply"));
  (void)co_await untaken_creations_.wait(inode, TimePoint::max(), 1ms);
  co_await tell_at_once(inode, forget_attributes(raw(inode)));
}

Task<void> KernelCache::drop_batch(std::vector<Bytes> messages) {
  auto watch = std::make_shared<Watch>(executor_);
  Watch::start(own_notifier_, watch, std::move(messages));
  co_await Watch::wait_until_done(watch);
}

}  // namespace plumeria::fuse
