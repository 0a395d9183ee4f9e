// An operator who clears Ceph's blocklist at the worst moments: whenever a fenced writer's change
// arrives that would overwrite bytes which were written after its fence. The snapshot sequence must
// stop each of these changes, and sim/checkers/pool_writers.h fails the run if one lands.
//
// All other late changes find their entry restored, because nothing else is promised to stop them
// (docs/design/pool.md, "If the blocklist is cleared").
//
// Ownership  Borrows the pool and the checker.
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

  // To be called after each change, when the checker has seen it.
  void changed(const AppliedChange& change);

 private:
  using Moment = std::uint64_t;                           // counts the changes
  using Range = std::pair<std::uint64_t, std::uint64_t>;  // first byte and end

  static Range range_of(const disk::ObjectChange::Step& step);
  bool overwrites_newer_bytes(const AppliedChange& late) const;

  SimPool& pool_;
  const PoolWriters& writers_;
  Moment now_ = 0;
  std::map<std::string, Moment> last_recorded_;             // as a writer; by address
  std::map<std::string, std::map<Range, Moment>> written_;  // by object
};

}  // namespace plumeria::sim
