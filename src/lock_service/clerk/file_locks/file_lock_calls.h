// A clerk's outstanding calls for file locks. FileLockClient gets them decided, and this class
// makes their callers wait for the answers.
//
// Ownership   Borrows the servers.
// Threads     Every call comes from the executor.
// Errors      As in clerk/clerk.h, or the error that was given to lose().
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <vector>

#include "lock_service/clerk/file_locks/file_lock_client.h"
#include "lock_service/clerk/servers/lock_servers.h"
#include "runtime/base/coro/async.h"
#include "runtime/base/result.h"
#include "runtime/base/world.h"

namespace plumeria::clerk {

class FileLockCalls {
 public:
  // `may_decide` is as in FileLockClient::Step.
  // `rearm` is called when next_tick() may have changed.
  FileLockCalls(World world, LockServers& servers, std::function<bool()> may_decide,
                Callback rearm);

  // These work as Clerk::set_file_lock() and the functions after it do. Requires: the lease is not
  // over.
  Task<Status> set(FileLock lock, bool wait, std::uint64_t request);
  void cancel(std::uint64_t request);
  Task<Result<FileLock>> test(FileLock lock);
  Task<Status> drop(std::uint64_t inode, bool is_flock, std::uint64_t owner);
  Task<Status> copy(lock::LeaseNumber holder, std::vector<FileLock> locks);
  Task<Status> reclaim(lock::LeaseNumber former, std::vector<FileLock> locks);
  Task<Status> drop_all();
  std::uint64_t mark() const { return std::max(client_.mark(servers_.epoch()), mark_at_loss_); }
  Task<Result<std::uint64_t>> taken_from(lock::LeaseNumber former);

  // Messages from the coordinator: the answer to a call, and the recall of a file's delegation.
  void answered(const lock::FileLockAnswer& answer);
  void recalled(std::uint64_t inode);
  // Sends the locks and waiting calls of all delegated files to the coordinator.
  void return_delegations();
  // These three are as in clerk/clerk.h.
  bool keep_delegation(std::uint64_t inode) { return client_.keep_delegation(inode); }
  void on_delegation_wanted(std::function<void(std::uint64_t)> callback) {
    on_wanted_ = std::move(callback);
  }
  void return_delegation(std::uint64_t inode);
  // Resends every unanswered call.
  void ask_again();
  // All file locks of this client, for the report to a new coordinator.
  std::vector<FileLock> held() const { return client_.held(); }
  std::vector<FileLock> held(std::uint64_t inode) const { return client_.held(inode); }
  lock::Mode own_mode(const FileLock& lock) const { return client_.own_mode(lock); }
  bool is_settled() const { return client_.is_settled(); }
  // Whether a lock on this file is held or requested.
  bool concerns(std::uint64_t inode) const { return client_.concerns(inode); }
  // The lease is lost, and the locks with it. All waiting calls fail with `why`.
  void lose(const Error& why);

  void tick();
  TimePoint next_tick() const { return client_.next_tick(); }

 private:
  using Answer = Result<lock::FileLockAnswer>;
  Task<Answer> call(lock::FileLockKind kind, FileLock lock, bool wait, std::uint64_t request);
  Future<Answer> answer_to(CallNumber number, const FileLockClient::Step& step);
  FileLockClient::Step begin_step() const {
    return {world_.clock.now(), may_decide_(), servers_.epoch()};
  }
  void carry_out(const FileLockClient::Step& step);

  World world_;
  LockServers& servers_;
  std::function<bool()> may_decide_;
  Callback rearm_;
  std::function<void(std::uint64_t)> on_wanted_;
  FileLockClient client_;
  std::uint64_t mark_at_loss_ = 0;  // Changes may still be made under the lost locks.
  std::map<CallNumber, Promise<Answer>> waiting_;
  lock::LeaseNumber former_{};  // Copies of its locks are reclaims.
  Status lease_;                // the error that was given to lose()
};

}  // namespace plumeria::clerk
