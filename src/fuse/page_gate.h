// Decides, for one inode, what happens to GETATTR, READ, WRITE and truncating SETATTR requests
// while its lock is given up, and what the kernel must be told to forget. Does no I/O and reads no
// clock: events go in, decisions come out (docs/kernel.md, "Giving up pages").
//
// States      open ── hold() ──► held ── begin_drop() ──► dropping ── end_drop() ──► held
//                                  └────────────── release() ──► open
//
// Why requests are kept  A request that is parked on a lock may hold page locks in the kernel (a
// READ, or a WRITE of part of a page), and the invalidation waits for those. If it were answered
// only after the lock came back, the invalidation that gives the lock up would wait for ever. So it
// is kept here, where it can still be answered under the lock that is being given up.
//
// Order  The kernel has copied a write(2) into its page before it sends the WRITE. If that page
// goes meanwhile, and somebody wants it back, his READ is kept until the WRITE is done: a store
// into a page without its bytes would bring the whole page back over them.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "fuse/wire.h"

namespace plumeria::fuse {

// Bytes of a file, [begin, end). `no_end`: to the end of whatever there is.
struct Range {
  static constexpr std::uint64_t no_end = ~0ull;
  std::uint64_t begin = 0;
  std::uint64_t end = no_end;

  bool empty() const { return begin >= end; }
  bool operator==(const Range&) const = default;
};

// The pages that `range` touches, and those that it covers wholly.
Range pages_touched(Range range);
Range pages_covered(Range range);

// A few disjoint ranges in order; beyond the limit of their number it remembers more than it was
// told, never less.
class RangeSet {
 public:
  static constexpr std::size_t limit = 32;

  void add(Range range);
  void remove(Range range);
  void clear() { ranges_.clear(); }
  bool empty() const { return ranges_.empty(); }
  bool overlaps(Range range) const;
  const std::vector<Range>& ranges() const { return ranges_; }

 private:
  std::vector<Range> ranges_;
};

enum class DataKind {
  attributes,  // GETATTR; touches no pages
  read,
  write,         // by write(2): its page is in the kernel's cache before we see the request
  direct_write,  // by write(2) past the kernel's cache: of O_DIRECT, and of handles that append
  writepage,     // of a dirty page of a mapping; holds nothing that anybody waits for but itself
  truncate,      // SETATTR of the size; the kernel sends no dirty pages until it is answered
};

struct DataRequest {
  std::uint64_t unique = 0;
  DataKind kind = DataKind::read;
  Range range;
  bool waits = false;  // attributes: not to be answered under a lock that goes, but by pass_all()
  bool is_direct = false;  // read: into the caller's buffer, past the kernel's cache
  bool is_due = false;     // the gate's: it would have been answered but for a WRITE
};

class PageGate {
 public:
  enum class Verdict { run, keep, run_under_revoke };
  // What a quiet gate knows, if it is no more than this: pages [first, end) may be cached.
  struct Memory {
    std::uint32_t first = 0, end = 0;
    bool disturbed = false, filled = false;
  };

  PageGate() = default;
  explicit PageGate(const Memory& memory);
  std::optional<Memory> memory() const;

  Verdict arrives(const DataRequest& request);
  // A WRITE has been done. Returns READs that waited for it: without a revoke they start over; else
  // they are answered under the lock that goes, if they would have been without the WRITE.
  std::vector<std::uint64_t> written(const DataRequest& request);
  // A request that ran did nothing, because the lock went before it could use it; it arrives again.
  void withdrawn(const DataRequest& request);

  void hold();
  // Returns what has been kept so far and is answered before the first invalidation: mapped dirty
  // pages, WRITEs (whose bytes are in the kernel's pages, where others of this mount may have read
  // them), and what tells the kernel a size. (It ignores a size that it asked for before an
  // invalidation and is told after it; see docs/kernel.md, "Sizes".) `reads`: READs too, now and
  // later; not under a shared lock that a writer has here, because their pages could be stored
  // into. `changes`: the lock that goes is held exclusively, so that what changes the file may be
  // answered under it as well.
  std::vector<std::uint64_t> begin_drop(bool reads, bool changes);
  // A drop for the end of a lease. It allows all, but what a revoke beside it does not; and while
  // that one's drop runs, it must not begin or end an invalidation, nor ask for a round.
  std::vector<std::uint64_t> begin_forgetting();
  void end_forgetting();
  // Between these two, everything is answered under the exclusive lock that goes, until so many
  // bytes were written: nothing else bounds them there. Returns what was kept.
  static constexpr std::uint64_t passing_bytes_max = 8u << 20;
  std::vector<std::uint64_t> pass_all();
  void end_passing() { passing_bytes_ = 0; }
  bool passing() const { return passing_bytes_ > 0; }
  // WRITEs that came since, whose pages others may have read until they were invalidated.
  std::vector<std::uint64_t> seen_writes();
  // Those have been answered. The ranges to invalidate: `everything`, or what they touched.
  std::vector<Range> begin_invalidation(bool everything);
  // The invalidation makes no progress: the kept requests to answer under the lock, first those
  // that hold up others. Empty if none of ours blocks it.
  std::vector<std::uint64_t> blocked();
  // The same, but one kind only.
  std::vector<std::uint64_t> blocked_reads();
  std::vector<std::uint64_t> blocked_truncations();
  // What is to be invalidated again, because requests were answered since the last call.
  std::vector<Range> next_round();
  void end_drop();
  // For when READs may never be answered, and so would stop an invalidation: all pages but those
  // that requests have locked.
  std::vector<Range> invalidate_around_requests();
  // Those of them that may be cached all the same: a WRITE locks its last page at most, and a
  // direct READ none.
  std::vector<Range> cached_under_requests() const;
  bool keeps_write() const;  // or what asks to let one in
  // Everything that is still kept: it starts over.
  std::vector<std::uint64_t> release();

  // A request's reply is about to be sent. Every request that arrived is told here once.
  void replying(const DataRequest& request);
  // The kernel is given these bytes without having asked. Requires: quiet().
  void stored(Range range) { fill(pages_touched(range)); }
  // A WRITE is done and its reply not yet sent: the pages that must be invalidated before that. The
  // kernel keeps the last one locked if it was not cached and is written in part only;
  // `may_wait_for_reply` says so.
  struct OwnRange {
    Range range;
    bool may_wait_for_reply = false;
  };
  std::vector<OwnRange> invalidate_before_reply(const DataRequest& request, Range where_it_went);

  // A WRITE has failed. Linux 7.3 leaves its bytes in the pages, so they are invalidated, too.
  void failed(const DataRequest& request);
  // The kernel may be about to cut pages off: what a WRITE puts into them may be lost.
  void disturb() { disturbed_ = true; }
  // No write(2) has begun before now, so none has met an invalidation that is over.
  void no_write_has_begun() { disturbed_ = drops_ > 0; }
  // Nor a direct one, and the kernel is one that drops the pages of such a write before it sends
  // the WRITE: what it has been given until now will be gone there.
  void direct_writes_will_drop() { filled_ = false; }

  std::string description() const;  // for a log line

  bool holding() const { return holds_ > 0; }
  // Requests that arrive do not ask for the lock.
  bool keeps_back() const;
  // A READ was answered since the lock began to go.
  bool was_read_late() const { return read_late_; }
  // A write(2) has put bytes into pages, and they are not ordered yet.
  bool writing() const { return !writes_.empty(); }
  bool reading() const { return !reads_.empty(); }
  bool dropping_for_revoke() const { return dropping_for_revoke_; }
  bool dropping() const { return drops_ > 0; }
  // Whether READs may be answered under a lock that is given up now.
  bool may_read() const { return drops_ > 0 && may_read_; }
  // Whether the kernel may have pages of this file, or is sending any.
  bool may_have_pages() const { return !cached_.empty() || data_under_way_ > 0; }
  bool may_have_cached(Range range = Range()) const { return cached_.overlaps(range); }
  // Nothing is known of this inode that a new PageGate would not know.
  bool idle() const { return quiet() && cached_.empty() && !disturbed_; }
  // No request and no revoke is under way.
  bool quiet() const { return under_way_ == 0 && holds_ == 0 && drops_ == 0 && writes_.empty(); }

 private:
  std::vector<std::uint64_t> take(std::optional<DataKind> kind);  // nothing: all
  bool is_after_a_write(const DataRequest& request) const;
  void leaves(const DataRequest& request);
  void fill(Range pages);

  std::vector<DataRequest> kept_;
  std::vector<DataRequest> writes_;  // arrived and not yet done
  std::vector<DataRequest> reads_;   // arrived and not yet replied
  RangeSet cached_;                  // what READs and WRITEs may have left in the page cache
  RangeSet touched_;                 // by answers since the current drop began
  std::uint32_t holds_ = 0;
  std::uint32_t drops_ = 0;
  // Arrived and not yet replied, the kept ones included; and those but GETATTRs.
  std::uint32_t under_way_ = 0, data_under_way_ = 0;
  bool dropping_everything_ = false, dropping_for_revoke_ = false;
  bool may_read_ = true, may_change_ = true;  // false only from a revoke's drop to its release
  std::uint64_t passing_bytes_ = 0;           // that may still be written
  bool read_late_ = false;
  bool disturbed_ = false;  // a page invalidation began or ended since the last WRITE's reply
  bool filled_ = false;     // the kernel got pages since direct_writes_will_drop()
};

}  // namespace plumeria::fuse
