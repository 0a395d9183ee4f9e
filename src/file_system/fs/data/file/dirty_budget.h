// How much file data is dirty on this mount, how much may be, and who waits for that to change.
//
// Invariant  The sums are those over all files. The transitions of File keep them, and wake the
//            writers that wait for room.
// Threads    The executor's.
#pragma once

#include <algorithm>
#include <cstdint>

#include "runtime/base/coro/async.h"

namespace plumeria::fs {

class DirtyBudget {
 public:
  DirtyBudget(World world, std::uint64_t usual_limit) : world_(world), usual_limit_(usual_limit) {}

  std::uint64_t bytes() const { return bytes_; }
  std::uint64_t runs() const { return runs_; }
  std::uint64_t usual_limit() const { return usual_limit_; }
  // In bytes. Before a snapshot, no more may be dirty than can be written during its pause.
  std::uint64_t limit() const {
    return awaits_snapshot() ? std::min<std::uint64_t>(usual_limit_, 8u << 20) : usual_limit_;
  }
  // Returns how many bytes of the budget are used by dirty data of `bytes` bytes in `runs`
  // contiguous runs. Each run needs bookkeeping and a write request of its own, so the runs count
  // for a minimum size on average. That matters only if they are tiny.
  static std::uint64_t memory_of(std::uint64_t bytes, std::uint64_t runs) {
    constexpr std::uint64_t run_memory_min = 1024;  // bytes
    return std::max(bytes, runs * run_memory_min);
  }
  bool is_half_dirty() const { return memory() > limit() / 2; }
  bool is_exceeded() const { return memory() > limit(); }

  // Whether the disk had so little space at the last look that it may refuse accepted data.
  bool is_disk_nearly_full() const { return is_disk_nearly_full_; }
  void set_disk_nearly_full(bool is_nearly_full) { is_disk_nearly_full_ = is_nearly_full; }

  // Whether the host may run out of inodes before the dirty files are written back. All mounts
  // together make fewer large files than the margin in that time. Each dirty file has a run, and
  // sixteen times this mount's runs stand for those of all mounts.
  bool are_host_inodes_scarce() const {
    constexpr std::uint64_t margin = 100'000;
    return host_inodes_ < margin + 16 * runs_;
  }
  void set_host_inodes(std::uint64_t available) { host_inodes_ = available; }

  // awaits_snapshot() is true from expect_snapshot() until end_snapshot(), for two seconds at most.
  void expect_snapshot() { snapshot_until_ = world_.clock.now() + 2s; }
  void end_snapshot() { snapshot_until_ = TimePoint{}; }
  bool awaits_snapshot() const {
    return snapshot_until_ != TimePoint{} && world_.clock.now() < snapshot_until_;
  }

  // Makes throttled callers check their condition again.
  void wake_throttled() { throttled_.notify_all(); }
  auto next_throttled_wake() { return throttled_.next(); }
  // Tells the flusher that there may be work.
  void wake_flusher() { flusher_.notify_all(); }
  auto next_flusher_wake() { return flusher_.next(); }

 private:
  friend class File;
  std::uint64_t memory() const { return memory_of(bytes_, runs_); }

  const World world_;
  const std::uint64_t usual_limit_;
  std::uint64_t bytes_ = 0, runs_ = 0;
  std::uint64_t host_inodes_ = 0;  // that were available at the last look
  TimePoint snapshot_until_{};
  bool is_disk_nearly_full_ = false;
  Event throttled_{world_.executor}, flusher_{world_.executor};
};

}  // namespace plumeria::fs
