#include "node/fuse/cache/policy/page_gate.h"

#include <absl/strings/str_cat.h>

#include <algorithm>

#include "node/fuse/page_size.h"
#include "runtime/base/check.h"
#include "runtime/base/testing/fault.h"

namespace plumeria::fuse {

namespace {

bool uses_pages(const DataRequest& request) {
  return request.kind != DataKind::attributes && request.kind != DataKind::direct_write;
}

}  // namespace

PageGate::PageGate(const Memory& memory) : disturbed_(memory.disturbed), filled_(memory.filled) {
  cached_.add({memory.first * page_size, memory.end * page_size});
}

std::optional<PageGate::Memory> PageGate::memory() const {
  if (!quiet() || cached_.ranges().size() > 1) return {};
  const Range cached = cached_.empty() ? Range{0, 0} : cached_.ranges().front();
  if (cached.end / page_size > UINT32_MAX) return {};
  return Memory{static_cast<std::uint32_t>(cached.begin / page_size),
                static_cast<std::uint32_t>(cached.end / page_size), disturbed_, filled_};
}

bool PageGate::keeps_back() const {
  return holding() && !planted(Fault::fuse_parked_request_blocks_revoke);
}

PageGate::Verdict PageGate::arrives(const DataRequest& request) {
  ++under_way_;
  if (uses_pages(request)) ++paged_under_way_;
  if (request.kind == DataKind::read) reads_.push_back(request);
  const auto is_it = [&](const DataRequest& r) { return r.unique == request.unique; };
  if (request.kind == DataKind::write && std::none_of(writes_.begin(), writes_.end(), is_it)) {
    writes_.push_back(request);
  }
  if (request.kind == DataKind::read && is_after_a_write(request)) {
    kept_.push_back(request);
    return Verdict::keep;
  }
  if (!keeps_back()) return Verdict::run;
  const bool at_once = request.kind == DataKind::writepage ||
                       (request.kind == DataKind::attributes && !request.waits);
  if (drops_ > 0 && at_once) return Verdict::run_under_revoke;
  kept_.push_back(request);
  return Verdict::keep;
}

void PageGate::leaves(const DataRequest& request) {
  CHECK(under_way_ > 0);
  --under_way_;
  if (!uses_pages(request)) return;
  CHECK(paged_under_way_ > 0);
  --paged_under_way_;
  std::erase_if(reads_, [&](const DataRequest& read) { return read.unique == request.unique; });
}

// Whether an unfinished cached WRITE to one of the request's pages was made before the request. The
// kernel numbers its requests in the order in which it makes them.
bool PageGate::is_after_a_write(const DataRequest& request) const {
  const Range pages = pages_touched(request.range);
  return std::any_of(writes_.begin(), writes_.end(), [&](const DataRequest& write) {
    return write.unique < request.unique && pages_touched(write.range).overlaps(pages);
  });
}

std::vector<std::uint64_t> PageGate::written(const DataRequest& request) {
  std::erase_if(writes_, [&](const DataRequest& r) { return r.unique == request.unique; });
  std::vector<std::uint64_t> free;
  std::erase_if(kept_, [&](const DataRequest& kept) {
    if (is_after_a_write(kept) || (holds_ > 0 && !kept.is_due)) return false;
    free.push_back(kept.unique);
    if (holds_ == 0) leaves(kept);  // It starts over, and will be counted again.
    return true;
  });
  return free;
}

void PageGate::withdrawn(const DataRequest& request) { leaves(request); }

bool PageGate::killed(std::uint64_t unique) {
  const auto kept = std::ranges::find(kept_, unique, &DataRequest::unique);
  if (kept == kept_.end()) return false;
  leaves(*kept);
  kept_.erase(kept);
  return true;
}

void PageGate::hold() { ++holds_; }

std::vector<std::uint64_t> PageGate::begin_drop(bool reads, bool changes) {
  may_read_ = reads;
  may_change_ = changes;
  dropping_for_revoke_ = true;
  return begin_forgetting();
}

std::vector<std::uint64_t> PageGate::begin_forgetting() {
  CHECK(holds_ > 0);
  ++drops_;
  std::vector<std::uint64_t> first;
  for (const DataKind kind : {DataKind::attributes, DataKind::read, DataKind::writepage}) {
    if (kind == DataKind::read && !may_read_) continue;
    const std::vector<std::uint64_t> some = take(kind);
    first.insert(first.end(), some.begin(), some.end());
  }
  const std::vector<std::uint64_t> writes = seen_writes();
  first.insert(first.end(), writes.begin(), writes.end());
  return first;
}

std::vector<std::uint64_t> PageGate::seen_writes() {
  if (!may_change_) return {};
  return take(DataKind::write);
}

std::vector<std::uint64_t> PageGate::direct_writes_at(std::uint64_t offset) {
  std::vector<std::uint64_t> taken;
  std::erase_if(kept_, [&](const DataRequest& request) {
    const bool is_meant = may_change_ && request.kind == DataKind::direct_write &&
                          (request.range.begin == offset || request.range.end == offset);
    if (is_meant) taken.push_back(request.unique);
    return is_meant;
  });
  return taken;
}

std::vector<Range> PageGate::begin_invalidation(bool everything) {
  CHECK(drops_ > 0);
  dropping_everything_ = everything;
  if (!everything) {
    std::vector<Range> touched = next_round();
    if (!touched.empty()) disturbed_ = true;
    return touched;
  }
  disturbed_ = true;
  touched_.clear();
  return {Range()};
}

std::vector<std::uint64_t> PageGate::blocked() {
  CHECK(drops_ > 0);
  std::vector<std::uint64_t> answers = blocked_reads();
  if (answers.empty()) answers = blocked_truncations();
  if (answers.empty() && may_change_) answers = take(DataKind::write);
  return answers;
}

std::vector<std::uint64_t> PageGate::blocked_reads() {
  const auto kept_reads = std::ranges::count(kept_, DataKind::read, &DataRequest::kind);
  if (!may_read() || (is_late_ && kept_reads < std::ssize(reads_))) return {};
  return take(DataKind::read);
}

std::vector<std::uint64_t> PageGate::blocked_truncations() {
  if (!may_change_) return {};
  return take(DataKind::truncate);
}

std::vector<Range> PageGate::next_round() {
  if (planted(Fault::fuse_no_repeat)) return {};
  // The pages of a kept READ are locked and empty, so they cannot be stale. They are left out,
  // because their invalidation would block until that READ is answered, and need yet another round.
  for (const DataRequest& request : kept_) {
    if (request.kind == DataKind::read) touched_.remove(pages_touched(request.range));
  }
  // The pages of a kept WRITE stay in the round, because the WRITE locks only its last page.
  std::vector<Range> again = touched_.ranges();
  touched_.clear();
  return again;
}

void PageGate::end_drop() {
  may_read_ = may_change_ = dropping_for_revoke_ = false;
  end_forgetting();
}

void PageGate::end_forgetting() {
  CHECK(drops_ > 0);
  for (DataRequest& request : kept_) request.is_due = false;
  if (--drops_ == 0) is_late_ = false;
  if (dropping_everything_) {
    disturbed_ = true;
    cached_ = touched_;
    filled_ = true;
  }
  dropping_everything_ = false;
  touched_.clear();
}

std::vector<Range> PageGate::invalidate_around_requests() {
  disturbed_ = true;
  RangeSet pages;
  pages.add(Range());
  for (const auto* requests : {&reads_, &writes_}) {
    for (const DataRequest& request : *requests) pages.remove(pages_touched(request.range));
  }
  return pages.ranges();
}

std::vector<Range> PageGate::cached_under_requests() const {
  std::vector<Range> pages;
  for (const DataRequest& write : writes_) pages.push_back(pages_touched(write.range));
  std::erase_if(pages, [](const Range& range) { return range.empty(); });
  return pages;
}

std::vector<std::uint64_t> PageGate::release() {
  CHECK(holds_ > 0);
  std::vector<std::uint64_t> all;
  if (!dropping_for_revoke_) may_read_ = may_change_ = true;
  if (--holds_ > 0) return all;
  for (const DataRequest& request : kept_) {
    all.push_back(request.unique);
    leaves(request);  // It starts over, and will be counted again.
  }
  kept_.clear();
  read_late_ = false;
  touched_.clear();
  return all;
}

bool PageGate::keeps_write() const {
  return std::ranges::any_of(kept_, [](const DataRequest& request) {
    return request.kind == DataKind::write || request.kind == DataKind::direct_write ||
           request.waits;
  });
}

void PageGate::replying(const DataRequest& request) {
  leaves(request);
  switch (request.kind) {
    case DataKind::attributes:
      return;
    case DataKind::read:
      read_late_ = holds_ > 0;
      fill(pages_touched(request.range));
      break;
    case DataKind::write:
      fill(pages_covered(request.range));
      disturbed_ = drops_ > 0;
      break;
    case DataKind::writepage:
      fill(pages_touched(request.range));
      break;
    case DataKind::direct_write:
    case DataKind::truncate:
      break;
  }
  // While the whole file is being dropped, a page that a WRITE covers only in part needs no further
  // round. The kernel counts such a page as up to date only if a READ has filled it. If that READ
  // was answered during this round, it has added the page to `touched_` itself. If it was answered
  // earlier, the running round invalidates the page.
  const bool in_part = request.kind == DataKind::write && dropping_everything_;
  if (drops_ > 0) {
    touched_.add(in_part ? pages_covered(request.range) : pages_touched(request.range));
  }
}

std::vector<PageGate::OwnRange> PageGate::invalidate_before_reply(const DataRequest& request,
                                                                  Range where_it_went) {
  std::vector<OwnRange> result;
  if (request.kind == DataKind::direct_write) {
    if (!filled_ && where_it_went.begin == request.range.begin) return result;
    // Some kernels invalidate these pages again after the reply, but only when the writer's thread
    // runs. Until then other processes would find the old bytes there, or zeros beyond the old end.
    const Range pages = pages_touched(where_it_went);
    if (!planted(Fault::fuse_append_not_invalidated) && cached_.overlaps(pages)) {
      result.push_back({pages, false});
    }
    return result;
  }
  const bool relocated = where_it_went.begin != request.range.begin;
  if (relocated && planted(Fault::fuse_append_not_invalidated)) return result;
  const bool own = disturbed_ && !planted(Fault::fuse_write_range_not_invalidated);
  if (relocated) {
    // An append has landed elsewhere than the kernel expected, so two ranges are wrong. The kernel
    // has copied the bytes to where it thought the end was. And its page at the true end shows
    // zeros in place of those bytes.
    result.push_back({pages_covered(request.range), false});
    result.push_back({pages_touched(where_it_went), true});
  } else if (own) {
    const Range covered = pages_covered(request.range);
    if (cached_.overlaps(covered)) result.push_back({covered, false});
  }
  if (relocated || own) {
    // The first and the last page may be written only in part. Such a page needs no invalidation if
    // no READ or WRITE can have filled it. It is not up to date then: the kernel keeps it locked
    // until the reply, and reads it from the daemon when it is next needed.
    const Range touched = pages_touched(request.range);
    const Range covered = pages_covered(request.range);
    const Range head{touched.begin, std::min(touched.end, touched.begin + page_size)};
    const Range tail{std::max(touched.begin, touched.end - page_size), touched.end};
    const bool whole_head = !covered.empty() && covered.begin == touched.begin;
    const bool whole_tail = !covered.empty() && covered.end == touched.end;
    if (!whole_head && cached_.overlaps(head)) result.push_back({head, true});
    if (!whole_tail && tail != head && cached_.overlaps(tail)) result.push_back({tail, true});
  }
  std::erase_if(result, [](const OwnRange& r) { return r.range.empty(); });
  return result;
}

void PageGate::failed(const DataRequest& request) {
  fill(pages_covered(request.range));
  disturbed_ = true;
}

void PageGate::fill(Range pages) {
  cached_.add(pages);
  filled_ = true;
  ++fills_;
}

void PageGate::invalidated(Range pages, std::uint32_t fills_before) {
  if (fills_ == fills_before && cached_.ranges().size() < RangeSet::limit) cached_.remove(pages);
}

std::uint64_t PageGate::cached_bytes() const {
  std::uint64_t bytes = 0;
  for (const Range range : cached_.ranges()) bytes += range.end - range.begin;
  return bytes;
}

std::string PageGate::description() const {
  std::size_t reads = 0, writes = 0, truncates = 0;
  for (const DataRequest& request : kept_) {
    reads += request.kind == DataKind::read;
    writes += request.kind == DataKind::write || request.kind == DataKind::direct_write;
    truncates += request.kind == DataKind::truncate;
  }
  return absl::StrCat("kept ", reads, " reads, ", writes, " writes, ", truncates,
                      " truncates; under way ", under_way_, ", drops ", drops_,
                      may_change_ ? " of an exclusive lock" : " of a shared lock");
}

// Takes the kept requests of this kind from the gate, so that they can be answered under the
// revoked lock. A READ that waits for an earlier WRITE stays and is marked as due; written()
// returns it.
std::vector<std::uint64_t> PageGate::take(DataKind kind) {
  std::vector<std::uint64_t> taken;
  std::erase_if(kept_, [&](DataRequest& request) {
    if (request.kind != kind || request.waits) return false;
    request.is_due = request.kind == DataKind::read && is_after_a_write(request);
    if (request.is_due) return false;
    taken.push_back(request.unique);
    return true;
  });
  return taken;
}

}  // namespace plumeria::fuse
