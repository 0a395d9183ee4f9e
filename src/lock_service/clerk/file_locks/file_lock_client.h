// The clerk's side of file locks (docs/design/application-locks.md, "File locks"), as a pure state
// machine. It knows all locks of this client. It decides the calls for files that are delegated to
// it, and passes the others to the coordinator.
//
// Invariant   No fcntl call waits here for an owner that may be waiting at the server. So every
//             cycle of waiting owners lies wholly here or wholly there, and is found.
#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "lock_service/clerk/file_locks/file_lock_session.h"
#include "runtime/base/time.h"
#include "schema/lock/file_lock_arbiter.h"

namespace plumeria::clerk {

using lock::FileLock;

class FileLockClient {
 public:
  // The input and the output of one event. The caller sets the first three fields. Afterwards it
  // sends `messages` to the coordinator, and completes the calls in `ended`.
  struct Step {
    TimePoint now{};
    bool may_decide = false;  // The lease is usable, and may have delegations.
    lock::Epoch epoch{};
    FileLockSession::Messages messages;
    std::vector<lock::FileLockAnswer> ended;  // with the numbers that begin() has returned
    std::vector<std::uint64_t> wanted;        // files: see Clerk::keep_delegation()
  };

  // Begins a call, which ends in this step or a later one. `request` names it for cancel(), or is
  // 0. The call is held back while an earlier drop by the same owner is unanswered. That drop may
  // be retried, and the kernel reuses the numbers of owners, so it could remove the new lock.
  CallNumber begin(lock::FileLockKind kind, const FileLock& lock, bool wait, std::uint64_t request,
                   Step& step);
  // Begins a call for copies of at most lock::report_file_locks_max locks of another lease.
  CallNumber begin_copy(lock::LeaseNumber holder, std::vector<FileLock> locks, Step& step);
  // Begins a lock::FileLockInquiry.
  CallNumber begin_inquiry(lock::LeaseNumber holder, Step& step);
  void cancel(std::uint64_t request, Step& step);
  void answered(const lock::FileLockAnswer& answer, Step& step);
  // The coordinator wants the delegation of this file back.
  void recalled(std::uint64_t inode, Step& step);
  // Returns all delegations to the coordinator.
  void return_delegations(Step& step);
  // These two are as in clerk/clerk.h.
  bool keep_delegation(std::uint64_t inode);
  void return_delegation(std::uint64_t inode, Step& step);

  // Whether this owner neither holds nor requests a lock on this file.
  bool nothing_to_drop(const FileLock& lock) const;
  // Whether any local owner holds a lock on this file, or has a call about it outstanding.
  bool concerns(std::uint64_t inode) const;
  // What was granted, here or by the server.
  std::vector<FileLock> held() const { return arbiter_.locks(); }
  std::vector<FileLock> held(std::uint64_t inode) const;
  // The strongest mode in which the owner of `lock` holds a byte of its range.
  lock::Mode own_mode(const FileLock& lock) const;
  // As Clerk::file_lock_mark(), for a clerk in this epoch.
  std::uint64_t mark(lock::Epoch epoch) const;
  // Whether the server knows all of held(), and no call is outstanding.
  bool is_settled() const { return delegations_.empty() && session_.is_idle(); }

  // Resends every unanswered call.
  void ask_again(Step& step) { session_.ask_again(step.now, step.messages); }
  void tick(Step& step);
  TimePoint next_tick() const { return std::min(session_.again_at(), sweep_at_); }

 private:
  enum class Place { held_back, here, server };
  struct Call {
    lock::FileLockCall message;
    std::uint64_t request = 0;
    bool is_cancelled = false;
    Place place = Place::held_back;
    CallNumber sent_as{};  // its number in the session, while it is at the server
  };
  struct Delegation {
    CallNumber number{};
    TimePoint used_at{};
    enum class Keep : std::uint8_t { no, yes, wanted } keep = Keep::no;
  };
  struct Key {
    std::uint64_t inode = 0;
    bool is_flock = false;
    std::uint64_t owner = 0;
    friend auto operator<=>(const Key&, const Key&) = default;
  };
  static Key key_of(const FileLock& lock) { return {lock.inode, lock.is_flock, lock.owner}; }

  void dispatch(Step& step);
  Place choose_place(const lock::FileLockCall& call, Step& step);
  void decide(lock::FileLockCall call, Step& step);
  void interrupt(CallNumber number, Step& step);
  void record(const lock::FileLockCall& call, const lock::FileLockAnswer& answer);
  void end(const lock::FileLockAnswer& answer, Step& step);
  std::optional<std::uint64_t> file_that_may_hide_deadlock() const;
  void give_back(std::uint64_t inode, Step& step);
  void give_back_unless_kept(std::uint64_t inode, Step& step);
  void give_back_idle(Step& step);

  FileLockSession session_;
  lock::FileLockArbiter arbiter_;
  std::map<std::uint64_t, Delegation> delegations_;  // by inode
  std::map<CallNumber, Call> calls_;
  std::set<std::pair<Key, CallNumber>> drops_;  // the drops among calls_
  std::set<CallNumber> to_place_;               // empty between steps
  std::uint64_t last_call_ = 0;
  std::uint64_t mark_ = 0;                 // the highest of the answers that were applied
  TimePoint sweep_at_ = TimePoint::max();  // of idle delegations
};

}  // namespace plumeria::clerk
