// Keeps an inode's lock for the duration of an operation that a revoke may have to wait for.
//
// Normally the operation pins the lock. But the kernel may be unable to invalidate a page until a
// request for it is answered, and waiting for the revoked lock would then deadlock. Such a request
// runs without a pin, under the lock that is being revoked (Access::under_revoke,
// docs/design/kernel.md).
//
// Invariant  Operations without a pin exclude each other as pins do. None starts during the
//            write-back for the revoke, and the lock is not released while one runs.
// Threads    The executor's.
// Errors     Errc::again: the lock is being revoked; retry when the revoke has ended.
#pragma once

#include <absl/container/flat_hash_set.h>

#include <map>
#include <memory>
#include <optional>
#include <utility>

#include "file_system/fs/data/file/file_table.h"

namespace plumeria::fs {

// One exclusive pin for reads that are under way together; the last of them drops it.
struct ReadersPin {
  explicit ReadersPin(Executor& executor) : answered(executor) {}
  std::optional<Result<Pin>> pin;
  Event answered;
};

struct DataHoldsUses {
  World world_;
  clerk::Clerk& clerk_;
  Lease& lease_;
  TaskScope& tasks_;
  FileTable& files_;
};

class DataHolds : private DataHoldsUses {
 public:
  // Marks an operation that runs without a pin. The inode's lock is not released while this lives.
  class UnderRevoke {
   public:
    UnderRevoke(DataHolds& holds, InodeNumber inode, Mode mode)
        : holds_(&holds), inode_(inode), mode_(mode) {
      Unpinned& running = holds_->under_revoke_[inode_];
      ++(mode_ == Mode::exclusive ? running.exclusive : running.shared);
    }
    UnderRevoke(UnderRevoke&& other) noexcept
        : holds_(std::exchange(other.holds_, nullptr)), inode_(other.inode_), mode_(other.mode_) {}
    UnderRevoke& operator=(UnderRevoke&&) = delete;
    ~UnderRevoke() {
      if (holds_ == nullptr) return;
      const auto running = holds_->under_revoke_.find(inode_);
      --(mode_ == Mode::exclusive ? running->second.exclusive : running->second.shared);
      if (running->second.shared + running->second.exclusive == 0)
        holds_->under_revoke_.erase(running);
      holds_->under_revoke_changed_.notify_all();
    }

   private:
    DataHolds* holds_;
    InodeNumber inode_;
    Mode mode_;
  };
  // What an operation keeps while it runs: one of the three members.
  struct Hold {
    Pin pin;
    std::optional<UnderRevoke> under_revoke;
    std::shared_ptr<ReadersPin> with_readers;
  };

  explicit DataHolds(DataHoldsUses uses) : DataHoldsUses(uses) {}

  // Keeps the inode's lock in `mode` for as long as the result lives. With Access::normal that is a
  // pin. With Access::under_revoke it is an UnderRevoke if the lock is being released, and a pin
  // otherwise.
  Task<Result<Hold>> hold_data(InodeNumber inode, Mode mode, Access access);
  // Pins the lock exclusively for a read, as Operations::read() needs for a file that may be
  // mapped. Concurrent reads share the pin, or the disk would get only one of them at a time.
  Task<Result<Hold>> hold_with_readers(InodeNumber inode);

  // Whether an operation runs under the inode's lock without a pin.
  bool has_unpinned(InodeNumber inode) const { return under_revoke_.contains(inode); }
  // Runs the write-back for a revoke when no operation runs without a pin, and lets none start
  // meanwhile. `write_back` has not started yet.
  template <class T>
  Task<T> run_alone(InodeNumber inode, Task<T> write_back) {
    while (has_unpinned(inode)) co_await under_revoke_changed_.next();
    writing_back_.insert(inode);
    T result = co_await write_back;
    writing_back_.erase(inode);
    under_revoke_changed_.notify_all();
    co_return result;
  }

 private:
  struct Unpinned {
    std::uint32_t shared = 0, exclusive = 0;
  };
  bool may_run_unpinned(InodeNumber inode, Mode mode) const;
  Task<void> pin_for_readers(InodeNumber inode, std::shared_ptr<ReadersPin> readers);

  std::map<InodeNumber, Unpinned> under_revoke_;   // operations that run without a pin
  absl::flat_hash_set<InodeNumber> writing_back_;  // inodes that are written back for a revoke
  Event under_revoke_changed_{world_.executor};    // an entry of one of these two has ended
};

}  // namespace plumeria::fs
