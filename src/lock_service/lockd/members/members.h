// The coordinator's management of the members (docs/design/lock-servers.md, "Several lock
// servers"). It admits them, assigns lock groups to them, and drops them when they are silent. Each
// member gets the membership list, which has the layout and all leases that are not gone.
//
// Invariant   No two layouts have the same epoch. Changes are batched for a moment, and each batch
//             raises the epoch in the view before it is announced.
// Ownership   Borrows the term, the groups and the options, which outlive the term's tasks.
// Threads     Every call comes from the executor.
// Errors      None. A change that cannot be recorded is retried.
#pragma once

#include <cstdint>

#include "lock_service/lockd/election/term.h"
#include "lock_service/lockd/members/groups.h"
#include "lock_service/lockd/members/member_table.h"
#include "lock_service/lockd/rights/revocations.h"
#include "lock_service/lockd/server.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/world.h"
#include "schema/lock/messages.h"

namespace plumeria::lockd {

class Members {
 public:
  // `rearm` is called when the layout has changed, so that the owner sets its timer for tick()
  // anew.
  Members(World world, const LockServerOptions& options, const net::Transport& transport,
          Term& term, Groups& groups, const Revocations& revocations, Callback rearm);

  // Handles a member's heartbeat, and answers it.
  void heard(net::PeerId from, const lock::Serve& serve);
  void disconnected(net::PeerId peer) { table_.disconnected(world_.clock.now(), peer); }
  // The clerk with lease `by` reports that it cannot reach the member `instance`. That member is
  // removed, because a lock server is easier to do without than a mount.
  void unreachable(LeaseNumber by, std::uint64_t instance);
  // Sends the membership list to all members, after a lease has joined, started dying or gone, or
  // a certificate has been revoked.
  void send_membership_lists();
  // Tells the members Groups::silent_leases().
  void send_silent_leases();

  // Takes the groups away from members that were silent for too long.
  void tick();
  TimePoint next_tick() const { return table_.next_silent(); }
  // The coordinator was itself stopped for a while. Restarts the timeouts of all members.
  void was_stopped() { table_.extend_all(world_.clock.now()); }
  const MemberTable& table() const { return table_; }

 private:
  void send_membership_list(net::PeerId to);
  void send_silent_leases(net::PeerId to);
  bool layout_is_as_wanted() const;
  void change_layout_if_needed();
  Task<void> change_layout();

  World world_;
  const LockServerOptions& options_;
  const net::Transport& transport_;
  Term& term_;
  Groups& groups_;
  const Revocations& revocations_;
  Callback rearm_;
  MemberTable table_;
  bool changing_layout_ = false;
  std::uint64_t membership_version_ = 0;
};

}  // namespace plumeria::lockd
