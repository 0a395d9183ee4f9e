// The flock and fcntl locks of all clients (docs/design/application-locks.md, "File locks"), as a
// pure state machine. Each client numbers its calls, and each call is executed only once.
//
// Invariant   While a file is delegated, no lock on it is granted, refused or tested here.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <vector>

#include "lock_service/lockd/file_locks/delegations.h"
#include "lock_service/lockd/file_locks/ended_leases.h"
#include "lock_service/lockd/file_locks/former_holds.h"
#include "schema/lock/file_lock_arbiter.h"
#include "schema/lock/parties.h"

namespace plumeria::lockd {

using lock::CallNumber;
using lock::FileLock;

class FileLockTable {
 public:
  using Answers = lock::FileLockArbiter::Answers;
  // What the caller has to send to the clerks.
  struct Output {
    Answers answers;
    Delegations::Recalls recalls;
  };

  FileLockTable() = default;
  FileLockTable(const FileLockTable&) = delete;
  FileLockTable& operator=(const FileLockTable&) = delete;

  // These three work as in FormerHolds.
  void begin(lock::Epoch epoch) { former_.begin(epoch); }
  void inherited(LeaseNumber lease) { former_.inherited(lease); }
  void was_alone(LeaseNumber lease) { former_.was_alone(lease); }

  // Handle a call of a live lease. A retry gets the same answer again, or none while it waits.
  void call(TimePoint now, LeaseNumber from, const lock::FileLockCall& call, Output& out);
  void call(TimePoint now, LeaseNumber from, const lock::DelegationRequest& request, Output& out);
  void call(TimePoint now, LeaseNumber from, const lock::DelegationReturn& page, Output& out);
  void call(TimePoint now, LeaseNumber from, const lock::FileLockCopy& copy, Output& out);
  void call(TimePoint now, LeaseNumber from, const lock::FileLockReclaim& reclaim, Output& out);
  void call(TimePoint now, LeaseNumber from, const lock::FileLockInquiry& inquiry, Output& out);
  // Answers a call with FileLockResult::exceeded. Requires: it is not repeated, or is answered.
  struct Refusal {
    CallNumber call{}, done_below{};
  };
  void call(TimePoint now, LeaseNumber from, const Refusal& refusal, Output& out);
  // One lock of a rebuild's report.
  void reported(LeaseNumber from, const FileLock& lock) { arbiter_.change(from, lock); }
  // Drops the lease's waiting calls, but keeps its locks and delegations.
  void dying(LeaseNumber lease);
  // Drops the lease's locks and delegations, which its client may reclaim. `has_reported` says that
  // this table knows them.
  void gone(TimePoint now, LeaseNumber lease, bool has_reported, Output& out,
            MachineKey machine = {});

  // These work as in Delegations. delegate() returns the lease to which the file is delegated, or
  // LeaseNumber::none.
  LeaseNumber delegate(std::uint64_t inode) const { return delegations_.holder(inode); }
  void recall(TimePoint now, std::uint64_t inode, Output& out) {
    delegations_.recall(now, inode, out.recalls);
  }
  void tick(TimePoint now, Output& out) { delegations_.tick(now, out.recalls); }
  void was_stopped(TimePoint now) { delegations_.was_stopped(now); }

  using Party = lock::Parties::Owner;
  // At most `count` of the locks on a file, of both kinds, and of the calls that wait for one.
  // Those of the file's delegate are not known here.
  std::vector<Party> holders(std::uint64_t inode, std::size_t count) const;
  std::vector<Party> waiters(std::uint64_t inode, std::size_t count) const;

  // The leases that keep a call for this lock from succeeding: the file's delegate, or else the
  // holders of conflicting locks. A lease may appear more than once.
  std::vector<LeaseNumber> blockers(LeaseNumber from, const FileLock& lock) const;
  // Whether a call of this lease waits.
  bool waits(LeaseNumber lease) const;
  // Whether a call of another lease waits for a lock of this one.
  bool keeps_waiting(LeaseNumber lease) const;
  // A counter that grows with each call of another lease that finds a lock of this one in its way.
  std::uint64_t conflicts_with(LeaseNumber lease) const;

  // These three are for lockd/rights/peer_bounds.h. Each lock, delegation and remembered answer of
  // the lease counts as one entry, and each waiting call as `per_waiting_call`.
  std::uint64_t entries_of(LeaseNumber lease, std::uint64_t per_waiting_call) const;
  bool is_repeated(LeaseNumber from, CallNumber call) const;
  // Whether the lock's owner has its first byte, or a later one of its range.
  bool overlaps_own(LeaseNumber from, const FileLock& lock) const {
    return arbiter_.own(from, lock) != nullptr;
  }

  std::uint64_t locks() const { return arbiter_.locks().size(); }
  std::uint64_t waiting() const { return arbiter_.waiting().size() + deferred_.size(); }
  void check_invariants() const;

 private:
  using Waiting = lock::FileLockArbiter::Waiting;
  // A call that waits for the end of another lease's delegation.
  struct Deferred {
    LeaseNumber lease{};
    lock::FileLockCall call;
  };
  struct Client {
    CallNumber done_below{}, answered_last{};
    std::map<CallNumber, lock::FileLockAnswer> answered;  // kept for retries
    std::set<CallNumber> waiting;                         // or deferred
    std::uint64_t conflicts = 0;
  };

  bool repeats_answer(LeaseNumber from, CallNumber call, CallNumber done_below, Output& out);
  void decide(LeaseNumber from, const lock::FileLockCall& call, Output& out);
  void decide_deferred(Output& out);
  void finish(LeaseNumber from, lock::FileLockAnswer answer, Output& out);
  void finish_granting(const Answers& answers, Output& out);
  bool is_only_user(LeaseNumber lease, std::uint64_t inode) const;

  FormerHolds former_;
  lock::FileLockArbiter arbiter_{
      [this](LeaseNumber lease, const FileLock& lock) { former_.released(lease, lock); }};
  Delegations delegations_;
  EndedLeases ended_;
  std::vector<Deferred> deferred_;  // in order of arrival
  std::map<LeaseNumber, Client> clients_;
};

}  // namespace plumeria::lockd
