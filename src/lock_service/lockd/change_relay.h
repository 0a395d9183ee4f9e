// Forwards the change records of mounts to the mounts that subscribe (docs/design/events.md,
// "Records"). It stores no record, and repeats none.
//
// A *writer* is a mount with a log, beside which another mount subscribes.
//
// Invariant   If a record that a subscriber needs is lost on the way here, or is not sent on, the
//             serial number of that subscriber's items skips. The same happens when a writer's
//             lease ends before its last item has arrived.
// Ownership   Borrows all constructor arguments.
// Threads     Every call comes from the executor.
#pragma once

#include <absl/container/btree_map.h>

#include <cstdint>
#include <optional>
#include <vector>

#include "lock_service/lockd/election/term.h"
#include "lock_service/lockd/members/groups.h"
#include "runtime/net/transport.h"
#include "schema/lock/messages.h"

namespace plumeria::lockd {

class ChangeRelay {
 public:
  ChangeRelay(World world, const net::Transport& transport, Term& term, Groups& groups)
      : world_(world), transport_(transport), term_(term), groups_(groups) {}

  // To be called for each message of a live lease, before its items. A new mount thereby learns
  // that records are wanted before it is granted its first lock.
  void heard(LeaseNumber lease);
  // Both require that the lease is live.
  void subscribe(LeaseNumber lease);
  void forward(LeaseNumber from, const lock::ChangesMade& item);
  void tick();

 private:
  struct Writer {
    std::uint64_t serial = 0;   // of its last item
    WallTime complete_until{};  // when that was sent; before the first, when it became a writer
    TimePoint ask_again_at{};
    bool has_left = false;
  };

  bool is_writer(LeaseNumber lease) const;
  void ask(LeaseNumber lease, Writer& writer);
  void follow_leases();
  // The subscribers whose kernel may have this inode.
  std::vector<LeaseNumber> subscribers_with(std::uint64_t inode) const;
  void report_gap(LeaseNumber of_writer);
  void send_records(LeaseNumber subscriber, std::vector<lock::ChangeRecord> records);
  void send(LeaseNumber to, const lock::Item& item);

  World world_;
  const net::Transport& transport_;
  Term& term_;
  Groups& groups_;
  absl::btree_map<LeaseNumber, Writer> writers_;
  absl::btree_map<LeaseNumber, std::uint64_t> subscribers_;  // with their last serial numbers
  // As in lock::ChangesForwarded. It dates from the last follow_leases().
  WallTime complete_until_{};
  TimePoint follow_at_{};
};

}  // namespace plumeria::lockd
