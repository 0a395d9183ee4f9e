// Holds the PageGate of each file, and suspends and resumes the handlers of the requests that those
// gates keep (docs/design/kernel.md, "Revoking pages").
//
// A handler takes its request through the gate with a Turn, which is declared below. During a
// revoke, PageCache and KernelSizes choose kept requests and pass them to answer(). Those handlers
// then run under the lock that is being revoked. All others wait until release().
//
// Threads    The executor's.
// Ownership  Borrows the KernelState. Must outlive its Turns.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <map>
#include <optional>
#include <string>
#include <type_traits>
#include <vector>

#include "node/fuse/cache/kernel_state.h"
#include "node/fuse/cache/policy/page_gate.h"
#include "runtime/base/containers/packed_map.h"
#include "runtime/base/coro/async.h"

namespace plumeria::fuse {

class RequestGates {
 public:
  explicit RequestGates(KernelState& kernel)
      : kernel_(kernel), replied_(kernel.connection.executor()) {}

  // Returns the file's gate, which it creates if necessary. A quiet() gate may be packed or erased,
  // so a reference to one is valid only until the caller next suspends.
  PageGate& operator[](fs::InodeNumber inode) { return gates_[inode]; }
  PageGate* find(fs::InodeNumber inode) { return gates_.find(inode); }
  bool contains(fs::InodeNumber inode) const { return gates_.contains(inode); }
  // Whether the file has no gate, or a quiet() one. Unlike find(), this does not unpack the gate.
  bool is_quiet(fs::InodeNumber inode) const;
  bool keeps(std::uint64_t unique) const { return kept_.contains(unique); }
  // For a take-over: the files that may have cached pages, but no handle that can reach them.
  std::vector<fs::InodeNumber> closed_files_with_pages() const;
  // See PageGate::disturb().
  void disturb(fs::InodeNumber inode);
  // Whether the kernel may be given a smaller size without first taking the lock exclusively. To
  // cut pages off it has to lock them, so their READs must be answered. If the file has an O_RDWR
  // handle, READs need the exclusive lock; the result is then true only during a drop that may
  // answer them.
  bool may_cut_pages(fs::InodeNumber inode);

  // Ends one hold of the gate. After the last one, all kept requests start over.
  void release(fs::InodeNumber inode);
  // Resumes these kept requests, which then run under the lock that is being revoked.
  void answer(fs::InodeNumber inode, const std::vector<std::uint64_t>& uniques);
  // Whether a request that runs under the revoked lock is inside the file system now. An
  // invalidation that is asleep may just be waiting for that request, and need no further answers.
  bool is_executing(fs::InodeNumber inode) const;
  // Waits until all requests that run under the revoked lock have sent their replies. If that takes
  // long, it answers the kept requests that may be blocking them.
  Task<void> wait_for_replies(fs::InodeNumber inode);

  // Returns `ranges` without the pages of *parked* READs, which are those that have left the gate
  // by Turn::step_back(). A parked READ keeps its pages locked and empty, and reads the file afresh
  // later. So its pages need no invalidation, and one would only block on them.
  std::vector<Range> around_parked_reads(fs::InodeNumber inode, std::vector<Range> ranges) const;
  bool has_parked_read_since(fs::InodeNumber inode, TimePoint then) const;

  // The request's caller was killed. If the request is kept, its Turn fails with Errc::interrupted.
  void killed(fs::InodeNumber inode, std::uint64_t unique);

  void forget(fs::InodeNumber inode);
  void pack() { gates_.pack(); }
  // To be called when the connection has ended. Resumes all kept requests.
  void stop();

 private:
  friend class Turn;
  struct PackedGate {
    fs::InodeNumber inode{};
    PageGate::Memory memory;

    static std::optional<PackedGate> of(fs::InodeNumber inode, const PageGate& gate);
    fs::InodeNumber key() const { return inode; }
    PageGate value() const { return PageGate(memory); }
  };
  // Counts a file's requests that run under the revoked lock: those that are inside the file
  // system, and those that have not sent their reply.
  struct UnderRevoke {
    std::uint32_t executing = 0, unreplied = 0;
  };

  struct Parked {
    Range pages;
    TimePoint since{};
  };

  void resume(const std::vector<std::uint64_t>& uniques, fs::Access access);
  void erase_if_idle(fs::InodeNumber inode);

  KernelState& kernel_;
  PackedMap<fs::InodeNumber, PageGate, PackedGate> gates_;
  std::map<std::uint64_t, Promise<fs::Access>> kept_;  // by Request::unique
  absl::flat_hash_map<fs::InodeNumber, UnderRevoke> under_revoke_;
  std::map<fs::InodeNumber, std::map<std::uint64_t, Parked>> parked_;  // by Request::unique
  Event replied_;
};

// The passage of one request through the gate of its file. A handler creates a Turn, and makes its
// calls of the file system through run(). The destructor tells the gate that the request has been
// answered, so the handler must not suspend between sending the reply and destroying the Turn.
class Turn {
 public:
  Turn(RequestGates& gates, fs::InodeNumber inode, DataRequest request)
      : gates_(gates), inode_(inode), request_(request) {}
  ~Turn() {
    unpark();
    leave(/*is_replying=*/true);
  }
  Turn(const Turn&) = delete;
  Turn& operator=(const Turn&) = delete;

  // Waits until the gate lets the request pass, and then awaits `call(access)`, which returns a
  // Task of a Result. `access` says whether to take the lock as usual, or to use the one that is
  // being revoked. If the call fails with Errc::again, because a revoke has begun, the request goes
  // back to the gate, and the call is repeated. run() may be used several times for one request.
  // Errc::interrupted: the request's caller was killed.
  template <class Call>
  std::invoke_result_t<Call, fs::Access> run(Call call) {
    for (;;) {
      if (access_) count_executing(1);
      while (!access_) {
        if (is_killed()) co_return fail(Errc::interrupted);
        std::optional<Future<fs::Access>> kept = arrive();
        if (!kept) break;
        const fs::Access access = co_await *kept;
        if (access == fs::Access::under_revoke) access_ = access;
      }
      auto result = co_await call(*access_);
      count_executing(-1);
      if (is_killed()) {
        leave_killed();
        co_return fail(Errc::interrupted);
      }
      if (result || result.error().code != Errc::again) co_return result;
      co_await withdraw();
    }
  }
  // To be called when a WRITE is done, with or without success. READs of its pages may then go on.
  void written();
  // Leaves the gate before a long wait, so that no revoke has to wait for this request. A READ is
  // parked meanwhile. The next run() passes the gate again.
  void step_back();
  // Leaves the gate, and makes sure that the next run() does not use a lock that is being revoked.
  // Requires: the request is of the kind `attributes`.
  void wait_for_next_lock();

  fs::InodeNumber inode() const { return inode_; }
  const DataRequest& request() const { return request_; }
  bool is_under_revoke() const { return access_ == fs::Access::under_revoke; }

 private:
  std::optional<Future<fs::Access>> arrive();  // Returns nothing if the request may run at once.
  void count_executing(int step);
  Task<void> withdraw();
  void leave(bool is_replying);
  void leave_killed();
  void unpark();
  bool is_killed() const { return gates_.kernel_.connection.replies().is_killed(request_.unique); }

  RequestGates& gates_;
  const fs::InodeNumber inode_;
  DataRequest request_;
  std::optional<fs::Access> access_;  // set while the request is past the gate
};

}  // namespace plumeria::fuse
