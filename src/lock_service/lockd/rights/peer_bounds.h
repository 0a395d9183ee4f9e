// Limits how much memory a peer without the right to write can make a lock server use
// (docs/design/security.md, "Bounds"). Peers that may write are not limited.
//
// The server asks admit() about each item, that is each entry of a lock message, before it handles
// the item. An item that would exceed a bound is dropped as if the network had lost it. An honest
// clerk repeats it, and so waits until there is room. The bounds apply to a principal, the identity
// that the peer has authenticated as, so all its leases share them.
//
// An exact count needs a search of the lock tables, which is too slow for every item. So admit()
// keeps an estimate that is never too low: it adds what each admitted item could take, and does not
// subtract what is released. Only when the estimate reaches a bound is it replaced by an exact
// count, at most once a second for each principal.
//
// Ownership  Borrows the two tables, which outlive it.
// Threads    The executor's. It does no I/O and reads no clock.
#pragma once

#include <absl/functional/function_ref.h>

#include <cstdint>
#include <map>
#include <vector>

#include "lock_service/lockd/file_locks/file_lock_table.h"
#include "lock_service/lockd/table/lock_table.h"
#include "runtime/base/rights.h"
#include "runtime/base/time.h"
#include "schema/lock/messages.h"

namespace plumeria::lockd {

class PeerBounds {
 public:
  // The most locks that a principal may hold or wait for. The first bound is for a peer that may
  // read the store, such as a read-only mount, which caches up to 1,250,000 locks. The second is
  // for any other peer, such as a program that only takes locks.
  static constexpr std::uint64_t locks_of_reader_max = 1u << 22, locks_of_user_max = 1u << 18;
  // The most file locks and remembered answers of a principal. A waiting call counts as
  // `per_waiting_call` of them. Calls that unlock or cancel are admitted up to twice this bound.
  static constexpr std::uint64_t file_locks_max = 1u << 18, per_waiting_call = 64;
  // The most byte ranges and waiting requests that one lock may have, of all peers together, before
  // further requests for ranges are dropped. Some operations on a lock take time quadratic in this
  // number.
  static constexpr std::size_t ranges_max = 1024;
  // The most bytes that the long names of a principal's program locks may take. Beyond that the
  // names are dropped. The locks still work, but are listed by their numbers.
  static constexpr std::uint64_t name_bytes_max = 16u << 20;

  PeerBounds(const LockTable& locks, const FileLockTable& file_locks)
      : locks_(locks), file_locks_(file_locks) {}

  // Returns whether the server should handle `item`, and counts the item if so. `leases` returns
  // all leases of the sender's principal, and is called only for an exact count.
  using Leases = absl::FunctionRef<std::vector<LeaseNumber>()>;
  bool admit(TimePoint now, const Identity& sender, const lock::Item& item, Leases leases);

 private:
  struct Usage {
    std::uint64_t locks = 0, file_locks = 0, name_bytes = 0;
    TimePoint counted_at = TimePoint::min();
  };

  static Usage needed_by(const lock::Item& item);
  void count(TimePoint now, Usage& usage, const std::vector<LeaseNumber>& leases) const;

  const LockTable& locks_;
  const FileLockTable& file_locks_;
  std::map<Principal, Usage> usages_;  // The estimates, which are never below the true usage.
};

}  // namespace plumeria::lockd
