// Serves one virtual disk to clients of disk/remote_disk.h (docs/design/disk.md, "Disk sessions").
//
// Sessions exist only in memory. A restarted server has a new incarnation and no sessions, so its
// clients open new ones and resend what it may have lost.
//
// Order       Requests execute concurrently, as they arrive. A client that needs an order awaits
//             the first reply before it sends the next request.
// Limits      DiskServerOptions bounds the sessions and, for each, the requests in flight, the
//             remembered replies and the unread bytes. A client that has too much in flight or
//             unread, or sends a malformed message, is disconnected. So is one whose request would
//             take the sessions of its machine beyond MemoryCharge::of_machine_max.
// Rights      A request for which its sender lacks the right (diskd/operation_rights.h) fails with
//             Errc::not_permitted. A session belongs to whoever opened it. Creating and deleting
//             snapshots is logged with who did it.
// Ownership   Borrows the world, the transport and the disk, and sets the handlers of
//             Channel::disk. Before it is destroyed, stop() must have returned or the executor must
//             have stopped.
// Threads     Every call comes from the executor's thread.
#pragma once

#include <cstdint>
#include <memory>

#include "runtime/base/world.h"
#include "runtime/net/transport.h"
#include "schema/lock/store_history.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::diskd {

struct DiskServerOptions {
  bool allow_lease_control = false;  // If false, admit and fence fail with Errc::not_permitted.
  // If true, everything but reading snapshots fails with Errc::not_permitted.
  bool snapshots_only = false;
  std::size_t sessions_max = 16'384;     // beyond this, the longest unused is evicted
  std::size_t requests_max = 1u << 14;   // per session: in flight
  std::size_t answers_max = 1u << 18;    // per session: remembered
  std::uint64_t bytes_max = 256u << 20;  // per session: memory of requests in flight
  std::size_t queued_max = 256u << 20;   // bytes of answers that a client has not read
  Duration session_idle_max = 600s;      // after this a disconnected session is dropped
  // The history of the disk, which outlives the server. If null, rollbacks are not detected.
  const lock::StoreHistory* history = nullptr;
};

// `sessions` and `executing` are present counts, and the others are totals since the start.
// `repeated` counts the requests that were ignored, or were answered with a remembered reply.
struct DiskServerStatus {
  std::uint64_t sessions = 0, requests = 0, repeated = 0, executing = 0;
  std::uint64_t bytes_read = 0, bytes_written = 0;
};

class DiskServer {
 public:
  // Starts serving at once. `incarnation` is the store's, and grows with each start.
  DiskServer(World world, net::Transport& transport, disk::VirtualDisk& disk,
             std::uint64_t incarnation, DiskServerOptions options);
  ~DiskServer();
  DiskServer(const DiskServer&) = delete;
  DiskServer& operator=(const DiskServer&) = delete;

  // Stops accepting requests, and returns when those in flight have finished.
  Task<void> stop();
  DiskServerStatus status() const;

 private:
  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace plumeria::diskd
