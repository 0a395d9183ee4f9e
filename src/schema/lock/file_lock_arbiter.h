// Decides calls for flock and fcntl locks as Linux does (docs/design/application-locks.md, "File
// locks"). It is a pure state machine, which the coordinator runs for all clients, and a clerk for
// the files that are delegated to it.
//
// An owner is a lease together with an owner number within that client. fcntl and flock locks do
// not conflict with each other. A *copy* is a second record of a lock under another lease, by which
// a daemon that takes a mount over gets its locks (docs/design/application-locks.md, "Copies").
//
// Invariant   Locks of one kind on one file that have different owners do not conflict where they
//             overlap, unless one is a copy of the other. No call waits that could be granted.
#pragma once

#include <absl/functional/function_ref.h>

#include <cstdint>
#include <functional>
#include <map>
#include <span>
#include <utility>
#include <vector>

#include "schema/lock/file_locks.h"
#include "schema/lock/lease.h"
#include "schema/lock/messages.h"

namespace plumeria::lock {

class FileLockArbiter {
 public:
  struct Owner {
    LeaseNumber lease{};
    std::uint64_t number = 0;
    friend auto operator<=>(const Owner&, const Owner&) = default;
  };
  struct Waiting {
    LeaseNumber lease{};
    CallNumber call{};
    FileLock lock;
    Owner blocker;  // the owner that was last found to block it
  };
  struct Answer {
    LeaseNumber lease{};
    FileLockAnswer answer;
  };
  using Answers = std::vector<Answer>;

  // `on_release` gets each lock, or part of one, that is removed or replaced, except by
  // drop_file(). It must not call the arbiter.
  using OnRelease = std::function<void(LeaseNumber, const FileLock&)>;
  FileLockArbiter() = default;
  explicit FileLockArbiter(OnRelease on_release) : on_release_(std::move(on_release)) {}

  // Decides a call of the client with the lease `from`. Appends the call's answer to `out` unless
  // it must wait, and then the answers of the waiting calls that can now be granted.
  void decide(LeaseNumber from, const FileLockCall& call, Answers& out);
  // Drops the lease's locks, and appends the answers of the waiting calls that can now be granted.
  // Requires: none of the lease's own calls waits.
  void drop_lease(LeaseNumber lease, Answers& out);

  // These three record what was decided elsewhere. They check for no conflict, and grant no waiting
  // call. change() sets the lock, or unlocks its range if its mode is none.
  void change(LeaseNumber from, const FileLock& lock);
  void drop(LeaseNumber from, const FileLock& lock);  // all locks of its owner, kind and file
  void drop_file(std::uint64_t inode);
  // Removes these waiting calls without an answer, and returns them.
  std::vector<Waiting> take_waiting(absl::FunctionRef<bool(const Waiting&)> is_taken);

  // The first lock that the owner of `lock` has in its range, or null. Valid until the next change.
  const FileLock* own(LeaseNumber from, const FileLock& lock) const;
  // All those locks, likewise.
  std::span<const FileLock> all_own(LeaseNumber from, const FileLock& lock) const;
  // The other owners whose locks conflict with `lock`.
  std::vector<Owner> blockers(LeaseNumber from, const FileLock& lock) const;
  // Whether `owner` is one of blockers(from, lock).
  bool blocks(Owner owner, LeaseNumber from, const FileLock& lock) const;
  std::uint64_t count_of(LeaseNumber lease) const;  // of its locks
  // The files on which the lease has locks. A file with both kinds appears twice.
  std::vector<std::uint64_t> files_of(LeaseNumber lease) const;
  bool is_locked(std::uint64_t inode) const;
  bool has_locks() const { return !files_.empty(); }
  // Calls `visit` with the locks of each owner and kind on a file.
  using Visit = absl::FunctionRef<void(LeaseNumber, const std::vector<FileLock>&)>;
  void for_each_owner(std::uint64_t inode, Visit visit) const;
  std::vector<FileLock> locks() const;
  const std::vector<Waiting>& waiting() const { return waiting_; }  // in order of arrival
  void check_invariants() const;                                    // Requires: no lock has a copy.

 private:
  struct File {
    std::uint64_t inode = 0;
    bool is_flock = false;
    friend auto operator<=>(const File&, const File&) = default;
  };
  using Owners = std::map<Owner, std::vector<FileLock>>;  // disjoint ranges, by start

  static File file_of(const FileLock& lock) { return {lock.inode, lock.is_flock}; }
  const FileLock* conflicting(LeaseNumber from, const FileLock& lock) const;
  bool would_deadlock(LeaseNumber from, const FileLock& lock) const;
  void set(LeaseNumber from, const FileLockCall& call, Answers& out);
  FileLock test(LeaseNumber from, FileLock lock) const;
  bool is_blocked(Waiting& waiting) const;
  void wake(File file, Answers& out);
  void recount(LeaseNumber lease, std::size_t before, std::size_t after);
  void report_release(LeaseNumber from, const std::vector<FileLock>& held,
                      const FileLock& range = {}) const;

  OnRelease on_release_;
  std::map<File, Owners> files_;
  std::vector<Waiting> waiting_;
  std::map<LeaseNumber, std::uint64_t> counts_;  // of the leases that have locks
};

}  // namespace plumeria::lock
