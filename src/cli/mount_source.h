// Where a mount gets its blocks and locks from: a store in this process (the embedded mount), or a
// server at an address.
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
  // Until blocks can be read and the lock server answers, or `timeout` is over. `tell` outlives
  // it.
  virtual Task<Status> start(Duration timeout, const Tell& tell) = 0;
  // It is not mounted any more, and stop() will follow.
  virtual void ending() = 0;
  // After the mount has stopped.
  virtual Task<Status> stop() = 0;

  virtual disk::VirtualDisk& disk() = 0;
  virtual net::Transport& transport() = 0;
  virtual net::PeerId lock_server() = 0;  // once started
  // Of a disk that another process serves; else null.
  virtual lock::SeenPosition* seen_position() { return nullptr; }
  // Lets others look at the store's snapshots, over `transport`, until it is stopped.
  virtual void share_snapshots(net::Transport&) {}
  // Also when the mount can write nothing, because no space is left but that of snapshots.
  virtual Task<Status> delete_snapshot(std::string) { co_return fail(Errc::not_supported); }
  // Adds what it knows to a report.
  virtual void report_to(nlohmann::json& report) = 0;
};

// Opens the store (which may fail with Errc::in_use and the like), or prepares to connect.
// `transport` is the process's own; the embedded mount does not use it.
Result<std::unique_ptr<MountSource>> make_source(Runtime& runtime, os::AsioTransport& transport,
                                                 const Target& target);

// The disk that has the snapshots of a place.
struct SnapshotDisk {
  std::unique_ptr<disk::VirtualDisk> disk;
  disk::RemoteDisk* remote = nullptr;  // `disk`, if it is one: it has to be connected first
};
Result<SnapshotDisk> open_snapshot_disk(Runtime& runtime, os::AsioTransport& transport,
                                        const SnapshotPlace& place);

// The same for a snapshot, as it was when it was made; what is changed is gone afterwards. With an
// empty name: for a store that nobody uses, as it is.
Result<std::unique_ptr<MountSource>> make_snapshot_source(Runtime& runtime,
                                                          os::AsioTransport& transport,
                                                          const SnapshotPlace& place,
                                                          std::string name);

}  // namespace plumeria::cli
