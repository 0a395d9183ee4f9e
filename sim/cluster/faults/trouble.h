// The kinds of fault that a simulated run can have (`plumeria-sim --fault NAME`).
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "sim/cluster/cluster_options.h"

namespace plumeria::sim {

enum class Trouble {
  none,
  network,      // losses, duplicates, delays, broken connections
  partition,    // of a mount from the coordinator, one way and both ways, also longer than a lease
  pause,        // SIGSTOP of a mount, short and longer than a lease
  crash,        // kill -9 of a mount
  held_answer,  // a renewal's answer is the last thing that gets through
  calm,         // a mixture of faults that must cause no loss
  all,

  // Damage (sim/cluster/runs/damage_run.h).
  lost_write,       // A metadata block goes back to an earlier version.
  forged_block,     // It has wrong contents, with a good checksum.
  garbled_message,  // Peers send wrong values.

  // Only on a disk.
  restart,   // kill -9 of the server
  power,     // power cut of the server's machine
  disk,      // errors of reads, writes and flushes, some or all, for a while
  rollback,  // an older copy of the store is served (sim/cluster/runs/rollback_run.h)

  // Only on a pool.
  coordinator_crash,
  coordinator_pause,
  coordinator_without_pool,    // It still reaches the clerks.
  coordinator_without_clerks,  // It still reaches the pool.
  machine,                     // The coordinator is killed together with one or two mounts.
  replayer,                    // The coordinator is killed, paused or cut off while it replays.
  blackout,                    // All mounts and candidates are killed at once.
  mount_without_pool,          // Its requests arrive late, even if it has died meanwhile.
  stall,                       // A placement group does not answer.
  monitors,                    // They are away.
  // Late writes of fenced mounts get past the blocklist (sim/cluster/faults/blocklist_gaps.h).
  cleared_blocklist,
  lasting,  // After `all`, links break for good (sim/cluster/faults/lasting_faults.h).
};

std::optional<Trouble> trouble_of(const std::string& name);
const char* trouble_name(Trouble trouble);
bool applies_to(Trouble trouble, StoreKind store);
// Whether the trouble may only keep mounts waiting. A lost lease is then a failure.
bool costs_no_lease(Trouble trouble);
// Those of which a seed draws one. The others run only when they are named.
std::vector<Trouble> drawn_troubles(StoreKind store);

}  // namespace plumeria::sim
