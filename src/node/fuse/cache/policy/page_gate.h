// Decides, for one inode, which requests wait while its lock is revoked, which are answered under
// that lock, and which pages must be invalidated (docs/design/kernel.md, "Revoking pages"). Does no
// I/O and reads no clock: events go in, decisions come out.
//
//   open ── hold() ──► held ── begin_drop() ──► dropping ── end_drop() ──► held
//                        └────────────── release() ──► open
//
// A READ, and a WRITE of a part of a page, keep pages locked in the kernel, and an invalidation
// waits for those. If such a request waited for the next lock, the revoke would never end. So it is
// kept here, where it can still be answered under the lock that is being revoked.
//
// Requests are named by their numbers (Request::unique).
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "node/fuse/cache/policy/range.h"

namespace plumeria::fuse {

enum class DataKind {
  attributes,    // GETATTR and others that touch no page
  read,          // a READ that fills pages; direct ones do not pass the gate
  write,         // by write(2) through a cached handle, whose bytes are in the pages already
  direct_write,  // by write(2) past the page cache
  writepage,     // of a page that a mapping has made dirty
  truncate,      // SETATTR of the size, or FALLOCATE; no dirty page is sent until it is answered
};

struct DataRequest {
  std::uint64_t unique = 0;
  DataKind kind = DataKind::read;
  Range range;
  bool waits = false;   // for `attributes`: it is not to be answered under a revoked lock
  bool is_due = false;  // set by the gate: it would have been answered but for a WRITE
};

class PageGate {
 public:
  enum class Verdict { run, keep, run_under_revoke };
  // All that a quiet gate knows, if at most the pages [first, end) are cached.
  struct Memory {
    std::uint32_t first = 0, end = 0;
    bool disturbed = false, filled = false;
  };

  PageGate() = default;
  explicit PageGate(const Memory& memory);
  std::optional<Memory> memory() const;

  // Requests. Each that has arrived leaves by withdrawn() or replying(), or is returned to start
  // over.
  //
  // A READ of a page that an earlier WRITE changes is kept until that WRITE is done. Otherwise the
  // page would lack its bytes, and a store into it would bring the old ones back.
  Verdict arrives(const DataRequest& request);
  // A WRITE is done. Returns the READs that waited for it. Without a revoke they start over;
  // otherwise they are to be answered under the revoked lock.
  std::vector<std::uint64_t> written(const DataRequest& request);
  // The request did nothing, because the lock was revoked before it could be used.
  void withdrawn(const DataRequest& request);
  // The kernel has had an early reply, and has unlocked the request's pages. A request that is kept
  // leaves now, and then the result is true.
  bool killed(std::uint64_t unique);
  void replying(const DataRequest& request);

  // A revoke. Except for release(), the requests returned are to be answered under its lock.
  //
  void hold();
  // Returns what is answered before the first invalidation: dirty pages, WRITEs whose bytes others
  // may have read, and requests that tell the kernel a size. `reads`: READs may be answered, now
  // and later. `changes`: the lock is exclusive, so that changes may be answered too.
  std::vector<std::uint64_t> begin_drop(bool reads, bool changes);
  // The ranges to invalidate first: `everything`, or what the answers have touched.
  std::vector<Range> begin_invalidation(bool everything);
  // WRITEs that have come since, whose bytes others may have read before the invalidation.
  std::vector<std::uint64_t> seen_writes();
  // The invalidation makes no progress. Returns the first kind that is kept: READs, truncations,
  // WRITEs.
  std::vector<std::uint64_t> blocked();
  std::vector<std::uint64_t> blocked_reads();
  std::vector<std::uint64_t> blocked_truncations();
  // What is to be invalidated again, because requests were answered since the last call.
  std::vector<Range> next_round();
  void end_drop();
  // Returns all that is still kept. It starts over, and asks for the lock again.
  std::vector<std::uint64_t> release();

  // A drop without a revoke, as at the end of a lease. It may run beside a revoke, whose
  // restrictions then apply, and which alone may begin invalidations and ask for rounds.
  std::vector<std::uint64_t> begin_forgetting();
  void end_forgetting();
  // For when READs may never be answered: all pages but those that requests have locked.
  std::vector<Range> invalidate_around_requests();
  // Those of the rest that may be cached all the same. A WRITE locks its last page at most.
  std::vector<Range> cached_under_requests() const;
  // While a drop is late, no kept READ is answered beside one that is running. The drop may wait
  // for that one beyond the lease, and would not come back to the new pages. It ends with the drop.
  void set_late(bool is_late) { is_late_ = is_late; }

  // A WRITE's own pages.
  //
  struct OwnRange {
    Range range;
    bool may_wait_for_reply = false;  // The WRITE itself may have this page locked.
  };
  // The pages to invalidate between the end of a WRITE and its reply. An append may have gone
  // elsewhere than the kernel expected.
  std::vector<OwnRange> invalidate_before_reply(const DataRequest& request, Range where_it_went);
  // Those pages are invalidated. `fills_before` is fills() from before that began.
  void invalidated(Range pages, std::uint32_t fills_before);
  std::uint32_t fills() const { return fills_; }
  // The WRITE has failed. The kernel may leave its bytes in the pages.
  void failed(const DataRequest& request);
  // The kernel may drop pages by itself now, with bytes that a write(2) has just put there.
  void disturb() { disturbed_ = true; }
  // No write is under way, so none has met an invalidation that is over. `drops_pages`: the kernel
  // invalidates the pages of a direct write before it sends the WRITE.
  void no_write_has_begun(bool drops_pages) {
    disturbed_ = drops_ > 0;
    filled_ = filled_ && !drops_pages;
  }
  // The kernel is given these bytes without having asked. Requires: quiet().
  void stored(Range range) { fill(pages_touched(range)); }

  bool holding() const { return holds_ > 0; }
  // Whether requests that arrive now are kept from asking for the lock.
  bool keeps_back() const;
  // Whether a kept request is going to ask for the lock exclusively.
  bool keeps_write() const;
  bool dropping() const { return drops_ > 0; }
  bool dropping_for_revoke() const { return dropping_for_revoke_; }
  // Whether READs may be answered under the lock that is being revoked.
  bool may_read() const { return drops_ > 0 && may_read_; }
  // Whether a READ was answered since hold().
  bool was_read_late() const { return read_late_; }
  // Whether a write(2) has put bytes into pages that the file does not have yet.
  bool writing() const { return !writes_.empty(); }
  bool reading() const { return !reads_.empty(); }
  const std::vector<DataRequest>& reads() const { return reads_; }  // kept or running
  bool may_have_cached(Range range = Range()) const { return cached_.overlaps(range); }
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
  RangeSet cached_;                  // what READs and WRITEs may have left in the page cache
  RangeSet touched_;                 // by answers since the current drop began
  std::uint32_t holds_ = 0, drops_ = 0, fills_ = 0;
  // Requests that have arrived and not left, and those of them that go through the page cache.
  std::uint32_t under_way_ = 0, paged_under_way_ = 0;
  bool dropping_everything_ = false, dropping_for_revoke_ = false;
  bool is_late_ = false;
  bool may_read_ = true, may_change_ = true;  // false only from a revoke's drop to its release
  bool read_late_ = false;
  bool disturbed_ = false;  // a page invalidation began or ended since the last WRITE's reply
  bool filled_ = false;     // there may be pages that the kernel leaves at a direct write
};

}  // namespace plumeria::fuse
