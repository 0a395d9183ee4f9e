// The register that says whether a store is half restored (docs/design/snapshots.md, "Restores").
//
// A restore, which is a receive or a rollback, rewrites the disk in place. It sets the mark before
// its first write, and clears it when its last one is durable. Whoever mounts, serves or checks the
// store, or makes a snapshot of it, looks at the mark first. The register's version changes with
// every restore, which tells a mount that the files it knew have been replaced.
//
// Threads     Every call comes from the executor's thread.
// Errors      Those of the disk, and Errc::corrupt if the register does not decode.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "virtual_disk/disk/disk.h"

namespace plumeria::disk {

constexpr std::string_view restore_register = "restore";
// Preallocated and never written: the space that a restore holds for itself (backup/reserve.h). It
// is a data segment, so a store does not count it as metadata, and no allocation group reaches it.
constexpr Segment restore_reserve_segment{0xffff'ffff'ffff'ff00};

// What a receive has left to do once its whole stream has arrived.
struct Arrival {
  WallTime created{};            // of the snapshot that is to be made
  std::uint64_t holes_size = 0;  // bytes in the list of holes that are to be made first
};

struct RestoreMark {
  std::string target;  // the snapshot that the store is being made equal to
  std::string base;    // a snapshot that the store had before; empty in its first receive
  std::optional<Arrival> arrival = {};
};

// Returns nothing unless a restore is running or was interrupted.
Task<Result<std::optional<RestoreMark>>> read_restore_mark(VirtualDisk& disk);
// Sets the mark, or clears it. Durable on return.
Task<Status> write_restore_mark(VirtualDisk& disk, std::optional<RestoreMark> mark,
                                LeaseNumber lease);

// Frees restore_reserve_segment, durably. Requires: the store is not half restored.
Task<Status> drop_restore_reserve(VirtualDisk& disk, LeaseNumber lease);

// The name for the rollback that repairs the store, and needs no further space. Empty if only a
// full stream can. `snapshots` are those of the store.
std::string snapshot_that_repairs(const RestoreMark& mark, const std::vector<Snapshot>& snapshots);

// Returns the version of the register. If the mark is set, fails with Errc::corrupt and a message
// that says what to do.
Task<Result<std::uint64_t>> check_not_half_restored(VirtualDisk& disk);
// Errc::in_use if the mark names the snapshot, which therefore must not be deleted.
Task<Status> check_not_needed_by_restore(VirtualDisk& disk, std::string snapshot);

}  // namespace plumeria::disk
