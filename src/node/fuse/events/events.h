// With -o events, the inotify watchers of a mount hear of other mounts' changes
// (docs/design/events.md). FUSE can neither report a watch nor raise an event. So the daemon finds
// the watches in /proc, and a thread repeats each watched change as a system call, an *echo*, which
// the daemon answers without any effect.
//
//   mount::ChangeQueue ─► Events ─► EchoSeries ─► EchoThread ─► the kernel ─► EchoGate
//        the records      watched?   which calls   makes them    raises        answers them
//
// Invariant  An event may be late, repeated or weakened, but changes the result of no call. No
//            series of echoes begins during a take-over.
// Threads    The executor's. Scans have a thread of their own.
// Ownership  Borrows the arguments of its constructor. Destroy it with the executor stopped.
#pragma once

#include <map>
#include <memory>
#include <optional>

#include "node/fuse/events/echo_series.h"
#include "node/fuse/events/watches.h"
#include "node/mount/changes/change_queue.h"

namespace plumeria::fuse::events {

// Errc::not_supported or Errc::not_permitted, with the reason, unless this process can raise events
// on a connection whose reply to INIT is `init`.
Status check_support(const fuse_init_out& init);

class Events {
 public:
  // `upcalls` are those of `cache`.
  Events(CacheParts& cache, const fs::Upcalls& upcalls, EchoGate& gate);
  ~Events();
  Events(const Events&) = delete;
  Events& operator=(const Events&) = delete;

  // For mount::Mount::subscribe().
  mount::ChangeQueue& queue() { return queue_; }
  const EchoCounts& counts() const { return counts_; }

 private:
  bool may_echo() const { return !connection_.has_ended() && !kernel_.is_leaving; }
  bool is_reachable(const lock::FileId& file) const;
  bool is_watched(const lock::FileId& file, std::uint32_t mask) const;
  bool is_any_name_watched(const lock::ChangeRecord& record) const;
  bool needs_echo(const lock::ChangeRecord& record) const;
  bool has_unknown_side(const lock::ChangeRecord& record) const;
  bool would_wait_in_kernel(const lock::ChangeRecord& record, TimePoint time) const;

  void wake();
  Task<void> work();
  Task<void> echo_queued();
  Task<void> echo(EchoSeries* series, lock::ChangeRecord record);
  bool was_raised_by_move(const lock::ChangeRecord& record);
  Task<void> close_gaps();
  Task<void> list(fs::InodeNumber watched, WallTime since);
  Task<bool> move_directory(fs::InodeNumber directory, Name target,
                            std::shared_ptr<BlockingCall>* call);

  void request_scan();
  Task<bool> wait_for_new_scan(Duration timeout);
  Task<void> scan();
  Task<bool> run_scan();

  CacheParts& cache_;
  KernelState& kernel_ = cache_.kernel;
  Connection& connection_ = kernel_.connection;
  EchoGate& gate_;
  mount::ChangeQueue queue_;
  EchoCounts counts_;
  bool is_working_ = false, is_listing_ = false;
  std::optional<TimePoint> front_since_;  // when the next record has begun to wait for its turn
  TimePoint register_at_{};  // when the register next gets ChangeQueue::complete_until()
  // The new names of the directories whose moves have raised their events ahead of their records.
  std::map<fs::InodeNumber, Name> moved_;

  Watches watches_;
  std::shared_ptr<Scan> scan_;  // the running one, or the last
  bool is_scanning_ = false, wants_scan_ = false, is_scan_overdue_ = false;
  std::uint64_t scans_begun_ = 0, scans_ended_ = 0;
  TimePoint scanned_at_{}, may_scan_at_{};
  Event scan_ended_{connection_.executor()};
  std::vector<std::shared_ptr<Scan>> stuck_;  // Later scans skip the processes that block these.
  TaskScope tasks_;
};

}  // namespace plumeria::fuse::events
