// Answers the kernel's requests for file locks, which are those of flock(2) and fcntl(2).
//
// Errors     A call that would exceed one of the bounds below gets ENOLCK. The bounds exist because
//            the lock service keeps all file locks in memory, and because some of its steps take
//            time in proportion to a file's owners times its waiters.
// Threads    The executor's.
// Ownership  Borrows the arguments of its constructor.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/container/flat_hash_set.h>

#include <map>
#include <set>
#include <tuple>

#include "node/fuse/connection/replies.h"
#include "node/fuse/handlers/attribute_requests.h"
#include "node/fuse/losses/loss_reporter.h"
#include "node/fuse/protocol/encode.h"
#include "node/fuse/takeover/saved_session.h"
#include "runtime/base/coro/task.h"

namespace plumeria::fuse {

class LockRequests {
 public:
  // The bounds, which count only what is on this mount. One user may have `waiters_of_user_max`
  // waiting calls, but only `waiters_min` while all users together have `waiters_max` or more.
  static constexpr std::size_t ranges_of_user_max = 65'536, owners_of_file_max = 4096;
  // Likewise for ranges, so that delegated files cannot take the mount beyond its server's bound.
  static constexpr std::size_t ranges_max = 524'288, ranges_min = 16;
  static constexpr std::size_t waiters_of_user_max = 1024, waiters_max = 2048, waiters_min = 16;

  LockRequests(Executor& executor, fs::Operations& operations, Replies& replies,
               AttributeRequests& attributes, LossReporter& losses)
      : operations_(operations),
        replies_(replies),
        attributes_(attributes),
        losses_(losses),
        resumed_(executor) {}

  // test() answers GETLK. set() answers SETLK, or SETLKW if `wait` is true.
  Task<void> test(Request request, fuse_lk_in in);
  Task<void> set(Request request, fuse_lk_in in, bool wait);
  // Any signal ends a wait for a lock, as on a local file system.
  void interrupt(std::uint64_t unique);
  // Withdraws all waits for locks from the lock service, without a reply, until resume().
  void suspend();
  void resume();
  bool has_suspended(std::uint64_t unique) const { return suspended_.contains(unique); }
  // Ends all waits for locks. To be called when the connection has ended, for which the kernel
  // sends no INTERRUPT.
  void stop();

  // For the closing of a descriptor, at which its process loses its fcntl locks on the file.
  Task<Status> flush(fs::InodeNumber inode, std::uint64_t owner);
  // A handle is released, and loses its flock and its own fcntl locks.
  Task<void> released(fs::InodeNumber inode, fuse_release_in in);

  // For a take-over.
  void save(SavedSession& saved) const;
  void restore(const SavedSession& saved);

 private:
  // The calls of one owner on one file that overlap in time.
  struct Calls {
    std::uint32_t under_way = 0;
    bool had_locks = false;  // before the first of them
    bool has_granted_to_killed = false, has_granted_to_living = false;
  };
  bool is_owner(fs::InodeNumber inode, std::uint64_t owner) const;
  void note_owner(fs::InodeNumber inode, std::uint64_t owner, std::uint64_t handle);
  bool has_room_for(std::uint32_t uid, const clerk::FileLock& lock) const;
  Task<Status> wait_if_room(Request request, clerk::FileLock lock);
  Task<Status> wait_for_lock(std::uint64_t unique, clerk::FileLock lock);
  Task<void> drop_locks_of_handle(fs::InodeNumber inode, std::uint64_t handle);
  Status check_holder(const clerk::FileLock& lock, fs::HandleId handle) const;
  Status report_losses_to_unlock(const Request& request, const clerk::FileLock& lock,
                                 fs::HandleId handle, Status done, bool& is_unheard);
  Task<void> wait_for_signal(Request request);
  void meter(const Request& request, const clerk::FileLock& lock, const Status& done,
             TimePoint began);

  fs::Operations& operations_;
  Replies& replies_;
  AttributeRequests& attributes_;
  LossReporter& losses_;
  mount::LockHolders& holders_ = losses_.holders();
  // The owners that have had fcntl locks of a file, and the handle by which each locked last.
  absl::flat_hash_map<std::pair<fs::InodeNumber, std::uint64_t>, std::uint64_t> owners_;
  // The contents of `owners_` again, ordered as (inode, handle, owner).
  std::set<std::tuple<fs::InodeNumber, std::uint64_t, std::uint64_t>> owners_by_handle_;
  std::map<std::uint32_t, std::size_t> waiters_by_user_;
  absl::flat_hash_set<std::uint64_t> waiting_;  // requests that INTERRUPT can end
  std::map<std::tuple<fs::InodeNumber, bool, std::uint64_t>, Calls> calls_;
  absl::flat_hash_set<std::uint64_t> suspended_;
  bool is_suspended_ = false, is_stopped_ = false;
  Event resumed_;
};

}  // namespace plumeria::fuse
