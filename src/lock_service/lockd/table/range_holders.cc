#include "lock_service/lockd/table/range_holders.h"

#include <algorithm>

#include "runtime/base/check.h"
#include "runtime/base/testing/fault.h"

namespace plumeria::lockd {

using lock::LeaseNumber;
using lock::Mode;
using lock::Range;
using lock::Sequence;

RangeHolder* RangeHolders::find(LeaseNumber lease, Sequence sequence) {
  for (RangeHolder& holder : all_) {
    if (holder.lease == lease && holder.sequence == sequence) return &holder;
  }
  return nullptr;
}

RangeHolder& RangeHolders::add(LeaseNumber lease, Sequence sequence, Range range, Mode mode) {
  RangeHolder* holder = find(lease, sequence);
  if (holder == nullptr) holder = &all_.emplace_back(RangeHolder{lease, sequence});
  holder->held.raise(range, mode);
  holder->asked_to_keep.raise(range, mode);
  return *holder;
}

bool RangeHolders::release(RangeHolder& holder, Range range, Mode keep) {
  holder.held.lower(range, keep);
  holder.asked_to_keep.lower(range, keep);
  if (!holder.held.empty()) return false;
  all_.erase(all_.begin() + (&holder - all_.data()));
  return true;
}

void RangeHolders::remove(LeaseNumber lease) {
  std::erase_if(all_, [lease](const RangeHolder& holder) { return holder.lease == lease; });
}

bool RangeHolders::conflict_with(Range range, Mode mode) const {
  return std::any_of(all_.begin(), all_.end(), [&](const RangeHolder& holder) {
    const auto& modes = planted(Fault::in_transition_ignored) ? holder.asked_to_keep : holder.held;
    return !lock::compatible(modes.strongest(range), mode);
  });
}

Range RangeHolders::free_range_around(Range wanted, Mode mode) const {
  Range widest = lock::all_bytes;
  for (const RangeHolder& holder : all_) {
    for (const auto& span : holder.held.spans()) {
      if (!lock::compatible(span.mode, mode))
        widest = lock::shrink_to_avoid(widest, wanted, span.range);
    }
  }
  return widest;
}

bool RangeHolders::in_transition() const {
  return std::any_of(all_.begin(), all_.end(),
                     [](const RangeHolder& holder) { return holder.in_transition(); });
}

void RangeHolders::check_invariants() const {
  lock::RangeModes of_others;
  for (const RangeHolder& holder : all_) {
    CHECK(!holder.held.empty());
    CHECK(holder.asked_to_keep.beyond(holder.held).empty());
    for (const auto& span : holder.held.spans()) {
      CHECK(lock::compatible(of_others.strongest(span.range), span.mode));
      of_others.raise(span.range, span.mode);
    }
  }
}

}  // namespace plumeria::lockd
