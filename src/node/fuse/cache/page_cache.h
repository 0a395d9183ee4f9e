// Invalidates the kernel's cached pages (docs/design/kernel.md, "Revoking pages"). The PageGate of
// each file decides; this class acts. There are three occasions:
//
// - A revoke *drops* all pages of the file.
// - A *discard* does the same without a revoke, because the pages may differ from the file.
// - A WRITE has those pages invalidated that may lack its bytes, before it is answered.
//
// Threads    The executor's. Invalidations, which can sleep in the kernel, run in the thread pool.
// Ownership  Borrows the arguments of its constructor.
// Errors     If the kernel refuses an invalidation, that is logged, and the invalidation is
//            repeated. Pages never time out, so a stale one would otherwise stay for good.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <map>
#include <optional>
#include <set>
#include <vector>

#include "node/fuse/cache/appends.h"
#include "node/fuse/cache/kernel_sizes.h"
#include "node/fuse/cache/policy/new_files.h"
#include "node/fuse/cache/policy/pending_writes.h"
#include "node/fuse/cache/request_gates.h"
#include "node/mount/kernel_cache.h"

namespace plumeria::fuse {

class PageCache {
 public:
  PageCache(KernelState& kernel, RequestGates& gates, KernelSizes& sizes, Appends& appends);

  // The three steps of a revoke, and the next grant, as mount/kernel_cache.h describes them. drop()
  // returns true if it has invalidated pages, with which the kernel invalidates the attributes too.
  void hold(fs::InodeNumber inode) { gates_[inode].hold(); }
  Task<bool> drop(fs::InodeNumber inode, mount::Invalidation what);
  void release(fs::InodeNumber inode);
  void granted(fs::InodeNumber inode, bool is_intact);

  // Invalidates all pages and the attributes of the file without a revoke. Processes on this
  // machine may go on writing meanwhile.
  Task<void> discard(fs::InodeNumber inode);
  // Starts a discard() in the background, because the pages have bytes that the file does not have,
  // as after a failed write-back. If a revoke is under way, the discard begins after it.
  void discard_soon(fs::InodeNumber inode);
  // Discards pages that have stayed from before a revoke and may be stale (RetainedPages), and
  // waits until that is done. Requires: a handle of the file is being opened, and nothing is
  // pinned.
  Task<void> discard_retained(fs::InodeNumber inode);
  // Whether a discard that one of these two has started is unfinished.
  bool is_discarding(fs::InodeNumber inode) const { return to_discard_.contains(inode); }
  Task<void> wait_until_discarded(fs::InodeNumber inode);
  // Invalidates these pages; the kernel writes dirty ones back first. Unlike a drop, this answers
  // no kept request that may be blocking it.
  Task<void> invalidate(fs::InodeNumber inode, std::vector<Range> ranges);
  // Calls invalidate() for the pages of `range`, unless the kernel is known to have none of them.
  Task<void> flush(fs::InodeNumber inode, Range range);
  // Whether a mapping on this machine may have made pages dirty.
  bool may_have_dirty_pages(fs::InodeNumber inode);
  // Has the kernel write the file's dirty pages back, and waits for those WRITEs. The pages stay
  // cached, unless no thread can open the file. Before Linux 6.16 it may miss some WRITEs that the
  // kernel has not sent yet. So there `must_be_complete` makes it invalidate the pages instead.
  Task<void> write_back(fs::InodeNumber inode, bool must_be_complete = true);
  // Waits until the WRITEs of pages that the kernel has sent are answered: of one file, or of all.
  Task<void> wait_for_sent_pages(std::optional<fs::InodeNumber> inode);
  // The kernel reports a failed write-back to the first caller that waits for it. If that was the
  // thread of write_back(), this returns the error in its place, once.
  Status report_taken_error(fs::InodeNumber inode);
  // Whether a drop has been asleep for a while, although it has answered all that it may.
  bool is_stuck(fs::InodeNumber inode) const { return stuck_.contains(inode); }

  // To be called between the end of a WRITE and its reply. Invalidates the pages that may lack its
  // `bytes`, which were written to the range `where_it_went` of the file. Returns false if the
  // system has refused a thread for that. The WRITE must then fail, because readers could miss it.
  Task<bool> after_write(const Turn& turn, Range where_it_went, SharedBytes bytes);
  // For a direct WRITE, before after_write(). If a reload has lowered the kernel's size, waits
  // until the kernel has cut off the pages beyond it. The file is_settling() meanwhile.
  Task<void> wait_for_cut(fs::InodeNumber inode);
  // Invalidates these pages at the end of the file, and lets their readers run. It does not wait
  // beyond a page that an unanswered READ has locked.
  Task<void> invalidate_tail(fs::InodeNumber inode, Range range);
  // To be called before the reply to a failed WRITE. Invalidates pages that may have its bytes.
  Task<void> after_failed_write(const Turn& turn);
  // Whether a WRITE is still invalidating its pages. No reply may reveal the file's new size during
  // that time, because a reader would then look for the new bytes in the stale pages.
  bool is_settling(fs::InodeNumber inode) const { return settling_.contains(inode); }
  Task<void> wait_until_settled(fs::InodeNumber inode);
  // To be called before the reply to a FALLOCATE that has zeroed a part of a page. The kernel
  // zeroes that part of its cached page after the reply, and does not mark the page dirty. If a
  // mapping stores into that part, and the page is written back before the kernel zeroes it, the
  // file has the stored bytes and the page does not. So the file's pages are discarded if
  // page_written_back() is called during that time.
  void watch_partial_hole(fs::InodeNumber inode);
  void page_written_back(fs::InodeNumber inode);

  // To be called before the reply to an OPEN or CREATE, and before that to a RELEASE.
  void opened(fs::InodeNumber inode, fs::HandleId handle, std::uint32_t flags, std::uint32_t uid);
  void closed(fs::InodeNumber inode, fs::HandleId handle);
  void written(fs::InodeNumber inode);  // for each WRITE
  void forget(fs::InodeNumber inode) { revokes_.erase(inode), taken_errors_.erase(inode); }

  NewFiles& new_files() { return new_files_; }
  PendingWrites& pending_writes() { return pending_writes_; }

 private:
  // `is_revoke`: the file's lock is being revoked, and is still held. It is false for discard().
  Task<bool> drop(fs::InodeNumber inode, mount::Invalidation what, bool is_revoke);
  Task<bool> invalidate_in_rounds(fs::InodeNumber inode, std::vector<Range> ranges, bool is_revoke);
  Task<void> write_back_in_batches(fs::InodeNumber inode);
  // Returns false if the kernel does not have the inode. With `unblocks`, it answers the kept
  // requests that block the invalidation.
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
  Appends& appends_;
  NewFiles new_files_;
  PendingWrites pending_writes_;
  std::multiset<fs::InodeNumber> settling_;
  std::map<fs::InodeNumber, bool> to_discard_;  // true: a further discard() still has to begin
  std::set<fs::InodeNumber> discard_at_release_, stuck_;
  std::map<fs::InodeNumber, Errc> taken_errors_;
  // The files under watch_partial_hole(). The value is true once a page has been written back.
  std::map<fs::InodeNumber, bool> holes_;
  // How often each file with an O_RDWR handle has lost its pages since this mount has written it.
  std::map<fs::InodeNumber, std::uint32_t> revokes_;
  Event changed_;  // notified when a file leaves `settling_` or `to_discard_`
};

}  // namespace plumeria::fuse
