// Limits how much memory a machine (base/rights.h) can make a lock server use
// (docs/design/security.md, "Bounds"). All leases of a machine count together.
//
// The server asks admit() about each item, that is each entry of a lock message, before it handles
// the item. A request that its sender can do without is *refused* at the bound. Any other item,
// such as a report, an unlock or the request for an open lock, is needed to give something up or to
// keep it. Those are admitted up to twice the bound, which an honest clerk does not reach, and are
// *denied* beyond that. A lease that has less than a quarter of a bound may exceed it by a quarter,
// so that a runaway program does not stop the mount on its machine.
//
// Counting takes time for each lease of the server. So admit() keeps an estimate that is never too
// low: it adds what each admitted item could take, and subtracts nothing. Only the exact count,
// which replaces the estimate at a bound, decides against an item.
//
// Ownership  Borrows the two tables, which outlive it.
// Threads    The executor's. It does no I/O and reads no clock.
#pragma once

#include <absl/functional/function_ref.h>

#include <array>
#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "lock_service/lockd/file_locks/file_lock_table.h"
#include "lock_service/lockd/table/lock_table.h"
#include "runtime/base/rights.h"
#include "schema/lock/messages.h"

namespace plumeria::lockd {

class PeerBounds {
 public:
  // The most locks that a machine may hold: one that may write, one that may read the store, and
  // any other. A mount caches up to 1,250,000, besides its open locks.
  static constexpr std::uint64_t locks_of_writer_max = 1u << 23, locks_of_reader_max = 1u << 22,
                                 locks_of_user_max = 1u << 18;
  // The most byte ranges and waiting requests, which take more memory than a plain lock.
  static constexpr std::uint64_t ranges_of_writer_max = 1u << 21, ranges_of_others_max = 1u << 18;
  // The most file locks, delegations and remembered answers. A waiting call counts as
  // `per_waiting_call` of them.
  static constexpr std::uint64_t file_locks_of_writer_max = 1u << 20, file_locks_max = 1u << 18,
                                 per_waiting_call = 64;
  // The most byte ranges and waiting requests that one lock may have, of all peers together, before
  // further requests for ranges are refused. Some operations on a lock take time quadratic in this
  // number.
  static constexpr std::size_t ranges_max = 1024, ranges_max_for_writer = 1u << 14;
  // The most bytes that the long names of a machine's program locks may take. Beyond that the names
  // are dropped. The locks still work, but are listed by their numbers.
  static constexpr std::uint64_t name_bytes_of_writer_max = 256u << 20, name_bytes_max = 16u << 20;

  PeerBounds(const LockTable& locks, const FileLockTable& file_locks)
      : locks_(locks), file_locks_(file_locks) {}

  struct Verdict {
    // Only Request, FileLockCall and DelegationRequest are refused, and only Named is dropped.
    enum class Kind : std::uint8_t { admitted, refused, denied, dropped };
    Kind kind = Kind::admitted;
    std::string why;  // names the sender and the bound
  };
  // Decides about an item of the lease `from`, and counts it if it is admitted. `leases` returns
  // all leases of the sender's machine, and is called only for an exact count.
  using Leases = absl::FunctionRef<std::vector<LeaseNumber>()>;
  Verdict admit(const Identity& sender, LeaseNumber from, const lock::Item& item, Leases leases);

 private:
  enum Resource : std::uint8_t { lock_count, range_count, file_lock_count, name_bytes, resources };
  using Usage = std::array<std::uint64_t, resources>;

  static Usage bounds_of(const Identity& sender);
  Usage needed_by(const lock::Item& item) const;
  Usage usage_of(LeaseNumber lease) const;
  bool is_repeated(LeaseNumber from, const lock::Item& item) const;
  bool can_be_refused(LeaseNumber from, const lock::Item& item) const;
  Verdict judge(const Identity& sender, LeaseNumber from, const lock::Item& item,
                const Usage& usage) const;

  const LockTable& locks_;
  const FileLockTable& file_locks_;
  std::map<MachineKey, Usage> usages_;  // The estimates, which are never below the true usage.
};

}  // namespace plumeria::lockd
