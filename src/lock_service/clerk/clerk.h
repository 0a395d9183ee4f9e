// The clerk is a client's side of the lock service (docs/design/locks.md; Calypso, Frangipani §6).
// It renews the lease and hands locks to local operations. It keeps a granted lock until another
// client wants it, or it has been unused for an hour.
//
// Locks are held on two levels. Globally, this client holds each lock in a Mode that the lock
// server has granted. Locally, operations hold Pins: many shared or one exclusive, in order of
// arrival. An operation pins every lock that it needs, works, and drops the pins (two-phase
// locking). It pins a lock only once, and waits only for a lock that compares greater than all that
// it has pinned.
//
// A revoke of one lock takes these steps:
//   1. The revoke arrives. Local operations may go on pinning while the lock is busy, for up to
//      `linger_max`. If the revoke overtook its grant, the operations that waited for that grant
//      are served first.
//   2. handler.revoke_begins(name, keep) is called synchronously. From now on, new pins that
//      conflict with `keep` wait until the lock is granted again.
//   3. The existing conflicting pins drain.
//   4. handler.prepare_release(name, keep) invalidates the kernel's caches and writes back. No pin
//      conflicts now. The lock is still held globally, so the handler may serve requests under it.
//   5. The release or downgrade is sent, and handler.revoke_ended(name, keep) is called. Waiting
//      local operations ask the server again.
// To upgrade, the clerk releases its shared lock by the same steps and then asks for exclusive. A
// revoke to none that arrives during steps 2 to 4 of a downgrade runs after it, as a second revoke.
//
// If the lease cannot be renewed in time, the clerk is *suspended*. It gives no pins but keeps
// everything, and calls handler.suspended() before the deadline. After a renewal it calls
// handler.resumed(), possibly while suspended() still runs. The lease is *lost* only when the
// server or the disk (declare_lost) says so. The clerk then calls handler.lost(), and every later
// call fails. Pins that were given earlier stay with their owners until they are dropped.
//
// Ownership   The clerk outlives its tasks, unless the executor was stopped. A pin that outlives it
//             holds nothing. One transport end serves one clerk at a time.
// Threads     Every call comes from the executor.
// Errors      Errc::lost after the loss of the lease, Errc::shut_down after leave(), Errc::again
//             for a refused try, and Errc::unavailable if the server does not answer. A wait for a
//             lock never returns unavailable: it lasts as long as the outage.
//             Errc::read_only for an exclusive lock under a read-only lease. Errc::no_lock at a
//             bound of the server (docs/design/security.md, "Bounds").
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <source_location>
#include <span>
#include <string>
#include <vector>

#include "lock_service/clerk/monitor.h"
#include "lock_service/clerk/pin.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/result.h"
#include "runtime/base/world.h"
#include "runtime/net/transport.h"
#include "schema/lock/file_locks.h"
#include "schema/lock/images.h"
#include "schema/lock/lease.h"
#include "schema/lock/name.h"
#include "schema/lock/program_name.h"
#include "schema/lock/range.h"
#include "schema/lock/store_history.h"
#include "schema/stats/pending_lock.h"

namespace plumeria::clerk {

using lock::LeaseNumber;
using lock::LockName;
using lock::Mode;

class AccessPages;
class ChangeFeed;
class Clerk;
class Deltas;
class Notices;
class Ranges;
class UseQuestions;

// The mount's reaction to revokes and to changes of the lease. All calls come from the executor.
class RevokeHandler {
 public:
  virtual ~RevokeHandler() = default;
  // The whole lock was granted, and no operation uses it yet. `is_intact`: the data that were
  // retained at its last release are valid (Clerk::declare_unchanged()). Must not wait.
  virtual void granted(LockName, bool /*is_intact*/) {}
  // Step 2 above; must not wait.
  virtual void revoke_begins(LockName name, Mode keep) = 0;
  // Step 4. `keep` is shared (a downgrade) or none. When it returns, everything dirty under the
  // lock is durable or in a delta (clerk/locks/deltas.h), and nothing is cached that needs more
  // than `keep`. It cannot fail: a mount that cannot write back waits until the lease is lost.
  virtual Task<void> prepare_release(LockName name, Mode keep) = 0;
  // Step 5. The global mode is `keep` now.
  virtual void revoke_ended(LockName name, Mode keep) = 0;
  // Another client tries to get this lock: it does not want to wait if the lock is in use.
  // Returning true lets the clerk give the lock up. Returning false refuses the try, for example
  // because the file is in use here. Called only for the classes open and program, and for the
  // prefetch of an inode's lock; the server refuses any other try that conflicts.
  virtual bool may_take(LockName name) = 0;
  // The server allows no more locks, so the open locks of this inode should go. Must not wait.
  virtual void forget_if_unused(LockName /*inode*/) {}
  // Whether calls may fail at that bound now. Otherwise they wait until there is room.
  virtual bool can_bear_refusals() const { return true; }

  // The lease could not be renewed. Invalidate the kernel's caches before `deadline`. In a process
  // that was stopped, the deadline may have passed already.
  virtual Task<void> suspended(TimePoint deadline) = 0;
  virtual void resumed() = 0;
  virtual void lost(std::string_view reason) = 0;
};

using lock::FileLock;

// Lets tests and checkers watch what happens to locks. base/coro/task_context.h tells which
// operation a call belongs to.
class LockObserver {
 public:
  // The server has granted the lock. No operation uses it yet.
  virtual void granted(LockName name, Mode mode) = 0;
  // The server has granted a byte range of an inode's lock.
  virtual void granted_range(LockName name, lock::Range range, Mode mode) = 0;
  // An operation asks for this lock, and is prepared to wait as long as it takes.
  virtual void asked(LockName name, std::source_location by) = 0;
  // An operation gets its pin, after a wait or a try. Returns the owner that takes the pin back:
  // `clerk`, or a proxy that forwards to it.
  virtual PinOwner& pinned(PinOwner& clerk, LockName name, Mode mode, std::source_location by) = 0;
  // A log record has changed something that this lock covers.
  virtual void changed(LockName name) = 0;
  // Called before and after the handler prepares the release of this lock.
  virtual void releasing(LockName name) = 0;
  virtual void released(LockName name) = 0;

 protected:
  ~LockObserver() = default;
};

struct ClerkOptions {
  std::string label;             // host:directory, for status and messages
  std::uint32_t daemon_id = 0;   // see lock::daemon_id_shift; 0: a random one
  bool has_log = true;           // a mount; else a program, which takes only locks of programs
  bool is_read_only = false;     // a mount that needs no log after all, and only shared locks
  Duration linger_idle = 200us;  // see docs/design/locks.md, "Linger"
  Duration linger_max = 25ms;
  // If the clerk holds more locks than this, it releases unused ones. The default suffices for a
  // million files and their directories.
  std::uint64_t locks_max = 1'250'000;
  Duration unused_max = 1h;  // a lock that is unused for longer is released
  // Whether a lock is needed although it is not pinned. A needed lock is not released for its age.
  // If the function is empty, no lock is needed.
  std::function<bool(LockName)> is_needed;
  // A lock that every user of its class holds. While this clerk holds it exclusively there is no
  // other user, so it requests all locks of that class exclusively: docs/design/locks.md,
  // "Single-mount mode".
  std::optional<LockName> presence;
  LockObserver* observer = nullptr;  // outlives the clerk
  // Shared with the disk of the same server; outlives the clerk. Null: the clerk has its own.
  lock::SeenPosition* seen_position = nullptr;
  // A counter that grows while the mount does long work that may delay the release of a lock. The
  // coordinator then extends the revoke deadline. May be empty.
  std::function<std::uint64_t()> progress;
  std::function<Duration()> store_silence;  // see lock::Stalled; may be empty
  Monitor* monitor = nullptr;               // is not called after the executor has stopped
  // Called, perhaps repeatedly, when an administrator has evicted the lease, which then runs out.
  // May be empty.
  std::function<void(const std::string& why)> on_evicted;
  // Called when another lease may have been fenced, before any lock of that lease is granted to
  // this clerk. A mount passes that on to disk::VirtualDisk::note_fence(), which a pool needs. May
  // be empty.
  std::function<void()> on_fence;
};

// The result of a join.
struct JoinResult {
  LeaseNumber lease{};
  std::uint32_t slot = 0;  // the log slot of this lease
  Duration lease_duration{};
  // The store's time when this machine's monotonic clock showed zero. Stamps are not counted from
  // its wall clock, which the time service may step between two renewals.
  WallTime time_origin{};
  bool is_read_only = false;  // as the options ask, or the server demands

  WallTime store_time(TimePoint now) const {
    return WallTime{static_cast<std::int64_t>(time_origin) + now.time_since_epoch().count()};
  }
};

struct ClerkStatus {
  JoinResult join_result;
  bool suspended = false, lost = false;
  std::uint64_t locks_shared = 0, locks_exclusive = 0;
  // `revokes` and `downgrades` count releases to none and to shared, whichever side wanted them.
  std::uint64_t revokes = 0, downgrades = 0, requests = 0, local_hits = 0, messages_sent = 0,
                messages_received = 0;
  // Hand-overs that have taken a delta away or brought one, and the copies that are kept now.
  std::uint64_t deltas_sent = 0, deltas_received = 0, deltas_kept = 0;
  // Of files. `requests`, `revokes` and `local_hits` include these ranges.
  std::uint64_t range_grants = 0;
  Duration lease_left{};
  std::uint64_t epoch = 0;
};

class Clerk final : public PinOwner {
 public:
  // `server` is a peer of `transport`. The handler is set before join() and outlives the clerk's
  // last task.
  Clerk(World world, net::Transport& transport, net::PeerId server, ClerkOptions options);
  ~Clerk();
  Clerk(const Clerk&) = delete;
  Clerk& operator=(const Clerk&) = delete;

  void set_handler(RevokeHandler* handler);

  // Gets a lease. Retries until the server answers, or returns Errc::unavailable with the last
  // error when `timeout` has passed. Errc::not_permitted, at once: the certificate does not allow
  // such a lease, or has been revoked.
  Task<Result<JoinResult>> join(Duration timeout);
  // Releases all locks without calling the handler, and ends the lease cleanly. Requires: the mount
  // has written everything back and has stopped.
  Task<Status> leave();
  // Marks the lease as lost, as if the server had said so. Call it when the disk refuses a write.
  void declare_lost(std::string reason);

  // Returns when no call of the handler is running. No new call begins once the lease is lost, so
  // the clerk may then be destroyed and replaced while the executor keeps running.
  Task<void> wait_for_handler();
  // Destroys the running calls of the handler, before the things that they use are destroyed. Pins
  // that are dropped afterwards trigger nothing. Requires: nothing can resume these calls any more
  // (TaskScope in base/coro/task.h), as at the end of a process.
  void abandon_calls();

  // Waits for the lock as long as it takes. If it is already held and free of conflict, the pin is
  // taken during the call (Task::ready) and no message is sent. A clerk that takes no deltas gets
  // Errc::io if the lock has one that nobody can commit.
  Task<Result<Pin>> acquire(LockName name, Mode mode,
                            std::source_location by = std::source_location::current());
  // Like acquire(), for a caller that the release of the lock may have to wait for, such as a
  // request that holds pages in the kernel. Returns Errc::again if a revoke or an upgrade begins
  // before the pin can be given. Retry after revoke_ended.
  Task<Result<Pin>> acquire_unless_revoked(
      LockName name, Mode mode, std::source_location by = std::source_location::current());
  // Returns a pin if the lock is already held, has no local conflict and is not being revoked.
  // Never waits or sends, so it may take a lock out of order.
  std::optional<Pin> try_local(LockName name, Mode mode,
                               std::source_location by = std::source_location::current());
  // Like try_local(), for a mount that invalidates the kernel's caches because its lease is running
  // out. A suspended clerk gives such pins until the deadline, and ahead of waiting operations.
  std::optional<Pin> try_local_to_invalidate(
      LockName name, Mode mode, std::source_location by = std::source_location::current());
  // Returns a shared pin if another operation has a shared pin of the lock already, even if a
  // revoke is waiting. The new pin can delay that revoke. So this is only for a caller who knows
  // that the other pin will hold the revoke up for long anyway.
  std::optional<Pin> try_local_beside(LockName name,
                                      std::source_location by = std::source_location::current());
  // Whether this clerk has been waiting for at least `age` for a lock that comes after `name` in
  // the order of locks. Locks are taken in that order, so an operation that pins `name` may be the
  // one that waits, for another client.
  bool awaits_greater_lock(LockName name, Duration age) const;
  // Asks the server if necessary, but never revokes another client's lock, except as may_take()
  // allows. Returns Errc::again if the try is refused.
  Task<Result<Pin>> try_acquire(LockName name, Mode mode,
                                std::source_location by = std::source_location::current());
  // Like acquire() or try_acquire(), but cancel(request) ends the wait with Errc::interrupted.
  // Requires: `request` is not 0, and is unique among the waiting calls.
  Task<Result<Pin>> acquire_until_cancelled(LockName name, Mode mode, bool is_try,
                                            std::uint64_t request);
  // Has no effect on a call that is already answered.
  void cancel(std::uint64_t request);
  // Turns an exclusive pin into a shared one, so that other operations and clients may share it.
  void weaken(Pin& pin);
  // Requests all these locks at once, in as few messages as possible, so that try_local() finds
  // them later. When all are answered, it returns how many were granted or were already held in
  // `mode`. Only Take::if_unused upgrades a lock that is held shared.
  Task<std::size_t> prefetch(std::vector<LockName> names, Mode mode, Take take,
                             std::source_location by = std::source_location::current());
  // Whether it holds about `locks_max` locks, so that each further one displaces another.
  bool is_full() const;
  // Makes all running prefetches return now.
  void end_prefetches();
  // Releases a lock in the background. The handler is called as for a revoke to none. Does nothing
  // if the lock is pinned, waited for, already being revoked, or not held.
  void give_back(LockName name);
  // Downgrades a lock in the background, for a client that is expected to ask for it. Requires: it
  // is held exclusively.
  void downgrade(LockName name);
  // Called from the handler's prepare_release() if it is holding back a writer that will ask for
  // this lock at once. The lock will then linger at its next revoke.
  void will_be_missed(LockName name);
  // Called at the very end of the handler's prepare_release() for an inode, if the file's data have
  // not changed since the grant or the last downgrade. `retains`: some of them stay cached.
  void declare_unchanged(LockName name, bool retains);
  // Tells the clerk that the kernel may go on using what this shared lock covers without any pin. A
  // shared lock whose grant was slow has a *turn*, a short time for which it may linger. After this
  // call it stays for its whole turn, however idle it looks (docs/design/locks.md, "Linger").
  void used_unseen(LockName name);
  // Tells the clerk that the exclusive pins since the grant have changed nothing. The lock's loss
  // then does not make later readers ask for it exclusively (docs/design/locks.md, "Migration").
  void left_unused(LockName name);
  // If the lock is revoked, it lingers until `time` from now has passed. It need not be held yet. A
  // `time` of zero cancels an earlier call. No revoke is postponed for more than half a second in
  // all.
  void postpone_revoke(LockName name, Duration time);

  // Images of blocks (docs/design/locks.md, "Images"). The callback gets those that a grant has
  // brought, after its delta and before any operation has a pin. Without it none are asked for.
  using OnImages = std::function<void(const lock::Images&)>;
  void on_images(OnImages callback);
  // Whether the release of this lock serves an operation that waits. For a lock that is held
  // exclusively, that is an operation of another client. For a shared one, it is a local operation
  // that upgrades it. A prefetch does not count.
  bool is_awaited(LockName name) const;
  // Sends images to the lock's next holder. Requires: the handler's prepare_release() is about to
  // return, and the disk has the same blocks.
  void send_images(LockName name, std::vector<lock::BlockImage> blocks);

  // The lock for a program's name. The clerk remembers the name and sends it with each request,
  // until some time after the lock is released.
  LockName program_lock(const lock::ProgramName& name);
  // Byte ranges of the locks of programs and of inodes: clerk/ranges/ranges.h.
  Ranges& ranges();
  // The changes of files that travel with their locks: clerk/locks/deltas.h.
  Deltas& deltas();
  // The table of access times: clerk/changes/access_pages.h.
  AccessPages& access_pages();
  // The records from which other mounts raise events: clerk/changes/change_feed.h.
  ChangeFeed& changes();
  // What other mounts are told of the files that they have open: clerk/changes/notices.h.
  Notices& notices();
  // Whether other mounts run a file or write it: clerk/changes/use_questions.h.
  UseQuestions& use_questions();
  // Whether this exclusive lock is being revoked for a client that takes a delta.
  bool may_transfer(LockName name) const;
  // The fence number of the grant that is held. It is greater than that of every earlier grant of
  // this lock to any client. 0 if nothing is held.
  std::uint64_t fence(LockName name) const;
  // The mode that is held globally now, even if a revoke is about to lower it.
  Mode held(LockName name) const;
  // Whether another client has asked for the lock since it was granted.
  bool is_revoked(LockName name) const;
  // Whether the revoke under way is for a client that wants the lock exclusively.
  bool is_wanted_exclusively(LockName name) const;
  // True from revoke_begins to revoke_ended.
  bool revoking(LockName name) const;
  // True during prepare_release(), when no pin conflicts with the mode that will be kept.
  bool releasing(LockName name) const;
  // When the lock was granted, if another client has revoked it since. TimePoint::min() stands for
  // a grant of long ago.
  std::optional<TimePoint> time_of_revoked_grant(LockName name) const;
  // Whether one more operation may work under an existing pin: the clerk is usable, and no
  // operation or other client waits for the lock.
  bool is_undisputed(LockName name) const;

  // Sets or removes a file lock. With `wait` it waits until the lock is granted or the call is
  // cancelled. `request` names the call for cancel_file_lock(), and is unique among the waiting
  // calls. Errors: Errc::again (without `wait`), deadlock and interrupted. Even without `wait`, and
  // in a test, the call waits for another client that has the file's delegation to return it.
  Task<Status> set_file_lock(FileLock lock, bool wait, std::uint64_t request);
  void cancel_file_lock(std::uint64_t request);
  // Returns the first conflicting lock, or a lock with mode none.
  Task<Result<FileLock>> test_file_lock(FileLock lock);
  // Removes all locks of this owner on this inode, as when a descriptor is closed.
  Task<Status> drop_file_locks(std::uint64_t inode, bool is_flock, std::uint64_t owner);
  // Whether any owner has, or waits for, a lock on this file.
  bool has_file_locks(std::uint64_t inode) const;
  // The locks that the owners of this client hold on the file.
  std::vector<FileLock> file_locks(std::uint64_t inode) const;
  // The strongest mode in which the owner of `lock` holds a byte of its range.
  Mode own_file_lock(const FileLock& lock) const;

  // keep_delegation() makes a recall of the file's delegation wait, for a client that has work to
  // do before others may lock the file. It returns false if this clerk has no such delegation, or
  // it is wanted already. When it is recalled or idle, the callback gets the file, and
  // return_delegation() must follow. A suspension or a new coordinator ends it at once, and the
  // callback is only told. The callback must not call the clerk.
  bool keep_delegation(std::uint64_t inode);
  void on_delegation_wanted(std::function<void(std::uint64_t inode)> callback);
  void return_delegation(std::uint64_t inode);

  // The next four functions pass file locks to another clerk (docs/design/application-locks.md,
  // "Copies"). file_locks() returns all that this client holds.
  std::vector<FileLock> file_locks() const;
  // Begins to return all delegations. True once the coordinator knows all of file_locks(), and no
  // call is outstanding.
  bool settle_file_locks();
  // Takes copies of these locks, in their order, although the lease `holder` still has them.
  // Errc::again: the holder lacks one. After an error, the first ones may have been taken.
  Task<Status> copy_file_locks(LeaseNumber holder, std::vector<FileLock> locks);
  Task<Status> drop_all_file_locks();
  // Takes the locks again that one owner has held on one file under the ended lease `former`, all
  // or none (docs/design/application-locks.md, "Reclaims"). Waits until that lease is gone.
  // Errc::again: another owner may have had a conflicting lock since. Requires: `locks` is not
  // empty, and all calls on one clerk name the same lease.
  Task<Status> reclaim_file_locks(LeaseNumber former, std::vector<FileLock> locks);
  // The next two functions tell whether a change was made under a file lock that another client has
  // had since (docs/design/application-locks.md, "Marks"). file_lock_mark() is 0 if this clerk
  // holds no file lock. Otherwise it is a number that never falls under this lease. It takes O(1).
  std::uint64_t file_lock_mark() const;
  // Waits until the lease `former` is gone, or its recovery has failed. If a lock that it held at
  // mark m has since been granted in a conflicting mode to anybody but this clerk, the result is at
  // least m. It is 0 if none was, and UINT64_MAX if the coordinator cannot tell, as for a lease
  // that never had a lock. After a restart of the coordinator it covers all earlier marks.
  Task<Result<std::uint64_t>> file_locks_taken_from(LeaseNumber former);
  // Asks the coordinator, once, to end the leases that have run out.
  void end_silent_leases();

  // Tells the observer that something under this lock was changed.
  void note_change(LockName name) const;

  const JoinResult& join_result() const;
  ReleaseNumber store_release() const;
  // Errc::read_only if this lease cannot get locks in `mode`.
  Status check_mode(Mode mode) const;
  bool usable() const;  // neither suspended nor lost
  // Whether the lease's deadline is still ahead, so that no other client can have our locks.
  bool lasts() const;
  // For callers that work without a pin, which a suspension therefore does not stop. Errors:
  // Errc::lost and shut_down.
  Task<Status> wait_until_lease_lasts();
  ClerkStatus status() const;
  // The requests that no lock server has answered yet, without tries.
  std::vector<stats::PendingLock> pending_locks() const;
  // Sends lock::Figures to the coordinator, once. Does nothing without a lease.
  void send_figures(Bytes encoded);
  // Asks the coordinator how many inodes are in use outside the allocation groups `left_out`.
  // Errc::unavailable at once if the clerk is not usable, or the coordinator is not connected, and
  // after 1.5 s if it does not answer. Requires: no other call of it is running, and `left_out`
  // has at most lock::left_out_max entries.
  Task<Result<std::uint64_t>> count_inodes(std::vector<std::uint64_t> left_out);

 private:
  void unpin(LockName name, Mode mode) override;
  bool holds() const override;
  Pin give(LockName name, Mode mode, std::source_location by);

  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace plumeria::clerk
