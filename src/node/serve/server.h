// One server: lock server, disk server and the replay of logs, started in an order that is safe
// however the last server ended (docs/design/lock-servers.md, "Start of a server").
//
// Start      1. The lock server reads the view and takes a lease for itself.
//            2. The register "server" says whether the last server of this store stopped cleanly.
//               It is durably marked as open.
//            3. After an unclean end the logs of *all* slots in use are replayed together. That
//               includes live mounts, whose blocks in place may have been lost with the page cache.
//               After a clean end only the logs of dead mounts are replayed. These are trimmed.
//            4. Only now are clients admitted: the disk server answers, then the lock server.
// While up   The lock server fences an expired lease, and then its log is replayed here.
// Stop       Clerks are no longer served, everything acknowledged is flushed, and the register is
//            marked as closed. Live mounts keep their leases across a restart.
// Seams      Knows no operating system: the same code serves a host directory over TCP, the one
//            mount of its own process (net/loopback.h), and simulated clusters.
// Ownership  Borrows world, disk and transport, which outlive it. There is one Server per store.
// Threads    The executor's.
// Errors     start() names what is damaged or in use; the server may then only be destroyed.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "file_system/recovery/replay.h"
#include "lock_service/lockd/server.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/result.h"
#include "runtime/base/world.h"
#include "runtime/net/transport.h"
#include "schema/format/geometry.h"
#include "virtual_disk/disk/disk.h"
#include "virtual_disk/diskd/server.h"

namespace plumeria::serve {

struct ServerOptions {
  Duration lease_duration = 10s;
  Duration silence_limit = lock::silence_limit_default;  // as in lockd::LockServerOptions
  Duration program_deadline{};                           // as in lockd::LockServerOptions
  std::uint64_t log_size = 0;                            // bytes, from the store's superblock
  format::Geometry geometry;                             // from the store's superblock
  std::uint64_t incarnation = 0;  // of the store, larger after each start; unused if in_process
  // The only client is the mount in this very process, which uses the disk directly: no disk server
  // is started, and clerks of an earlier process are known to be dead.
  bool in_process = false;
  // The disk is a view of a snapshot, so the server does not wait for the leases recorded in it.
  bool of_snapshot = false;
  bool searches_whole_logs = true;  // as in recovery::ReplayOptions
  // The disk's history; outlives the server. A client that has seen a position which this history
  // lacks is refused.
  const lock::StoreHistory* history = nullptr;
};

struct ServerStatus {
  lockd::LockServerStatus locks;
  bool was_clean = false;        // how the last server of this store ended
  recovery::ReplayReport first;  // the replay at the start
  std::uint64_t replays = 0;     // replays of dead mounts' logs since the start
  recovery::ReplayReport last;   // the latest of these
  std::uint64_t replay_errors = 0;
  std::string last_replay_error;
  diskd::DiskServerStatus disk;
};

class Server {
 public:
  Server(World world, disk::VirtualDisk& disk, net::Transport& transport, ServerOptions options);
  ~Server();
  Server(const Server&) = delete;
  Server& operator=(const Server&) = delete;

  // Steps 1 to 4 above.
  Task<Status> start();
  Task<Status> stop();

  ServerStatus status() const;
  lockd::LockServer& locks();

 private:
  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace plumeria::serve
