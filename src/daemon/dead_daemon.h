// Ends the lease of a mount whose daemon has died on this machine, so that other mounts need not
// wait for it to run out (docs/protocol.md, "The death of a daemon").
//
// Errors  None. If the store is out of reach, the lease runs out as that of a dead machine does.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "access/runtime.h"
#include "base/coro/task.h"
#include "cli/mount_source.h"
#include "os/process/life_note.h"

namespace plumeria::cli {

// What the view records of the daemon with each of its leases (mount::MountOptions).
struct DaemonName {
  std::string label;
  std::uint32_t id = 0;
};

// For the watchdog of a daemon that has ended. Connects to the store, and exits the process when
// the lease has ended. The caller bounds the time.
[[noreturn]] void abandon_leases_and_exit(const Target& target, const DaemonName& dead);

// Does the same for the former daemon of this store and directory, whose watchdog may have died
// with it, as in a container. The result tells the next daemon of this one's death. Requires:
// `source` has started, and outlives `tasks`.
std::unique_ptr<os::LifeNote> succeed_dead_daemon(World world, MountSource& source,
                                                  const Target& target, const DaemonName& own,
                                                  TaskScope& tasks);

}  // namespace plumeria::cli
