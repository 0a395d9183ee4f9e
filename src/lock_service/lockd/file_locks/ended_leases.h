// Tells whether the file locks of a lease that is gone can be held again: it lists the locks that
// have been granted since, on the files on which that lease may have had any
// (docs/design/application-locks.md, "Reclaims"). Does no I/O.
//
// Invariant  For each remembered lease, every lock that was granted after its end on one of its
//            files is covered by its list.
// Memory     Bounded by forgetting the oldest lease, whose locks then count as lost.
#pragma once

#include <absl/container/btree_set.h>

#include <cstdint>
#include <deque>
#include <optional>

#include "runtime/base/time.h"
#include "schema/lock/file_lock_arbiter.h"

namespace plumeria::lockd {

class EndedLeases {
 public:
  using Files = absl::btree_set<std::uint64_t>;
  static constexpr std::size_t leases_max = 256, locks_max = 200'000;
  // A delegation counts as a grant of every lock. So it is refused for this long, unless the
  // client is back.
  static constexpr Duration delegation_delay = 5min;

  // `files` are those on which the lease had locks or a delegation. Nothing: they are unknown.
  void add(TimePoint now, lock::LeaseNumber lease, std::optional<Files> files);
  void granted(const lock::FileLock& lock);
  void delegated(std::uint64_t inode);
  bool delays_delegation(TimePoint now, std::uint64_t inode) const;
  // Whether nobody has had a lock that conflicts with one of these since the lease has ended.
  bool reclaim(lock::LeaseNumber lease, const std::vector<lock::FileLock>& locks);

 private:
  struct Ended {
    lock::LeaseNumber lease{};
    TimePoint at{};
    std::optional<Files> files;
    bool is_back = false;
    lock::FileLockArbiter granted;  // One owner has all shared locks, and one all exclusive ones.
    std::size_t size = 0;           // at least the number of entries in `files` and `granted`
  };
  void shrink();

  std::deque<Ended> leases_;  // the oldest first
  std::size_t size_ = 0;
};

}  // namespace plumeria::lockd
