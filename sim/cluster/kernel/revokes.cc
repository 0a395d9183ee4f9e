// What the model of the kernel does at a revoke, and when the lease cannot be renewed. It follows
// fuse/cache/page_cache.cc and fuse/cache/lease_invalidation.cc.
#include <algorithm>

#include "sim/cluster/kernel/model.h"

namespace plumeria::sim {

void Kernel::hold(InodeNumber number) {
  trace("hold", number);
  inode_at(number).gate.policy().hold();
}

void Kernel::release(InodeNumber number) {
  trace("release", number);
  inode_at(number).gate.release();
}

void Kernel::granted(InodeNumber number, bool is_intact) {
  (void)retained_.granted(number, is_intact);
}

bool Kernel::keeps_write(InodeNumber number) const {
  const auto found = inodes_.find(number);
  return found != inodes_.end() && found->second->gate.policy().keeps_write();
}

Task<void> Kernel::drop(InodeNumber number, mount::Invalidation what) {
  trace("drop", number, (what.attributes ? 1 : 0) + (what.pages ? 2 : 0) + (what.names ? 4 : 0));
  ++count_.drops;
  co_await drop_pages(number, what, /*is_revoke=*/true);
  if (what.names) dentries_.revoked(now(), number);
  if (what.attributes) {
    revoke_old_names(number, /*with_lease=*/false);
    inode_at(number).invalidate_attributes();
  }
  trace("dropped", number);
  co_await sleep_for(world_, random_.between(Duration{0}, options_.request_time_max));
}

Task<void> Kernel::drop_pages(InodeNumber number, mount::Invalidation what, bool is_revoke) {
  Gate& gate = inode_at(number).gate;
  fuse::PageGate& policy = gate.policy();
  if (what.may_retain && policy.may_have_cached() && !handles_.is_open(number)) {
    retained_.retain(number);
    what.pages = false;
  }
  // Under a shared lock a file that may be mapped has no pages, and no READ may bring one.
  const bool has_pages = what.pages && (what.is_exclusive || !handles_.may_be_mapped(number));
  gate.answer(is_revoke ? policy.begin_drop(has_pages, what.is_exclusive)
                        : policy.begin_forgetting());
  co_await wait_for_round(number, is_revoke);
  if (what.attributes) handles_.revoked(number);
  std::vector<fuse::Range> ranges = policy.begin_invalidation(
      has_pages && (policy.may_have_pages() || handles_.has_cached_writer(number)));
  for (bool is_first = true; !ranges.empty(); is_first = false) {
    co_await invalidate_pages(number, std::move(ranges), /*unblocks=*/true);
    if (is_first) gate.answer(policy.seen_writes());
    co_await wait_for_round(number, is_revoke);
    ranges = policy.next_round();
  }
  if (is_revoke) {
    policy.end_drop();
  } else {
    policy.end_forgetting();
  }
  gate.changed().notify_all();
}

// Beside a revoke, only the revoke may begin rounds of invalidation.
Task<void> Kernel::wait_for_round(InodeNumber number, bool is_revoke) {
  Gate& gate = inode_at(number).gate;
  while (gate.has_unreplied() || (!is_revoke && gate.policy().dropping_for_revoke())) {
    if (gate.has_unreplied()) gate.unblock();
    co_await gate.changed().next();
  }
}

// As invalidate_inode_pages2_range() in Linux, it passes once over the pages that are there when it
// begins, waits for those that requests have locked, and writes the dirty ones. Unlike there, clean
// pages do not wait for the pages before them.
Task<void> Kernel::invalidate_pages(InodeNumber number, std::vector<fuse::Range> ranges,
                                    bool unblocks) {
  Inode& inode = inode_at(number);
  for (const fuse::Range range : ranges) inode.erase_clean_pages(range);
  std::set<std::uint64_t> indexes = inode.reading;
  indexes.insert(inode.writing.begin(), inode.writing.end());
  for (const auto& [index, page] : inode.pages) indexes.insert(index);
  for (const std::uint64_t index : indexes) {
    const fuse::Range bytes = fuse::Range::of(index * page_size, page_size);
    if (std::ranges::none_of(ranges, [bytes](auto range) { return range.overlaps(bytes); })) {
      continue;
    }
    while (inode.is_busy(index) || inode.is_dirty(index)) {
      if (inode.is_busy(index) || inode.truncating) {
        if (unblocks) inode.gate.unblock();
        co_await inode.gate.changed().next();
        continue;
      }
      if (unblocks) ++count_.dirty_pages_at_drop;
      (void)co_await write_back_page(number, index);
    }
    inode.pages.erase(index);
  }
}

void Kernel::lost_data(InodeNumber number) {
  tasks_.spawn(discard(number, std::make_shared<std::uint64_t>(1)));
}

// Invalidates the pages and attributes of an inode whose lock stays, and then counts `left` down.
Task<void> Kernel::discard(InodeNumber number, std::shared_ptr<std::uint64_t> left) {
  Inode& inode = inode_at(number);
  // A drop that is under way may have passed the pages already.
  while (inode.gate.policy().dropping()) co_await inode.gate.changed().next();
  const mount::Invalidation everything{.attributes = true, .pages = true, .is_exclusive = true};
  hold(number);
  co_await drop_pages(number, everything, /*is_revoke=*/false);
  inode.invalidate_attributes();
  release(number);
  --*left;
}

// A drop may wait for a request that waits for the disk. The other pages must not wait with it.
void Kernel::invalidate_around_requests(Inode& inode) {
  inode.erase_clean_pages(fuse::Range());
  tasks_.spawn(invalidate_pages(inode.number, inode.gate.policy().invalidate_around_requests(),
                                /*unblocks=*/false));
}

Task<void> Kernel::force_drops(Duration after) {
  co_await sleep_for(world_, after);
  for (const auto& [number, inode] : inodes_) {
    if (!inode->gate.policy().dropping()) continue;
    if (held_up_) held_up_(number);
    if (inode->has_dirty_pages()) inode->gate.answer(inode->gate.policy().blocked_truncations());
    invalidate_around_requests(*inode);
  }
}

Task<bool> Kernel::invalidate_all(TimePoint deadline) {
  tasks_.spawn(force_drops((deadline - now()) / 2));
  dentries_.revoke_all();
  const auto left = std::make_shared<std::uint64_t>(0);
  for (auto& [number, inode] : inodes_) {
    revoke_old_names(number, /*with_lease=*/true);
    inode->invalidate_attributes();
    const bool is_dropping = inode->gate.policy().dropping();
    if (!is_dropping) {
      ++*left;
      tasks_.spawn(discard(number, left));
    }
    if (is_dropping || inode->gate.policy().reading()) invalidate_around_requests(*inode);
  }
  while (*left > 0 && now() < deadline) co_await sleep_for(world_, 1ms);
  co_return *left == 0;
}

}  // namespace plumeria::sim
