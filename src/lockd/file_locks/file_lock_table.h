// The flock and fcntl locks of all clients (docs/design/application-locks.md, "File locks"), as a
// pure state machine.
//
// An owner is a lease together with an owner number within that client. fcntl and flock locks do
// not conflict with each other. Each client numbers its calls, and each call is executed only once.
//
// Invariant   Locks of one kind on one file that have different owners do not conflict where they
//             overlap. No call waits that could be granted.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <tuple>
#include <vector>

#include "lock/file_locks.h"
#include "lock/lease.h"
#include "lock/messages.h"
#include "lock/parties.h"

namespace plumeria::lockd {

using lock::CallNumber;
using lock::FileLock;
using lock::LeaseNumber;

class FileLockTable {
 public:
  struct Answer {
    LeaseNumber lease{};
    lock::FileLockAnswer answer;
  };
  using Answers = std::vector<Answer>;

  // Handles a call of a live lease. A retry gets the same answer again, or none while it waits.
  void call(LeaseNumber from, const lock::FileLockCall& call, Answers& out);
  // One lock of a rebuild's report.
  void reported(LeaseNumber from, const FileLock& lock);
  // Drops the lease's waiting calls, but keeps its locks.
  void dying(LeaseNumber lease);
  // Drops the lease's locks.
  void gone(LeaseNumber lease, Answers& out);

  using Party = lock::Parties::Owner;
  // At most `count` of the locks on a file, of both kinds, and of the calls that wait for one.
  std::vector<Party> holders(std::uint64_t inode, std::size_t count) const;
  std::vector<Party> waiters(std::uint64_t inode, std::size_t count) const;

  // Whether a call of another lease waits for a lock of this one.
  bool keeps_waiting(LeaseNumber lease) const;
  // A counter that grows with each call of another lease that finds a lock of this one in its way.
  std::uint64_t conflicts_with(LeaseNumber lease) const;

  std::uint64_t locks() const;
  std::uint64_t waiting() const { return waiting_.size(); }
  void check_invariants() const;

 private:
  struct Owner {
    LeaseNumber lease{};
    std::uint64_t number = 0;
    friend auto operator<=>(const Owner&, const Owner&) = default;
  };
  struct File {
    std::uint64_t inode = 0;
    bool is_flock = false;
    friend auto operator<=>(const File&, const File&) = default;
  };
  using Owners = std::map<Owner, std::vector<FileLock>>;  // disjoint ranges, by start
  struct Waiting {
    LeaseNumber lease{};
    CallNumber call{};
    FileLock lock;
    Owner blocker;  // the owner that was last found to block it
  };
  struct Client {
    CallNumber done_below{}, answered_last{};
    std::map<CallNumber, lock::FileLockAnswer> answered;  // kept for retries
    std::set<CallNumber> waiting;
    std::uint64_t conflicts = 0;
  };

  static File file_of(const FileLock& lock) { return {lock.inode, lock.is_flock}; }
  const FileLock* conflicting(LeaseNumber from, const FileLock& lock) const;
  const FileLock* own(LeaseNumber from, const FileLock& lock) const;
  std::vector<Owner> blockers(LeaseNumber from, const FileLock& lock) const;
  void count_conflicts(LeaseNumber from, const FileLock& lock);
  bool would_deadlock(LeaseNumber from, const FileLock& lock) const;
  void change(LeaseNumber from, const FileLock& lock);
  void set(LeaseNumber from, const lock::FileLockCall& call, Answers& out);
  void drop(LeaseNumber from, const FileLock& lock);
  void cancel(LeaseNumber from, const lock::FileLockCall& call, Answers& out);
  void finish(LeaseNumber from, lock::FileLockAnswer answer, Answers& out);
  bool is_blocked(Waiting& waiting) const;
  void wake(File file, Answers& out);

  std::map<File, Owners> files_;
  std::vector<Waiting> waiting_;  // in order of arrival
  std::map<LeaseNumber, Client> clients_;
};

}  // namespace plumeria::lockd
