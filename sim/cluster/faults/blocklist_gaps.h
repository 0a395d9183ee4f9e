// Simulates an operator who clears Ceph's blocklist at the worst moments, to test that the snapshot
// sequence alone stops a fenced writer (docs/design/pool.md, "If the blocklist is cleared").
//
// The class records when each range of each object was last written. If a late change of a fenced
// writer would overwrite bytes that were written after its fence, the simulated pool lets that
// change past the blocklist. The object must then refuse it for its old snapshot sequence, and
// sim/checkers/pool_writers.h fails the run if the change is applied.
//
// The blocklist still stops all other late changes, because the sequence is not meant to protect an
// object that nobody has changed since the fence.
//
// Ownership  Borrows the pool and the checker, which outlive it.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <utility>

#include "sim/checkers/pool_writers.h"
#include "sim/world/objects.h"

namespace plumeria::sim {

class BlocklistGaps {
 public:
  BlocklistGaps(SimPool& pool, const PoolWriters& writers);
  ~BlocklistGaps();
  BlocklistGaps(const BlocklistGaps&) = delete;
  BlocklistGaps& operator=(const BlocklistGaps&) = delete;

  // To be called for each change that the pool has applied, after the checker has seen it.
  void changed(const AppliedChange& change);

 private:
  using Moment = std::uint64_t;  // A time, given as the number of changes so far.
  // The first byte, and the byte after the last.
  using Range = std::pair<std::uint64_t, std::uint64_t>;

  static Range range_of(const disk::ObjectChange::Step& step);
  bool overwrites_newer_bytes(const AppliedChange& late) const;

  SimPool& pool_;
  const PoolWriters& writers_;
  Moment now_ = 0;
  // For each client address, the last moment at which `control` recorded it as a writer.
  std::map<std::string, Moment> last_recorded_;
  // For each object, the moment at which each range was last written.
  std::map<std::string, std::map<Range, Moment>> written_;
};

}  // namespace plumeria::sim
