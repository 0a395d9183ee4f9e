// The other lock servers as the coordinator deals with them (docs/protocol.md, "Several lock servers"): it
// takes them in, gives them groups of locks, and does without them when they are silent.
//
// Each is told the membership list: the layout, and all leases that are not gone. Changes are gathered for a
// moment, and each raises the epoch in the view before anybody hears of it, so that no two layouts
// have the same.
//
// Threads     The executor's.
// Ownership   Borrows term, groups and options, which outlive the term's tasks.
// Errors      None: a change that cannot be recorded is tried again.
#pragma once

#include <cstdint>

#include "base/task.h"
#include "base/world.h"
#include "lock/messages.h"
#include "lockd/groups.h"
#include "lockd/member_table.h"
#include "lockd/server.h"
#include "lockd/term.h"

namespace plumeria::lockd {

class Members {
 public:
  // `rearm` is called when the layout has changed.
  Members(World world, const LockServerOptions& options, Term& term, Groups& groups,
          Callback rearm);

  void heard(net::PeerId from, const lock::Serve& serve);
  void disconnected(net::PeerId peer) { table_.disconnected(world_.clock.now(), peer); }
  // This clerk cannot reach that server.
  void unreachable(LeaseNumber by, std::uint64_t instance);
  // Tells all of them the membership list: leases have come, are dying, or are gone.
  void send_membership_lists();

  // Those who have been silent too long lose their groups.
  void tick();
  TimePoint next_tick() const { return table_.next_silent(); }
  void was_stopped() { table_.extend_all(world_.clock.now()); }  // the coordinator itself
  const MemberTable& table() const { return table_; }

 private:
  void send_membership_list(net::PeerId to);
  bool layout_is_as_wanted() const;
  void change_layout_if_needed();
  Task<void> change_layout();

  World world_;
  const LockServerOptions& options_;
  Term& term_;
  Groups& groups_;
  Callback rearm_;
  MemberTable table_;
  bool changing_layout_ = false;
  std::uint64_t membership_version_ = 0;
};

}  // namespace plumeria::lockd
