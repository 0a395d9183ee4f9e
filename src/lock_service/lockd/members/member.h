// A member is a lock server other than the coordinator. It takes over the locks of some lock groups
// to spread the load (docs/design/lock-servers.md, "Several lock servers").
//
// A member has no lease and never touches the disk. The coordinator tells it which groups it has
// and which leases are live. A member that was cut off or stopped may have stale beliefs, which do
// no harm: clerks believe it only for the groups that the coordinator has assigned to it, and only
// the coordinator renews leases.
//
// Ownership   Borrows the world and the transport, which connects it to both the coordinator and
//             the clerks.
// Threads     Every call comes from the executor.
// Errors      Errc::unavailable if the coordinator refuses it or does not answer in time.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "lock_service/lockd/table/listing.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/result.h"
#include "runtime/base/world.h"
#include "runtime/net/transport.h"

namespace plumeria::lockd {

struct MemberOptions {
  std::string address;             // where clerks reach it
  Duration revoke_deadline = 60s;  // as in LockServerOptions
};

struct MemberStatus {
  std::uint64_t epoch = 0;
  std::uint64_t groups = 0;  // how many it has; 0: it does not take part (yet)
  bool rebuilding = false;
  std::string why_not;  // why the coordinator has removed it; otherwise empty
  // The leases and locks that it knows now, the requests that wait now, and the grants and revokes
  // that it has sent since its start.
  std::uint64_t clients = 0, locks = 0, waiting = 0, grants = 0, revokes = 0;
};

class Member {
 public:
  // `coordinator` is a peer of `transport`.
  Member(World world, net::Transport& transport, net::PeerId coordinator, MemberOptions options);
  ~Member();
  Member(const Member&) = delete;
  Member& operator=(const Member&) = delete;

  // Starts the heartbeat with which the member offers itself to the coordinator.
  void start();
  // Returns when the member has groups. Fails with Errc::unavailable if that takes longer than
  // `timeout`, or if the coordinator refuses it.
  Task<Status> taken_in(Duration timeout);
  // Returns when other servers have taken over its groups. Fails with Errc::unavailable if the
  // coordinator does not answer; the groups then move once it notices that the member is gone.
  Task<Status> leave();

  // Whether this member has received the list of revoked certificates from a coordinator yet.
  bool knows_revocations() const;
  MemberStatus status() const;
  // Lists only the locks in this member's groups.
  ListPage program_locks(const ListQuestion& question) const;
  lock::Parties parties(lock::LockName name) const;

 private:
  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace plumeria::lockd
