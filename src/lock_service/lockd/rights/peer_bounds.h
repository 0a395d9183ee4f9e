// Bounds what a peer that may not write can make a lock server keep (docs/design/security.md,
// "Bounds"). All leases of one principal share the bounds. An item beyond them is dropped as if it
// were lost, so an honest clerk repeats it and waits.
//
// An item is counted when it arrives, whatever becomes of it. Only a principal that seems to have
// reached a bound is counted exactly, so other items cost no search.
//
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
  // Locks that are held or requested. A mount keeps up to 1,250,000, and a program needs fewer.
  static constexpr std::uint64_t locks_of_reader_max = 1u << 22, locks_of_user_max = 1u << 18;
  // File locks and remembered answers. A call that waits counts as `per_waiting_call` of them.
  // Calls that unlock or cancel have twice the room.
  static constexpr std::uint64_t file_locks_max = 1u << 18, per_waiting_call = 64;
  // The ranges of one lock and its waiters, whoever has them. Some steps cost their square.
  static constexpr std::size_t ranges_max = 1024;
  // The bytes of the long names of programs' locks. The locks of further ones are listed
  // by their numbers.
  static constexpr std::uint64_t name_bytes_max = 16u << 20;

  PeerBounds(const LockTable& locks, const FileLockTable& file_locks)
      : locks_(locks), file_locks_(file_locks) {}

  // Whether the item is to be handled. `leases` returns all that the sender's principal has.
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
  std::map<Principal, Usage> usages_;  // upper bounds
};

}  // namespace plumeria::lockd
