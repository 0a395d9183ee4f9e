// Tells whether the file locks of a lease that is gone can be held again: it lists the locks that
// have been granted since, on the files on which that lease may have had any
// (docs/design/application-locks.md, "Reclaims"). Does no I/O.
//
// Invariant  For each remembered lease, every lock that was granted after its end on one of its
//            files is covered by its list.
// Memory     Bounded by forgetting leases, whose locks then count as lost. They are taken from the
//            machine that has the most entries, so one that ends many leases displaces its own.
#pragma once

#include <absl/container/btree_set.h>

#include <cstdint>
#include <map>
#include <optional>
#include <utility>
#include <vector>

#include "runtime/base/rights.h"
#include "runtime/base/time.h"
#include "schema/lock/file_lock_arbiter.h"

namespace plumeria::lockd {

class EndedLeases {
 public:
  using Files = absl::btree_set<std::uint64_t>;
  // The most entries. Each file and each listed lock is one, and a lease counts as `per_lease`.
  static constexpr std::size_t locks_max = 400'000, per_lease = 16;
  // A delegation counts as a grant of every lock. So it is refused for this long, unless the
  // client is back.
  static constexpr Duration delegation_delay = 5min;

  // `files` are those on which the lease had locks or a delegation. Nothing: they are unknown.
  void add(TimePoint now, lock::LeaseNumber lease, std::optional<Files> files,
           MachineKey machine = {});
  void granted(const lock::FileLock& lock);
  void delegated(std::uint64_t inode);
  bool delays_delegation(TimePoint now, std::uint64_t inode) const;
  // Whether nobody has had a lock that conflicts with one of these since the lease has ended.
  bool reclaim(lock::LeaseNumber lease, const std::vector<lock::FileLock>& locks);

 private:
  struct Ended {
    MachineKey machine{};
    TimePoint at{};
    std::uint64_t serial = 0;  // counts the ends of leases
    std::vector<std::uint64_t> files;
    bool is_back = false;
    lock::FileLockArbiter granted;  // One owner has all shared locks, and one all exclusive ones.
    std::size_t size = 0;           // at least the number of its entries
  };
  // The only file of a lease whose files are unknown.
  static constexpr std::uint64_t every_file = ~std::uint64_t{0};

  auto leases_on(std::uint64_t inode) const;
  void grow(Ended& ended, std::size_t entries);
  void shrink();

  std::map<lock::LeaseNumber, Ended> leases_;
  absl::btree_set<std::pair<std::uint64_t, lock::LeaseNumber>> by_file_;
  std::map<MachineKey, std::size_t> sizes_;
  std::size_t size_ = 0;
  std::uint64_t last_serial_ = 0;
};

}  // namespace plumeria::lockd
