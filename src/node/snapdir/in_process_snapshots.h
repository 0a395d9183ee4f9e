// Opens snapshots inside a mount's daemon, for its directory .snapshots.
//
// An open snapshot is a small embedded mount without a kernel: a serve::SnapshotServer and a
// mount::Mount. It reads through the daemon's own disk, and needs no lease and no lock of the
// store. All that it writes stays in memory, so closing it is a crash.
//
// Ownership  Borrows the world and the disk, which also outlive the snapshots that it has opened.
// Threads    The executor's.
#pragma once

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "node/snapdir/snapshot_store.h"
#include "runtime/base/world.h"

namespace plumeria::snapdir {

class InProcessSnapshots final : public SnapshotStore {
 public:
  struct Options {
    std::string label;             // of the mount, for messages
    std::uint64_t cache_size = 0;  // bytes for each open snapshot
  };

  InProcessSnapshots(World world, disk::VirtualDisk& disk, Options options)
      : world_(world), disk_(disk), options_(std::move(options)) {}

  Task<Result<std::vector<disk::Snapshot>>> list() override { return disk_.list_snapshots(); }
  Task<Result<bool>> exists(disk::SnapshotId id) override;
  Task<Result<std::unique_ptr<OpenSnapshot>>> open(disk::SnapshotId id) override;

 private:
  const World world_;
  disk::VirtualDisk& disk_;
  const Options options_;
};

}  // namespace plumeria::snapdir
