// The PageGate of each inode, and the requests that wait at it or run under a revoked lock.
//
// A handler passes the gate with a Turn. PageCache and KernelSizes let kept requests through.
//
// Threads    The executor's.
// Ownership  Borrows the KernelState. Outlives its Turns.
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

  // A reference lasts until the next suspension, unless the gate is not quiet().
  PageGate& operator[](fs::InodeNumber inode) { return gates_[inode]; }
  PageGate* find(fs::InodeNumber inode) { return gates_.find(inode); }
  bool contains(fs::InodeNumber inode) const { return gates_.contains(inode); }
  bool is_quiet(fs::InodeNumber inode) const;  // Leaves a packed gate packed.
  bool keeps(std::uint64_t unique) const { return kept_.contains(unique); }
  std::vector<fs::InodeNumber> closed_files_with_pages() const;
  // See PageGate::disturb().
  void disturb(fs::InodeNumber inode);
  // Whether the kernel may be given a smaller size under the lock as it is held. That cuts pages
  // off, for which READs must be answered, and those need the lock exclusively if the file may be
  // mapped.
  bool may_cut_pages(fs::InodeNumber inode);

  // Lets all kept requests start over.
  void release(fs::InodeNumber inode);
  // Lets kept requests run under the lock that is being revoked.
  void answer(fs::InodeNumber inode, const std::vector<std::uint64_t>& uniques);
  // Whether one of those is inside the file system. An invalidation may be waiting for that one.
  bool is_executing(fs::InodeNumber inode) const;
  // Waits until all of them are replied to. Answers what blocks them.
  Task<void> wait_for_replies(fs::InodeNumber inode);

  // A READ that has stepped back keeps its pages locked and empty, and reads the file anew later.
  // So no invalidation has to wait for those. Returns what is left of `ranges` without them.
  std::vector<Range> around_parked_reads(fs::InodeNumber inode, std::vector<Range> ranges) const;
  bool has_parked_read_since(fs::InodeNumber inode, TimePoint then) const;

  // See PageGate::killed(). The request's Turn fails with Errc::interrupted.
  void killed(fs::InodeNumber inode, std::uint64_t unique);

  void forget(fs::InodeNumber inode);
  void pack() { gates_.pack(); }
  // The connection has ended, and all kept requests go on.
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

// One request's passage through the gate of its file. It must be destroyed in the same step of the
// executor in which the reply is sent.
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

  // Waits until the request may run, and awaits `call(access)`, which makes a Task of a Result. It
  // is repeated for as long as it finds the lock being revoked (Errc::again). May be used many
  // times. Errc::interrupted: the request was killed.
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
  // A WRITE is done, with or without success. What reads its pages may go on.
  void written();
  // Leaves the gate for a long wait, so that no revoke waits with it. run() passes it again.
  void step_back();
  // For a request of the kind `attributes`: from now on it runs under no revoked lock.
  void wait_for_next_lock();

  fs::InodeNumber inode() const { return inode_; }
  const DataRequest& request() const { return request_; }
  bool is_under_revoke() const { return access_ == fs::Access::under_revoke; }

 private:
  std::optional<Future<fs::Access>> arrive();  // Nothing: it may run at once.
  void count_executing(int step);
  Task<void> withdraw();
  void leave(bool is_replying);
  void leave_killed();
  void unpark();
  bool is_killed() const { return gates_.kernel_.connection.replies().is_killed(request_.unique); }

  RequestGates& gates_;
  const fs::InodeNumber inode_;
  DataRequest request_;
  std::optional<fs::Access> access_;  // while it is past the gate
};

}  // namespace plumeria::fuse
