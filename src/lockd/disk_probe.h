// Tells an elected coordinator whether a part of the disk is down. Mounts then cannot write back,
// and must not be evicted for it (docs/protocol.md, "Election", rule 10).
//
// Ownership   Borrows the disk and the term, whose tasks it uses. Outlives these tasks.
// Threads     Every call comes from the executor.
#pragma once

#include "base/task.h"
#include "base/world.h"
#include "disk/disk.h"
#include "lockd/term.h"

namespace plumeria::lockd {

class DiskProbe {
 public:
  DiskProbe(World world, disk::VirtualDisk& disk, Term& term, Duration interval)
      : world_(world), disk_(disk), term_(term), interval_(interval) {}

  // Begins a probe if one is due.
  void tick() {
    if (world_.clock.now() >= begun_at_ + interval_) start();
  }
  void start() {
    if (!is_probing_) term_.spawn(probe());
  }
  // How long the running probe has taken so far; zero if none runs.
  Duration age() const { return is_probing_ ? world_.clock.now() - begun_at_ : Duration(); }
  bool hangs() const { return age() > prompt; }

 private:
  static constexpr Duration prompt = 2s;

  Task<void> probe() {
    is_probing_ = true;
    begun_at_ = world_.clock.now();
    // An error is an answer too. A mount that gets errors abandons its lease by itself.
    (void)co_await disk_.probe();
    is_probing_ = false;
  }

  World world_;
  disk::VirtualDisk& disk_;
  Term& term_;
  const Duration interval_;
  TimePoint begun_at_ = world_.clock.now();
  bool is_probing_ = false;
};

}  // namespace plumeria::lockd
