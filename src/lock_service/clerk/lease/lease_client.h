// The part of a clerk that joins the lock service, renews the lease, and leaves or loses it
// (docs/design/leases.md, "Leases"). It tells the other parts when locks may be used and when they
// are gone.
//
// Invariant   A lease that is over stays over. Locks are usable only while the lease is.
// Ownership   Borrows the options and the other parts. Outlives its tasks, unless the executor was
//             stopped.
// Threads     Every call comes from the executor.
// Errors      Errc::unavailable if the coordinator does not answer in time.
#pragma once

#include <algorithm>
#include <cstdint>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>

#include "lock_service/clerk/clerk.h"
#include "lock_service/clerk/file_locks/file_lock_calls.h"
#include "lock_service/clerk/lease/lease_keeper.h"
#include "lock_service/clerk/locks/locks.h"
#include "lock_service/clerk/ranges/ranges.h"
#include "lock_service/clerk/servers/lock_servers.h"
#include "runtime/base/coro/async.h"
#include "runtime/base/result.h"

namespace plumeria::clerk {

class LeaseClient {
 public:
  // `rearm` is called when next_tick() may have changed.
  LeaseClient(World world, const ClerkOptions& options, LockServers& servers, Locks& locks,
              Ranges& ranges, FileLockCalls& file_locks, Callback rearm);

  // These work as Clerk::join(), leave(), declare_lost() and wait_until_lease_lasts() do.
  Task<Result<JoinResult>> join(Duration timeout);
  Task<Status> leave();
  void lose(std::string_view reason);
  Task<Status> wait_until_it_lasts();
  // The store has gone back in time: the lease is lost, or the attempt to join fails.
  void rolled_back();
  // The coordinator will not serve this clerk: the lease is lost, or the attempt to join fails.
  void denied(const std::string& why);

  // Whether the lease was lost or left. From then on every call fails with why_over().
  bool is_over() const { return left_ || locks_.core().is_lost(); }
  bool has_left() const { return left_; }
  Error why_over() const;
  // Whether messages of this lease are for us.
  bool has(LeaseNumber lease) const { return is_joined_ && lease == join_result_.lease; }
  bool is_joined() const { return is_joined_; }
  const JoinResult& join_result() const { return join_result_; }
  const LeaseKeeper& lease() const { return keeper_; }
  ReleaseNumber store_release() const { return store_release_; }

  // Handles an item from the coordinator, which may be of another epoch or precede the lease.
  // Returns false if the item is not about the lease.
  bool receive(const lock::Header& header, const lock::Item& item);
  // The coordinator has answered the join or renewal that was sent at `sent`. `wall` is the store's
  // time in its answer.
  void renewed(TimePoint sent, const lock::LeaseTerms& terms, WallTime wall);
  // A lock server wants this grant back, or with Sequence::none the commit of a delta. This matters
  // only while the store does not answer the mount: if the demand is repeated, renewals tell the
  // coordinator that the mount keeps somebody waiting (lock::Stalled).
  void note_wanted(LockName name, lock::Sequence sequence);
  // There is a new connection to the coordinator.
  void connected();

  // Suspends the clerk if the lease is running out, and sends a renewal if one is due.
  void look_at_lease();
  // Resends the join or leave if a retry is due.
  void repeat();
  TimePoint next_tick() const { return std::min(keeper_.next_tick(), again_at_); }

 private:
  TimePoint now() const { return world_.clock.now(); }
  void joined(const lock::Header& header, const lock::Joined& answer);
  void rejoin(lock::Epoch epoch, const lock::Layout& layout);
  void learn_time(TimePoint sent, WallTime wall);
  void send_join();
  void send_renewal();
  void send_leave();

  World world_;
  const ClerkOptions& options_;
  LockServers& servers_;
  Locks& locks_;
  Ranges& ranges_;
  FileLockCalls& file_locks_;
  Callback rearm_;
  LeaseKeeper keeper_;
  JoinResult join_result_;
  ReleaseNumber store_release_ = previous_release;
  std::uint64_t instance_ = 0;
  std::uint64_t progress_ = 0;  // ClerkOptions::progress at the last renewal
  bool joining_ = false, is_joined_ = false, leaving_ = false, left_ = false;
  bool owes_time_ = false;  // see lock::StoreTime
  bool is_denied_ = false;  // the last attempt to join
  struct Stall {
    std::set<std::pair<LockName, lock::Sequence>> revoked;
    TimePoint repeated_at = TimePoint::min();  // of one of these revokes
  };
  std::optional<Stall> stall_;  // while renewals are sent with lock::Stalled
  std::string join_error_, lost_reason_;
  TimePoint again_at_ = TimePoint::max();  // see repeat()
  Event changed_;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace plumeria::clerk
