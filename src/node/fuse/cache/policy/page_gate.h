// The *gate* of one file, through which its requests pass. It decides which requests wait while the
// file's lock is being revoked, which are still answered under that lock, and which pages must be
// invalidated (docs/design/kernel.md, "Revoking pages"). Does no I/O and reads no clock.
//
// The gate prevents this deadlock:
//
//   caller                           daemon
//   locks a page, sends READ ──────► the READ waits until the lock has been granted again
//                                    the revoke invalidates the pages, and waits for that page
//
// A WRITE of a part of a page keeps its page locked too. So during a revoke, requests do not ask
// for the lock, but are *kept* at the gate. If the invalidation is blocked, kept requests are
// answered under the lock that is being revoked. The pages that those answers have touched are
// invalidated in a further *round*. All rounds of one revoke together are its *drop*.
//
//   open ── hold() ──► held ── begin_drop() ──► dropping ── end_drop() ──► held
//                        └────────────── release() ──► open
//
// A gate is *disturbed* if an invalidation may have removed a page into which a write(2) had
// already copied its bytes. A READ may then have refilled that page with older bytes. So at a
// disturbed gate a WRITE has its own pages invalidated before its reply.
//
// Methods that return a vector of numbers return requests, by their Request::unique, which are no
// longer kept from then on. Every Range is in bytes of the file, also where it stands for pages.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "node/fuse/cache/policy/range.h"

namespace plumeria::fuse {

enum class DataKind {
  attributes,    // GETATTR, and other requests that touch no page
  read,          // a READ that fills pages; direct READs do not pass the gate
  write,         // a write(2) through a cached handle; its bytes are in the pages already
  direct_write,  // a write(2) that bypasses the page cache
  writepage,     // the write-back of a page that a mapping has made dirty
  truncate,      // SETATTR of the size, or FALLOCATE; the kernel holds dirty pages back meanwhile
};

struct DataRequest {
  std::uint64_t unique = 0;
  DataKind kind = DataKind::read;
  Range range;
  // Only for the kind `attributes`: the request must not be answered under a lock that is being
  // revoked, and waits for the next grant.
  bool waits = false;
  // The gate sets this for a kept READ that the drop wants answered, but that still has to wait for
  // an earlier WRITE to the same pages.
  bool is_due = false;
};

class PageGate {
 public:
  // What a request does when it arrives: it takes the lock as usual, waits at the gate, or is
  // answered at once under the lock that is being revoked.
  enum class Verdict { run, keep, run_under_revoke };
  // The compact form of a gate. The cached pages lie within the page numbers [first, end).
  struct Memory {
    std::uint32_t first = 0, end = 0;
    // The values of `disturbed_` and `filled_` below.
    bool disturbed = false, filled = false;
  };

  PageGate() = default;
  explicit PageGate(const Memory& memory);
  // Returns nothing unless the gate is quiet() and its cached pages fit into one such range.
  std::optional<Memory> memory() const;

  // ---- Requests ----
  // A request that has arrived leaves again by withdrawn(), killed() or replying(), or by being
  // told to start over. To start over means to call arrives() again. A cached WRITE also needs
  // written(), because it counts as unfinished until then, even if it has left.
  //
  // Even without a revoke, a READ is kept while an earlier cached WRITE to one of its pages is not
  // done. Otherwise the READ would fill the page without the WRITE's bytes. A store into a mapping
  // could then make that page dirty, and its write-back would undo the WRITE.
  Verdict arrives(const DataRequest& request);
  // Records that a WRITE is done, and returns the READs that were waiting for it. If the gate is
  // open they start over. If it is held they are to be answered under the lock that is being
  // revoked.
  std::vector<std::uint64_t> written(const DataRequest& request);
  // The request leaves without a reply, for example because a revoke began before it had the lock.
  void withdrawn(const DataRequest& request);
  // The request's caller was killed and has had an early reply, at which the kernel has unlocked
  // the request's pages. If the request is kept, it leaves now, and the result is true.
  bool killed(std::uint64_t unique);
  // The request leaves with its reply. The gate records which pages the kernel may have afterwards.
  void replying(const DataRequest& request);

  // ---- A revoke ----
  // The requests that these methods return are to be answered under the lock that is being revoked.
  // Only those of release() start over instead.
  //
  // Closes the gate. Holds are counted, and each needs its release().
  void hold();
  // Begins the drop, and returns the kept requests to answer before the first invalidation:
  // requests for attributes, READs, write-backs of dirty pages, and the WRITEs of seen_writes().
  // `reads`: READs may be answered during this drop.
  // `changes`: the lock is held exclusively, so WRITEs and truncations may be answered too.
  std::vector<std::uint64_t> begin_drop(bool reads, bool changes);
  // Returns the ranges for the first round: the whole file if `everything` is set, and otherwise
  // the pages that answers have touched since the drop began.
  std::vector<Range> begin_invalidation(bool everything);
  // Returns the kept cached WRITEs, if changes may be answered. Their bytes are in the page cache
  // already, where other processes may have read them. So they must take effect under this lock.
  std::vector<std::uint64_t> seen_writes();
  // Returns the kept direct WRITEs that begin or end at `offset`, if changes may be answered.
  std::vector<std::uint64_t> direct_writes_at(std::uint64_t offset);
  // For an invalidation that makes no progress: returns the kept requests that may be blocking it.
  // Those are the READs; if there are none, the truncations; and failing those, the cached WRITEs.
  std::vector<std::uint64_t> blocked();
  // The first two steps of blocked(), each by itself.
  std::vector<std::uint64_t> blocked_reads();
  std::vector<std::uint64_t> blocked_truncations();
  // Returns the ranges for the next round, which are the pages that answers have touched since the
  // last round began. The drop can end when there are none.
  std::vector<Range> next_round();
  void end_drop();
  // Ends one hold(). The last one opens the gate, and returns all requests that are still kept.
  // They start over, and so ask for the lock again.
  std::vector<std::uint64_t> release();

  // Begin and end a drop that belongs to no revoke, as at the end of a lease. They have nothing to
  // do with FORGET. The result is that of begin_drop(). Such a drop may overlap the drop of a
  // revoke. The revoke's `reads` and `changes` then apply to both, and only the revoke may call
  // begin_invalidation() and next_round(). Requires: the gate is held.
  std::vector<std::uint64_t> begin_forgetting();
  void end_forgetting();
  // Returns the whole file except for the pages of unanswered READs and unfinished cached WRITEs,
  // and disturbs the gate. It is for an outage, in which those pages may stay locked indefinitely.
  std::vector<Range> invalidate_around_requests();
  // Returns the pages of those WRITEs. They may be readable although invalidate_around_requests()
  // leaves them out, because a WRITE keeps at most its last page locked.
  std::vector<Range> cached_under_requests() const;
  // A drop is *late* when the lease is about to end. No kept READ is then answered while another
  // READ is running. The drop may have to wait for the running READ beyond the end of the lease,
  // and the pages of the answered one would stay cached all that time. The end of the drop resets
  // this.
  void set_late(bool is_late) { is_late_ = is_late; }

  // ---- The pages that a WRITE has changed ----
  struct OwnRange {
    Range range;
    // The WRITE itself may have this page locked. An invalidation would then sleep until the WRITE
    // is answered, so the reply must not wait for it.
    bool may_wait_for_reply = false;
  };
  // Returns the pages that may lack the bytes of a finished WRITE, and must be invalidated before
  // its reply. `where_it_went` is the range of the file that was really written. For an append that
  // can differ from the request's range, because another mount may have changed the size.
  std::vector<OwnRange> invalidate_before_reply(const DataRequest& request, Range where_it_went);
  // Records that these pages have been invalidated. `fills_before` is the value that fills() had
  // before the invalidation began. If any page was filled since, the pages still count as cached.
  void invalidated(Range pages, std::uint32_t fills_before);
  // A counter that grows whenever the gate records that pages may have been filled.
  std::uint32_t fills() const { return fills_; }
  // Records that a WRITE has failed. The kernel may leave its bytes in the cached pages.
  void failed(const DataRequest& request);
  // Disturbs the gate, because pages may be removed now by something other than this gate's drop.
  void disturb() { disturbed_ = true; }
  // For the OPEN of a file that has no writable handle. No write(2) can be under way, so the
  // invalidations that are over no longer disturb the gate. `drops_pages`: the kernel can be relied
  // on to invalidate the present pages itself before it sends a direct WRITE to them.
  void no_write_has_begun(bool drops_pages) {
    disturbed_ = drops_ > 0;
    filled_ = filled_ && !drops_pages;
  }
  // Records that the daemon puts these bytes into the page cache by a notification. Requires:
  // quiet().
  void stored(Range range) { fill(pages_touched(range)); }

  bool holding() const { return holds_ > 0; }
  // Whether a request that arrives now is kept from asking for the lock. It equals holding(),
  // unless a test has planted a fault.
  bool keeps_back() const;
  // Whether a cached or direct WRITE is kept, or a request that has DataRequest::waits set.
  bool keeps_write() const;
  bool dropping() const { return drops_ > 0; }
  bool dropping_for_revoke() const { return dropping_for_revoke_; }
  // Whether READs may be answered under the lock that is being revoked.
  bool may_read() const { return drops_ > 0 && may_read_; }
  // Whether a READ has been answered since hold(). Its caller may not have used the pages yet. This
  // is independent of set_late().
  bool was_read_late() const { return read_late_; }
  // Whether a cached WRITE is unfinished, so that pages have bytes which the file does not have
  // yet.
  bool writing() const { return !writes_.empty(); }
  bool reading() const { return !reads_.empty(); }
  const std::vector<DataRequest>& reads() const { return reads_; }  // kept or running
  bool may_have_cached(Range range = Range()) const { return cached_.overlaps(range); }
  // An upper bound for the bytes of the cached pages.
  std::uint64_t cached_bytes() const;
  // Whether pages may be cached, or be on their way to or from the kernel.
  bool may_have_pages() const { return !cached_.empty() || paged_under_way_ > 0; }
  // No request and no revoke is under way.
  bool quiet() const { return under_way_ == 0 && holds_ == 0 && drops_ == 0 && writes_.empty(); }
  // The gate knows nothing that a new one would not know.
  bool idle() const { return quiet() && cached_.empty() && !disturbed_; }
  std::string description() const;  // for a log line

 private:
  std::vector<std::uint64_t> take(DataKind kind);
  bool is_after_a_write(const DataRequest& request) const;
  void leaves(const DataRequest& request);
  void fill(Range pages);

  std::vector<DataRequest> kept_;
  std::vector<DataRequest> writes_;  // arrived and not yet done
  std::vector<DataRequest> reads_;   // arrived and not yet replied
  RangeSet cached_;                  // the pages that the kernel may have cached
  RangeSet touched_;  // the pages that answers have touched since the last round began
  std::uint32_t holds_ = 0, drops_ = 0, fills_ = 0;
  // How many requests have arrived and not left, and how many of those use the page cache.
  std::uint32_t under_way_ = 0, paged_under_way_ = 0;
  bool dropping_everything_ = false, dropping_for_revoke_ = false;
  bool is_late_ = false;
  // The arguments of begin_drop(). Both are false from end_drop() on, and true again after
  // release().
  bool may_read_ = true, may_change_ = true;
  bool read_late_ = false;
  bool disturbed_ = false;  // The reply to a cached WRITE resets it, unless a drop is running.
  // Pages may have been filled at a time when the kernel's own invalidation before a direct WRITE
  // would miss them.
  bool filled_ = false;
};

}  // namespace plumeria::fuse
