// Makes a snapshot mountable within this process. The snapshot is recovered like a store after a
// power cut, on a disk::SnapshotView that keeps the changes in memory, and gets a lock server of
// its own.
//
// Ownership  Borrows the world and the store's disk, which it only reads.
// Threads    The executor's.
#pragma once

#include <optional>

#include "file_system/fsck/scan/superblocks.h"
#include "node/serve/server.h"
#include "node/serve/store_options.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/result.h"
#include "runtime/base/time.h"
#include "runtime/base/world.h"
#include "runtime/net/loopback.h"
#include "runtime/net/transport.h"
#include "schema/format/superblock.h"
#include "virtual_disk/disk/disk.h"
#include "virtual_disk/disk/snapshot_view.h"

namespace plumeria::serve {

class SnapshotServer {
 public:
  // Without an `id` it shows the present state of a store that nobody uses.
  SnapshotServer(World world, disk::VirtualDisk& store, std::optional<disk::SnapshotId> id)
      : world_(world), is_present_(!id), view_(store, id), loopback_(world.executor) {}

  // By default a lease lasts as long as the superblock says.
  Task<Status> start(std::optional<Duration> lease_duration = std::nullopt) {
    CO_TRY(const format::Superblock superblock, co_await fsck::read_superblock(view_));
    ServerOptions options = options_for(superblock);
    options.lease_duration = lease_duration.value_or(options.lease_duration);
    options.in_process = options.of_snapshot = true;
    options.searches_whole_logs = is_present_;
    server_.emplace(world_, view_, loopback_.server(), options);
    CO_TRY_STATUS(co_await server_->start());
    lock_server_ = loopback_.client().connect("this process");
    co_return Status();
  }
  // Requires: start() has succeeded.
  Task<Status> stop() { return server_->stop(); }

  // What a mount::Mount needs, once start() has succeeded.
  disk::SnapshotView& disk() { return view_; }
  net::Transport& transport() { return loopback_.client(); }
  net::PeerId lock_server() const { return lock_server_; }

 private:
  const World world_;
  const bool is_present_;
  disk::SnapshotView view_;
  net::Loopback loopback_;
  std::optional<Server> server_;
  net::PeerId lock_server_{};
};

}  // namespace plumeria::serve
