// Lets the requests of one inode wait and go on as fuse::PageGate decides. It is to the model of
// the kernel what fuse/cache/request_gates.h is to the daemon, but it waits for events where that
// polls.
//
// Ownership  Borrows the world and the count.
// Threads    The node's executor.
#pragma once

#include <cstdint>
#include <map>
#include <type_traits>
#include <vector>

#include "file_system/fs/operations.h"
#include "node/fuse/cache/policy/page_gate.h"
#include "runtime/base/coro/async.h"

namespace plumeria::sim {

struct GateCount {
  std::uint64_t kept = 0, answered_under_revoke = 0;
  std::uint64_t repeated = 0;  // that the mount had not done (Errc::again)
};

class Gate {
 public:
  // One request's passage: run(), for a WRITE written(), and replied().
  struct Turn {
    fuse::DataRequest request;
    fs::Access access = fs::Access::normal;
  };

  Gate(World world, GateCount& count) : world_(world), count_(count), changed_(world.executor) {}

  fuse::PageGate& policy() { return policy_; }

  // Waits until the request may run, and awaits `call(access)`, which makes a Task of a Result. It
  // is repeated for as long as it fails with Errc::again.
  template <class Call>
  std::invoke_result_t<Call, fs::Access> run(Turn* turn, Call call) {
    for (;;) {
      co_await pass(turn);
      auto result = co_await call(turn->access);
      executed(*turn);
      if (result || result.error().code != Errc::again) co_return result;
      co_await withdraw(turn);
    }
  }
  void written(const Turn& turn);
  void replied(const Turn& turn);

  // Lets these kept requests run under the lock that is being revoked.
  void answer(const std::vector<std::uint64_t>& uniques);
  // For a drop that cannot go on: answers what may block it, unless an answer is still running.
  void unblock();
  bool has_unreplied() const { return unreplied_ > 0; }
  // Ends a PageGate::hold().
  void release();

  // Notified whenever a request arrives, ends or is let go.
  Event& changed() { return changed_; }

 private:
  Task<void> pass(Turn* turn);
  void executed(const Turn& turn);
  Task<void> withdraw(Turn* turn);
  void left(const Turn& turn);
  void begin_under_revoke(std::size_t requests);
  void resume(const std::vector<std::uint64_t>& uniques, fs::Access access);

  World world_;
  GateCount& count_;
  fuse::PageGate policy_;
  std::map<std::uint64_t, Promise<fs::Access>> kept_;
  std::size_t executing_ = 0, unreplied_ = 0;  // of the requests under a revoke
  Event changed_;
};

}  // namespace plumeria::sim
