// Invalidates the kernel's pages: all of a file at a revoke, and single ones that a write has made
// stale (docs/design/kernel.md, "Revoking pages"). PageGate decides; this class acts.
//
// Threads    The executor's. Invalidations sleep in the kernel on threads of the pool.
// Ownership  Borrows everything that it is made with.
// Errors     An invalidation that the kernel refuses is reported and repeated, because no timeout
//            would end a stale page.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <map>
#include <set>
#include <vector>

#include "node/fuse/cache/kernel_sizes.h"
#include "node/fuse/cache/policy/new_files.h"
#include "node/fuse/cache/policy/pending_writes.h"
#include "node/fuse/cache/request_gates.h"
#include "node/mount/kernel_cache.h"

namespace plumeria::fuse {

class PageCache {
 public:
  PageCache(KernelState& kernel, RequestGates& gates, KernelSizes& sizes);

  // A revoke, as in mount::KernelCache. drop() returns whether it has invalidated the attributes,
  // which the kernel does along with pages.
  void hold(fs::InodeNumber inode) { gates_[inode].hold(); }
  Task<bool> drop(fs::InodeNumber inode, mount::Invalidation what);
  void release(fs::InodeNumber inode);
  void granted(fs::InodeNumber inode, bool is_intact);

  // Invalidates all pages and the attributes without a revoke, while others may be writing.
  Task<void> discard(fs::InodeNumber inode);
  // The same in the background, because the pages have bytes that the file has not.
  void discard_soon(fs::InodeNumber inode);
  // The same for retained pages. It begins after a revoke that is under way, and is waited for.
  // Requires: a handle is being opened, and nothing is pinned.
  Task<void> discard_retained(fs::InodeNumber inode);
  bool is_discarding(fs::InodeNumber inode) const { return to_discard_.contains(inode); }
  Task<void> wait_until_discarded(fs::InodeNumber inode);
  // Invalidates these pages, and answers no request for it. Dirty ones are written first.
  Task<void> invalidate(fs::InodeNumber inode, std::vector<Range> ranges);
  // The same for the pages of the range that the kernel may have.
  Task<void> flush(fs::InodeNumber inode, Range range);
  // Whether a mapping on this machine may have made pages dirty.
  bool may_have_dirty_pages(fs::InodeNumber inode);

  // Between the end of a WRITE and its reply: invalidates the pages that may lack its bytes.
  // False if that could not begin for lack of a thread. The write must then not pass for done.
  Task<bool> after_write(const Turn& turn, Range where_it_went, SharedBytes bytes);
  // For a direct WRITE, before after_write(): waits until the kernel has cut its pages to a size
  // that was reloaded. Nobody is told the new size meanwhile.
  Task<void> wait_for_cut(fs::InodeNumber inode);
  // Invalidates these pages at the end of a file, up to one that an unanswered READ has locked.
  Task<void> invalidate_tail(fs::InodeNumber inode, Range range);
  Task<void> after_failed_write(const Turn& turn);
  // Meanwhile nobody may be told the size that the WRITE has made, because they would look for its
  // bytes in those pages.
  bool is_settling(fs::InodeNumber inode) const { return settling_.contains(inode); }
  Task<void> wait_until_settled(fs::InodeNumber inode);
  // Before the reply to a hole that covers a part of a page. The kernel zeroes that part after the
  // reply, and does not write it. If a mapping has stored there and the page was written back in
  // between, the page differs from the file and is discarded.
  void watch_partial_hole(fs::InodeNumber inode);
  void page_written_back(fs::InodeNumber inode);

  // Handles, before the replies to OPEN or CREATE, and to RELEASE.
  void opened(fs::InodeNumber inode, fs::HandleId handle, std::uint32_t flags, std::uint32_t uid);
  void closed(fs::InodeNumber inode, fs::HandleId handle);

  NewFiles& new_files() { return new_files_; }
  PendingWrites& pending_writes() { return pending_writes_; }

 private:
  // `is_revoke`: the lock is held and is being revoked. Otherwise it is discard().
  Task<bool> drop(fs::InodeNumber inode, mount::Invalidation what, bool is_revoke);
  Task<bool> invalidate_in_rounds(fs::InodeNumber inode, std::vector<Range> ranges, bool is_revoke);
  // Returns false if the kernel does not have the inode. `unblocks`: answers what blocks it.
  Task<bool> invalidate(fs::InodeNumber inode, std::vector<Range> ranges, bool unblocks);
  Task<void> unblock(fs::InodeNumber inode, std::shared_ptr<BlockingCall> call);
  std::shared_ptr<BlockingCall> start_invalidation(fs::InodeNumber inode,
                                                   std::vector<Range> ranges);
  Task<void> wait_for_running_reads(fs::InodeNumber inode);
  Task<void> wait_for_revoke(fs::InodeNumber inode);
  Task<bool> invalidate_own(fs::InodeNumber inode, std::vector<PageGate::OwnRange> ranges);
  void note_contention(fs::InodeNumber inode);
  void want_discard(fs::InodeNumber inode);
  Task<void> discard_while_wanted(fs::InodeNumber inode);
  Task<void> look_after_hole(fs::InodeNumber inode);

  KernelState& kernel_;
  RequestGates& gates_;
  KernelSizes& sizes_;
  NewFiles new_files_;
  PendingWrites pending_writes_;
  std::multiset<fs::InodeNumber> settling_;
  std::map<fs::InodeNumber, bool> to_discard_;  // true: another discard() has to begin
  std::set<fs::InodeNumber> discard_at_release_;
  std::map<fs::InodeNumber, bool> holes_;  // true: a page was written back
  Event changed_;                          // of `settling_` or `to_discard_`
};

}  // namespace plumeria::fuse
