// The part of a clerk that finds out whether other mounts run a file or have it open for writing,
// and receives their questions (docs/design/namespace.md, "Running programs").
//
// Invariant   No other mount begins to write a file while its lock is held here, nor to run it
//             while the lock is held exclusively. So what users() rules out stays ruled out for
//             that long.
// Ownership   Borrows the other parts of the clerk.
// Threads     Every call comes from the executor.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <utility>

#include "runtime/base/coro/alarm.h"
#include "runtime/base/coro/async.h"
#include "schema/lock/messages.h"

namespace plumeria::clerk {

class LeaseClient;
class Locks;
class LockServers;

class UseQuestions {
 public:
  UseQuestions(World world, LockServers& servers, Locks& locks, const LeaseClient& lease_client)
      : world_(world), servers_(servers), locks_(locks), lease_client_(lease_client) {}
  UseQuestions(const UseQuestions&) = delete;
  UseQuestions& operator=(const UseQuestions&) = delete;

  // Who else may use the file. Requires: its lock is held, and exclusively to learn of runners.
  lock::FileUsers users(std::uint64_t inode) const;
  // Whether another mount needs this use lock for the file of this generation (0: any). A holder
  // that keeps the lock and its lease, but does not answer for a minute, counts as needing it.
  // Fails only if the lease is over. Requires: no pins, because a holder may need the inode's lock.
  Task<Result<bool>> is_claimed(lock::LockName name, std::uint64_t generation);

  // The holder gets the questions about this clerk's locks. It calls `claim`, which it may do after
  // the clerk's end, or releases the lock. If it does neither, the question comes again.
  using Holder = std::function<void(const lock::UseQuestion&, Callback claim)>;
  void set_holder(Holder holder) { holder_ = std::move(holder); }

  // The items of the server that has the lock.
  void receive(const lock::UseAnswer& item);
  void receive(const lock::UseQuestionForwarded& item);

 private:
  World world_;
  LockServers& servers_;
  Locks& locks_;
  const LeaseClient& lease_client_;

  std::uint64_t last_serial_ = 0;
  // The open questions by lock and serial number, and their answers.
  std::map<std::pair<lock::LockName, std::uint64_t>, std::optional<bool>> answers_;
  Event changed_{world_.executor};
  Alarm next_repetition_{world_.executor, [this] { changed_.notify_all(); }};

  Holder holder_;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace plumeria::clerk
