// The holders of byte ranges of one lock (docs/design/locks.md, "Byte ranges"). This is a part of
// the lock table, which itself has the queue and the holders of the whole lock. It does no I/O.
//
// Each grant is a holder of its own, and can conflict with other grants of the same lease.
//
// Invariant   Every holder has at least one byte, and is nowhere asked to keep more than it has.
#pragma once

#include <cstdint>
#include <vector>

#include "runtime/base/time.h"
#include "schema/lock/lease.h"
#include "schema/lock/messages.h"
#include "schema/lock/range.h"

namespace plumeria::lockd {

struct RangeHolder {
  lock::LeaseNumber lease{};
  lock::Sequence sequence{};
  // The mode of each byte: as it is held, and as it will be once all revokes are obeyed.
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

  // Returns null if there is no such holder. The pointer is valid until a holder is added or
  // removed.
  RangeHolder* find(lock::LeaseNumber lease, lock::Sequence sequence);
  // Adds these bytes to the grant, which may have others already.
  RangeHolder& add(lock::LeaseNumber lease, lock::Sequence sequence, lock::Range range,
                   lock::Mode mode);
  // Lowers `range` to at most `keep`. Returns true if the holder has no bytes left and was removed.
  bool release(RangeHolder& holder, lock::Range range, lock::Mode keep);
  void remove(lock::LeaseNumber lease);

  bool conflict_with(lock::Range range, lock::Mode mode) const;
  // The longest range around `wanted` in which no holder conflicts with `mode`.
  lock::Range free_range_around(lock::Range wanted, lock::Mode mode) const;
  bool in_transition() const;

  // Aborts if two holders conflict or the invariant is broken.
  void check_invariants() const;

 private:
  std::vector<RangeHolder> all_;  // in the order in which they came
};

}  // namespace plumeria::lockd
