// The part of a clerk that tells other mounts of changes of the files that they have open, and
// receives their notices (docs/design/namespace.md, "Notices").
//
// Invariant   A notice names a size only while that is the file's: it is sent with the change, and
//             so ahead of the release of the lock, and is repeated with the size only under the
//             same grant.
// Ownership   Borrows the other parts of the clerk.
// Threads     Every call comes from the executor.
// Errors      None. A listener that does not answer for the length of a lease is not awaited again
//             until it has answered.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/flat_hash_map.h>
#include <absl/container/flat_hash_set.h>

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "runtime/base/coro/alarm.h"
#include "runtime/base/coro/async.h"
#include "schema/lock/messages.h"

namespace plumeria::clerk {

class LeaseClient;
class Locks;
class LockServers;

// The end of a notice, for those who wait for it. It may outlive the clerk.
struct Announcement {
  explicit Announcement(Executor& executor) : ended(executor) {}
  bool has_ended = false;  // All listeners have followed, or the lease is over.
  Event ended;
};

class Notices {
 public:
  Notices(World world, LockServers& servers, Locks& locks, const LeaseClient& lease_client)
      : world_(world), servers_(servers), locks_(locks), lease_client_(lease_client) {}
  Notices(const Notices&) = delete;
  Notices& operator=(const Notices&) = delete;

  // Whether the store's release has notices, listener locks and use locks.
  bool are_available() const;

  // Tells the file's listeners, if it may have any. To be called in the same step as the change,
  // under the lock or the range that covers it.
  void announce(lock::FileChange change);
  // Null unless listeners have yet to follow a change of the file that this clerk has announced.
  std::shared_ptr<Announcement> pending(std::uint64_t inode) const;

  // The listener gets the notices of other mounts, and calls `done` when its kernel has followed,
  // which may be after the clerk's end. Without one, each notice is confirmed at once.
  using Listener = std::function<void(const lock::FileChange&, Callback done)>;
  void set_listener(Listener listener) { listener_ = std::move(listener); }

  // The items of the server that has the file's lock.
  void receive(const lock::Listeners& item);
  void receive(const lock::NoticeConfirmed& item);
  void receive(const lock::NoticeForwarded& item);
  // Repeats the notices that are pending. If the lease is over, it ends them instead.
  void ask_again();

 private:
  struct Pending {
    lock::Notice notice;
    std::uint64_t fence = 0;  // of the exclusive grant under which the file was changed, or 0
    std::optional<std::vector<lock::LeaseNumber>> listeners;
    absl::flat_hash_set<lock::LeaseNumber> confirmed;
    TimePoint sent{}, deadline = TimePoint::max();
    std::shared_ptr<Announcement> announcement;
  };

  std::uint64_t exclusive_grant(std::uint64_t inode) const;
  Pending* find(std::uint64_t inode, std::uint64_t serial);
  void send(Pending& pending);
  void repeat(Duration age);
  void end_if_followed(Pending& pending);
  void end(Pending& pending);

  World world_;
  LockServers& servers_;
  Locks& locks_;
  const LeaseClient& lease_client_;

  std::uint64_t last_serial_ = 0;
  absl::btree_map<std::uint64_t, Pending> pending_;  // by inode
  absl::flat_hash_set<lock::LeaseNumber> late_;
  Alarm next_repetition_{world_.executor, [this] { repeat(repetition_interval); }};
  static constexpr Duration repetition_interval = 250ms;

  Listener listener_;
  // The highest serial number by writer and lock group. Notices of two groups come in any order.
  absl::flat_hash_map<std::pair<lock::LeaseNumber, std::size_t>, std::uint64_t> newest_;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace plumeria::clerk
