// Who holds which bytes of one lock (docs/protocol.md, "Byte ranges"): a part of the lock table,
// which has the queue and the holders of the lock as a whole. Pure.
//
// Each grant is a holder of its own, also against other grants of the same lease.
//
// Invariant   Every holder has some byte, and is nowhere asked to keep more than it has.
#pragma once

#include <cstdint>
#include <vector>

#include "base/time.h"
#include "lock/lease.h"
#include "lock/messages.h"
#include "lock/range.h"

namespace plumeria::lockd {

struct RangeHolder {
  lock::LeaseNumber lease{};
  lock::Sequence sequence{};
  lock::RangeModes held, asked_to_keep;
  std::uint64_t fence = 0;
  TimePoint since{};

  bool in_transition() const { return asked_to_keep != held; }
};

class RangeHolders {
 public:
  auto begin() { return all_.begin(); }
  auto end() { return all_.end(); }
  auto begin() const { return all_.begin(); }
  auto end() const { return all_.end(); }
  bool empty() const { return all_.empty(); }
  std::size_t size() const { return all_.size(); }

  // Null if there is none. It lasts until a holder comes or goes.
  RangeHolder* find(lock::LeaseNumber lease, lock::Sequence sequence);
  // These bytes belong to this grant, beside those that it may have already.
  RangeHolder& add(lock::LeaseNumber lease, lock::Sequence sequence, lock::Range range,
                   lock::Mode mode);
  // True if the holder is gone, because nothing is left of it.
  bool release(RangeHolder& holder, lock::Range range, lock::Mode keep);
  void remove(lock::LeaseNumber lease);

  bool conflict_with(lock::Range range, lock::Mode mode) const;
  // The longest range around `wanted` in which nobody conflicts with `mode`.
  lock::Range room_around(lock::Range wanted, lock::Mode mode) const;
  bool in_transition() const;

  // Aborts if two holders conflict or the invariant is broken.
  void check_invariants() const;

 private:
  std::vector<RangeHolder> all_;  // in the order in which they came
};

}  // namespace plumeria::lockd
