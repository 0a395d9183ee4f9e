// Remembers until when each lease has held its file locks, and whether others have had them since
// (docs/design/application-locks.md, "Marks"). Does no I/O. Time is counted in the marks of the
// lease (lock::file_lock_mark()).
//
// Invariant  If a lock that a lease has held at mark m has since been granted to another lease in a
//            conflicting mode, taken_from() is at least m for every asker but that other lease.
// Memory     Bounded. The oldest holds on a file are merged into one that covers them. The holds on
//            the file that was released longest ago are forgotten, and then count as taken.
#pragma once

#include <cstdint>
#include <deque>
#include <list>
#include <map>
#include <utility>
#include <vector>

#include "schema/lock/file_locks.h"
#include "schema/lock/lease.h"
#include "schema/lock/messages.h"

namespace plumeria::lockd {

class FormerHolds {
 public:
  using LeaseNumber = lock::LeaseNumber;
  static constexpr std::size_t holds_max = 1u << 16;
  static constexpr std::size_t holds_of_file_max = 32;  // for each lease
  static constexpr std::size_t ended_leases_max = 4096;

  // To be called at the beginning of each epoch.
  void begin(lock::Epoch epoch);
  // The lease is older than this coordinator, which cannot tell about its earlier epochs.
  void inherited(LeaseNumber lease) { leases_[lease].is_inherited = true; }
  // The lease has ended, and no other mount has had a file lock since it began.
  void was_alone(LeaseNumber lease);
  // To be called for each answer, after the releases that its call has made.
  void answered(LeaseNumber lease, lock::CallNumber call);

  // A delegation counts as every lock on its file.
  void released(LeaseNumber lease, const lock::FileLock& lock) { add(lease, hold_of(lock)); }
  void returned(LeaseNumber lease, std::uint64_t inode) { add(lease, {inode}); }
  void granted(LeaseNumber to, const lock::FileLock& lock) { take(to, hold_of(lock)); }
  void delegated(LeaseNumber to, std::uint64_t inode) { take(to, {inode}); }
  // Requires: all its locks have been released. Unless they `are_known`, the lease is forgotten.
  void gone(LeaseNumber lease, bool are_known);

  // As Clerk::file_locks_taken_from(). A lease that has never made a call is not remembered.
  std::uint64_t taken_from(LeaseNumber former, LeaseNumber asker) const;

 private:
  struct Hold {
    std::uint64_t inode = 0, start = 0, end = ~0ull;
    lock::Mode mode = lock::Mode::exclusive;
    std::uint8_t kinds = 3;  // 1: fcntl, 2: flock
    std::uint64_t mark = 0;  // It was held at no later one.
  };
  struct Lease {
    lock::CallNumber answered_max{};
    bool is_inherited = false;
    // The latest mark of a hold that was taken, who has taken it, and the latest mark of a hold
    // that anybody else has taken.
    std::uint64_t taken = 0;
    LeaseNumber taker{};
    std::uint64_t taken_by_others = 0;

    void note_taken(std::uint64_t mark, LeaseNumber by);
  };
  using Key = std::pair<std::uint64_t, LeaseNumber>;  // the inode first
  struct File {
    std::vector<Hold> holds;  // the oldest first
    std::list<Key>::iterator place;
  };
  using Files = std::map<Key, File>;

  static Hold hold_of(const lock::FileLock& lock);
  void add(LeaseNumber lease, Hold hold);
  void take(LeaseNumber by, const Hold& wanted);
  Files::iterator erase(Files::iterator file);

  lock::Epoch first_epoch_{}, epoch_{};
  std::map<LeaseNumber, Lease> leases_;
  std::deque<LeaseNumber> ended_;  // the oldest first
  Files files_;                    // also of leases that have been forgotten
  std::list<Key> by_release_;      // the keys of `files_`, the oldest first
  std::size_t holds_ = 0;
};

}  // namespace plumeria::lockd
