// Where a mount gets its blocks and locks from: a store in this process (the embedded mount), a
// server at an address, or a snapshot.
//
// Ownership  A source borrows the Runtime and the transport that it was made with.
// Threads    Every call comes from the runtime's executor.
#pragma once

#include <memory>
#include <nlohmann/json.hpp>
#include <string>

#include "cli/admin/contact.h"
#include "cli/admin/snapshot_place.h"
#include "cli/runtime.h"
#include "disk/disk.h"
#include "disk/remote_disk.h"
#include "net/transport.h"
#include "os/net/asio_transport.h"

namespace plumeria::cli {

class MountSource {
 public:
  virtual ~MountSource() = default;
  // Waits until blocks can be read and the lock server answers, at most for `timeout`. `tell` must
  // outlive the task.
  virtual Task<Status> start(Duration timeout, const Tell& tell) = 0;
  // Announces that the file system is unmounted and that stop() will follow.
  virtual void ending() = 0;
  // Shuts the source down. Requires: the mount has stopped.
  virtual Task<Status> stop() = 0;

  virtual disk::VirtualDisk& disk() = 0;
  virtual net::Transport& transport() = 0;
  virtual net::PeerId lock_server() = 0;  // once started
  // The store position seen so far, if another process serves the disk; otherwise null.
  virtual lock::SeenPosition* seen_position() { return nullptr; }
  // Lets other processes read the store's snapshots over `transport`, until stop().
  virtual void share_snapshots(net::Transport&) {}
  // Deletes a snapshot. This works even if the store is so full that the mount cannot write.
  virtual Task<Status> delete_snapshot(std::string) { co_return fail(Errc::not_supported); }
  // Adds the source's members to a status report.
  virtual void report_to(nlohmann::json& report) = 0;
};

// Opens the store (which may fail with Errc::in_use and the like), or prepares to connect.
// `transport` is the process's own; the embedded mount does not use it.
Result<std::unique_ptr<MountSource>> make_source(Runtime& runtime, os::AsioTransport& transport,
                                                 const Target& target);

// The disk that has the snapshots of a place.
struct SnapshotDisk {
  std::unique_ptr<disk::VirtualDisk> disk;
  disk::RemoteDisk* remote = nullptr;  // `disk` if it is remote; connect it before use
};
Result<SnapshotDisk> open_snapshot_disk(Runtime& runtime, os::AsioTransport& transport,
                                        const SnapshotPlace& place);

// Makes the source for a mounted snapshot. Changes to it, such as replayed logs, are kept in memory
// only. With an empty `name` it shows the present state of an unused store.
Result<std::unique_ptr<MountSource>> make_snapshot_source(Runtime& runtime,
                                                          os::AsioTransport& transport,
                                                          const SnapshotPlace& place,
                                                          std::string name);

}  // namespace plumeria::cli
