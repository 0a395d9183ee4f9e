// Records which leases may change a store: those that were admitted and have not been fenced since
// (docs/design/leases.md, "Fence"). Every VirtualDisk that enforces the fence itself uses this
// class.
//
// Invariant   A fenced lease is never admitted again.
// Durability  Does no I/O and reads no clock. The owner makes the result of encode() durable before
//             it acknowledges an admit() or a fence().
// Memory      Fenced numbers are stored as runs. Beyond runs_max runs the lowest two are merged,
//             which also covers the numbers between them. Those are much older than any lease that
//             could still ask for admission.
#pragma once

#include <cstdint>
#include <map>
#include <set>

#include "runtime/base/bytes.h"
#include "runtime/base/result.h"
#include "schema/lock/lease.h"

namespace plumeria::disk {

// Counts the changes sent under a lease that is not admitted. If `tried` exceeds `refused`, the
// fence has a hole.
struct LateChanges {
  std::uint64_t tried = 0, refused = 0;
};

class Admission {
 public:
  static constexpr std::size_t runs_max = 1024;
  static constexpr std::size_t late_max = 256;

  // Errc::fenced if the lease was fenced earlier, or is the null lease. Admitting a lease twice is
  // not an error.
  Status admit(lock::LeaseNumber lease);
  // Returns true if the call changed the state.
  bool fence(lock::LeaseNumber lease);
  bool is_admitted(lock::LeaseNumber lease) const { return admitted_.contains(lease); }
  bool is_fenced(lock::LeaseNumber lease) const;

  // To be called before every change. Errc::fenced unless `lease` is admitted.
  Status check(lock::LeaseNumber lease);
  // The late changes of at most late_max leases. The lowest numbers are dropped first.
  const std::map<lock::LeaseNumber, LateChanges>& late() const { return late_; }

  Bytes encode() const;
  // Errc::corrupt if `bytes` did not come from encode().
  static Result<Admission> decode(ByteView bytes);

 private:
  std::set<lock::LeaseNumber> admitted_;
  std::map<std::uint64_t, std::uint64_t> fenced_;  // first → last of each run; never adjacent
  std::map<lock::LeaseNumber, LateChanges> late_;
};

}  // namespace plumeria::disk
