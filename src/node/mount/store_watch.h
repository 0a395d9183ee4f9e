// Notices that a mount has lost its store (docs/design/leases.md, "A mount without its store").
//
// A request is *late* after a twentieth of the lease duration. It may take long for good reasons,
// so a late one is only the occasion for a probe (disk/prober.h), and silence() tells how long that
// has gone unanswered. On a pool, which has no connection whose end would tell, an idle mount makes
// a request every half lease duration.
//
// Ownership  Borrows the disk. After start() it may be destroyed only when the executor has
//            stopped.
// Threads    Every call comes from the executor.
#pragma once

#include <algorithm>
#include <functional>
#include <list>
#include <utility>

#include "runtime/base/coro/alarm.h"
#include "virtual_disk/disk/disk.h"
#include "virtual_disk/disk/prober.h"
#include "virtual_disk/disk/restore_mark.h"

namespace plumeria::mount {

class StoreWatch {
 public:
  StoreWatch(World world, disk::VirtualDisk& disk) : world_(world), disk_(disk) {}

  // `is_transferring` is that of MountOptions.
  void start(Duration lease_duration, std::function<bool(TimePoint)> is_transferring) {
    is_transferring_ = std::move(is_transferring);
    lease_duration_ = lease_duration;
    answered_at_ = world_.clock.now();
    ring();
  }
  void stop() { lease_duration_ = {}; }

  // Returns `request`, a request to the disk, and times it if the store is being watched. `bytes`
  // is how much data the request transfers.
  template <class T>
  Task<T> watched(Task<T> request, std::uint64_t bytes = 0) {
    return lease_duration_ == Duration() ? std::move(request) : timed(std::move(request), bytes);
  }

  // Returns the time since the pool last answered. Returns nothing if the store is not a pool, or
  // is not being watched.
  std::optional<Duration> pool_answer_age() const {
    if (lease_duration_ == Duration() || !disk_.traits().is_write_through) return std::nullopt;
    return world_.clock.now() - answered_at_;
  }
  // How long the store has not been answering; zero if it answers.
  Duration silence() const { return std::min(prober_.age(), world_.clock.now() - transferred_at_); }

 private:
  // A probe may be slow only because it is queued behind the mount's own data on a slow link. But
  // if requests that began after the probe have transferred this many bytes, that cannot be the
  // reason, and a part of the store must be out of reach. The value is twice the most that a
  // sequential stream has in flight.
  static constexpr std::uint64_t overtaking_bytes_max = 64u << 20;

  Duration late() const { return lease_duration_ / 20; }

  template <class T>
  Task<T> timed(Task<T> request, std::uint64_t bytes = 0) {
    const auto entry = begun_.insert(begun_.end(), world_.clock.now());
    alarm_.set(*entry + late());
    T result = co_await request;
    answered_at_ = *entry;
    if (prober_.age() > world_.clock.now() - *entry) overtaking_bytes_ += bytes;
    begun_.erase(entry);
    co_return result;
  }
  Task<void> touch() { (void)co_await timed(disk_.read_register(disk::restore_register)); }

  // Runs at the alarm. Starts a probe if a request is late, and makes a request on an idle pool.
  void ring() {
    if (lease_duration_ == Duration()) return;
    const TimePoint now = world_.clock.now();
    if (!begun_.empty()) {
      if (prober_.age() == Duration()) overtaking_bytes_ = 0;
      if (now - begun_.front() >= late()) prober_.start(lease_duration_ / 4);
      // On a slow link the probe waits behind the mount's own data.
      const bool may_be_queued =
          prober_.age() > Duration() && overtaking_bytes_ < overtaking_bytes_max;
      if (may_be_queued && is_transferring_ && is_transferring_(now)) transferred_at_ = now;
      alarm_.set(now + late());
    } else if (disk_.traits().is_write_through) {
      const TimePoint due = answered_at_ + lease_duration_ / 2;
      now >= due ? tasks_.spawn(touch()) : alarm_.set(due);
    }
  }

  World world_;
  disk::VirtualDisk& disk_;
  Duration lease_duration_{};   // zero while nothing is watched
  std::list<TimePoint> begun_;  // of the unanswered requests, the oldest first
  TimePoint answered_at_{};     // the beginning of the request that was answered last
  std::function<bool(TimePoint)> is_transferring_;
  TimePoint transferred_at_ = world_.clock.now();
  // The bytes of the answered requests that began after the probe that is running.
  std::uint64_t overtaking_bytes_ = 0;
  Alarm alarm_{world_.executor, [this] { ring(); }};
  disk::Prober prober_{world_.clock, [this] { return disk_.probe(); }};
  TaskScope tasks_;
};

}  // namespace plumeria::mount
