// Which clerk decides the file locks of which file by itself, and which files are worth delegating
// (docs/design/application-locks.md, "Delegations"). A pure state machine.
//
// Invariant   A file has at most one delegation. It ends only when all its locks have been
//             returned, or its lease is gone.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/flat_hash_map.h>

#include <cstddef>
#include <cstdint>
#include <vector>

#include "runtime/base/time.h"
#include "schema/lock/lease.h"
#include "schema/lock/messages.h"

namespace plumeria::lockd {

using lock::LeaseNumber;

class Delegations {
 public:
  static constexpr std::size_t of_lease_max = 16'384;  // the most delegations that one lease gets

  struct Recall {
    LeaseNumber lease{};
    std::uint64_t inode = 0;
    Duration age{};  // since it was first sent
  };
  using Recalls = std::vector<Recall>;

  // LeaseNumber::none if the file is not delegated.
  LeaseNumber holder(std::uint64_t inode) const;

  std::size_t count_of(LeaseNumber lease) const;

  // Every call is noted, because a file that mounts use in turns is not delegated.
  void note_call(TimePoint now, LeaseNumber from, std::uint64_t inode);
  // Whether the file may be delegated: it is not delegated now, `to` made the last call for it and
  // is below its limit, and no other lease has wanted the file lately.
  bool may_grant(TimePoint now, LeaseNumber to, std::uint64_t inode) const;
  void grant(LeaseNumber to, const lock::DelegationRequest& request);
  // A clerk returns a delegation by sending the file's locks, in one or more *pages*. This counts
  // one page, and ends the delegation when all locks have come. No page may be passed twice.
  // Returns false if it belongs to no present delegation.
  bool accept(TimePoint now, LeaseNumber from, const lock::DelegationReturn& page);
  // Ends the lease's delegations, and returns their files.
  std::vector<std::uint64_t> gone(LeaseNumber lease);

  // Does nothing if the file is not delegated.
  void recall(TimePoint now, std::uint64_t inode, Recalls& out);
  // Repeats the unanswered recalls from time to time.
  void tick(TimePoint now, Recalls& out);
  void was_stopped(TimePoint now);  // This process was stopped, so the recalls' ages start over.

 private:
  struct Delegation {
    LeaseNumber lease{};
    lock::CallNumber number{};
    std::uint64_t returned = 0;  // locks
  };
  struct History {
    LeaseNumber last_caller{};
    std::uint64_t calls_in_a_row = 0;
    TimePoint called_at = TimePoint::min();
    TimePoint shared_at = TimePoint::min();  // when somebody else last wanted the file
  };
  History& history_of(std::uint64_t inode);

  absl::flat_hash_map<std::uint64_t, Delegation> by_inode_;
  absl::flat_hash_map<LeaseNumber, std::size_t> counts_;
  absl::btree_map<std::uint64_t, TimePoint> recalled_at_;
  absl::flat_hash_map<std::uint64_t, History> histories_;
  TimePoint repeat_at_ = TimePoint::min();
};

}  // namespace plumeria::lockd
