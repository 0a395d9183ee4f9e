// The lock groups of one lock server, and its exchange with the clerks about their locks
// (docs/design/lock-servers.md, "Several lock servers"). The coordinator and the members both use
// this class. They tell it which leases are live and which groups it has.
//
// Locks hash into *lock groups*, and the *layout* assigns each group to one server. A lease is
// *live*, then *dying* (it is over, but its locks stay), and at last *gone* (it was recovered or
// has left, and its locks are free). A live lease that has run out is *silent*, and is ended when a
// request needs one of its locks (docs/design/leases.md, "Silent leases").
//
// Ownership   Borrows the world and the transport.
// Threads     Every call comes from the executor.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/btree_set.h>
#include <absl/functional/any_invocable.h>

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "lock_service/lockd/file_locks/file_lock_table.h"
#include "lock_service/lockd/members/report_table.h"
#include "lock_service/lockd/rights/peer_bounds.h"
#include "lock_service/lockd/table/lock_table.h"
#include "runtime/base/log/limited_log.h"
#include "runtime/base/rights.h"
#include "runtime/base/world.h"
#include "runtime/net/transport.h"
#include "schema/lock/layout.h"
#include "schema/lock/messages.h"
#include "schema/lock/program_names.h"

namespace plumeria::lockd {

class Groups {
 public:
  // Called for a lease that is not to be renewed any more, or that is silent and is to be ended
  // now; may be repeated.
  using Evict = absl::AnyInvocable<void(LeaseNumber, const std::string& why)>;
  // A holder that does not answer a revoke, or a clerk that does not report, within
  // `revoke_deadline` is evicted.
  Groups(World world, net::Transport& transport, Duration revoke_deadline, Evict evict);
  void set_program_deadline(Duration deadline) { locks_.set_program_deadline(deadline); }
  // Only for the coordinator: sets the store whose position is sent with every message.
  void set_history(const lock::StoreHistory* history) { history_ = history; }
  // Sets the count of recovered leases that all further messages carry
  // (lock::Header::recoveries()). A recovered lease must be counted before gone() is called for it,
  // so that the grants of its locks carry the new count.
  void set_recoveries(std::uint64_t count) { recoveries_ = count; }
  // Forgets all leases and locks, and the epoch, without sending a message.
  void reset();

  // From this epoch on this process is server number `own` of the layout. In groups that it gains,
  // it grants only proven locks (LockTable::prove()) until all leases that it knows have reported,
  // or are gone.
  void install(Epoch epoch, const lock::Layout& layout, std::size_t own);
  Epoch epoch() const { return epoch_; }
  const lock::Layout& layout() const { return layout_; }
  // Whether all groups of this server are granting, so that no rebuild is in progress.
  bool granting() const { return (own_groups_ & ~locks_.granting()).none(); }

  // Both make a lease known. joined() is for a new lease of this epoch, which holds nothing. add()
  // is for one that may hold anything, so that a rebuild waits for its report.
  void joined(LeaseNumber lease);
  void add(LeaseNumber lease, bool dying);
  // To be called after joined() or add(). Until then only an administrator may use the lease.
  void set_owner(LeaseNumber lease, Principal owner, bool is_read_only);
  void dying(LeaseNumber lease);
  // Undoes dying(). Only a new coordinator can cause this, and install() of its epoch must follow.
  void revive(LeaseNumber lease);
  void gone(LeaseNumber lease);
  // For a lease that has ended before this server began, and whose mount was the only one.
  void was_alone(LeaseNumber lease) { file_locks_.was_alone(lease); }
  // Replaces the set of silent leases. One that is dying may stay in it.
  using LeaseSet = absl::btree_set<LeaseNumber>;
  void set_silent_leases(LeaseSet leases);
  const LeaseSet& silent_leases() const { return silent_leases_; }
  // The silent leases for which a rebuild waits. They may hold any lock that is not proven.
  std::vector<LeaseNumber> unreported_leases() const;
  // Has a clerk whose call was left unanswered repeat it as soon as a lease is gone.
  void await_recovery(LeaseNumber caller) { awaiting_recovery_.insert(caller); }
  const ReportTable& reports() const { return reports_; }

  // Decodes a clerk's message, and checks that its sender may send all of it, in the name of that
  // lease. Otherwise it answers or disconnects the sender, and returns nothing.
  std::optional<lock::Message> admit(net::PeerId from, ByteView bytes);
  // Records the peer through which the lease's clerk is now reached.
  void reached_at(LeaseNumber lease, net::PeerId peer);
  // Returns PeerId::none if no peer is recorded.
  net::PeerId peer_of(LeaseNumber lease) const;
  // The machine from which the lease was last used here, or MachineKey::none.
  MachineKey machine_of(LeaseNumber lease) const;
  // Handles an item whose sender knew `epoch`. Returns false if the item is not about locks.
  // Requires: the lease is live.
  bool receive(LeaseNumber from, Epoch epoch, const lock::Item& item);
  // Asks the clerk that has the file's delegation, if any, to return its file locks.
  void recall_delegation(std::uint64_t inode);

  // Queues the item until flush(), which follows by itself in a later turn of the executor. The
  // item is dropped if the lease has no recorded peer by then.
  void send(LeaseNumber to, const lock::Item& item);
  void send_to_all(const lock::Item& item);
  // Sends at once, to a peer that need not have a known lease.
  void send_to_peer(net::PeerId to, LeaseNumber lease, const lock::Item& item);
  void flush();
  // Ends the connections of all clerks, so that they look for another coordinator.
  void hang_up(std::string_view why);
  // From now on queued items are dropped. Only send_to_peer() still sends.
  void silence() { silent_ = true; }

  void tick();
  TimePoint next_tick() const { return locks_.next_tick(); }
  void was_stopped();  // This process was stopped for a while: restarts the deadlines.

  const LockTable& locks() const { return locks_; }
  const FileLockTable& file_locks() const { return file_locks_; }
  // The text name of a lock of a program; empty if this server has not been told it.
  lock::ProgramName called(LockName name) const;
  std::uint64_t grants() const { return grants_; }
  std::uint64_t revokes() const { return revokes_; }

 private:
  struct ClerkLink {
    net::PeerId peer{};
    lock::Outbox outbox;
    Principal owner{};
    MachineKey machine{};  // of the last peer
    bool wants_images = false;
    bool leaves = false;  // It has sent lock::Leave.
  };
  Status check_rights(const Identity& sender, const lock::Message& message) const;
  void wake_callers();
  bool passes_silent_leases(LeaseNumber from, const lock::Request& request);
  bool passes_silent_leases(LeaseNumber from, const lock::FileLockCall& call);
  void evict_late(LeaseNumber lease, const std::string& why);
  void report(LeaseNumber from, const lock::Report& report);
  template <class Call>
  void call_file_locks(LeaseNumber from, const Call& call);
  std::vector<LeaseNumber> possible_holders(LockName name, LeaseNumber except) const;
  lock::Others other_holders(LockName name, LeaseNumber except) const;
  std::vector<LeaseNumber> listeners_of(std::uint64_t inode, LeaseNumber writer) const;
  bool knows_notices(LeaseNumber lease) const;
  void relay(LeaseNumber to, const lock::Item& item);
  void forward(LeaseNumber from, const lock::Notice& notice);
  void forward(LeaseNumber from, const lock::UseQuestion& question);
  void send_grant(const Decision& grant);
  void send_images(const Decision& grant);
  void prove_open_lock(LockName name, Decisions& out);
  void finish_rebuild();
  lock::Header header_for(LeaseNumber lease) const;
  std::string describe(LockName name) const;
  bool is_about_ours(Epoch epoch, LockName name) const;
  bool is_within_bounds(LeaseNumber from, const lock::Item& item);
  void carry_out(const Decisions& decisions);
  void carry_out(const FileLockTable::Output& output);

  World world_;
  net::Transport& transport_;
  Evict evict_;
  const Duration revoke_deadline_;
  const lock::StoreHistory* history_ = nullptr;
  std::uint64_t recoveries_ = 0;
  Epoch epoch_{};
  lock::Layout layout_;
  std::size_t own_ = 0;
  std::uint64_t instance_ = 0;  // of this process, in the layout
  lock::GroupSet own_groups_;
  LockTable locks_;
  FileLockTable file_locks_;
  PeerBounds bounds_{locks_, file_locks_};
  ReportTable reports_;
  absl::btree_map<LeaseNumber, ClerkLink> links_;
  LeaseSet silent_leases_, awaiting_recovery_;
  std::vector<LeaseNumber> to_flush_;  // whose outbox has something
  lock::ProgramNames names_;
  LimitedLog refusals_, excesses_;
  bool flush_posted_ = false, silent_ = false;
  std::uint64_t grants_ = 0, revokes_ = 0;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace plumeria::lockd
