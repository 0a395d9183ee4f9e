// The groups of locks that one lock server has, and its conversation about them with the clerks
// (docs/protocol.md, "Several lock servers"). Lead and other lock servers have this in common; who
// lives and which groups are here it is told.
//
// Threads: the executor's. Ownership: borrows world and transport.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/functional/any_invocable.h>

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "base/world.h"
#include "lock/layout.h"
#include "lock/messages.h"
#include "lock/program_names.h"
#include "lockd/file_lock_table.h"
#include "lockd/lock_table.h"
#include "lockd/report_table.h"
#include "net/transport.h"

namespace plumeria::lockd {

class Groups {
 public:
  // Called for a lease that is not to be renewed any more; may be repeated.
  using Evict = absl::AnyInvocable<void(LeaseNumber, const std::string& why)>;
  // A holder that does not answer a revoke, or a clerk that does not report, within
  // `revoke_deadline` is evicted.
  Groups(World world, net::Transport& transport, Duration revoke_deadline, Evict evict);
  void set_program_deadline(Duration deadline) { locks_.set_program_deadline(deadline); }
  // Of the coordinator: the store whose position goes with every message.
  void set_history(const lock::StoreHistory* history) { history_ = history; }
  // Forgets all leases and locks, and the epoch, without a message to anybody.
  void reset();

  // From this epoch on this process is server number `own` of the layout. Nothing is granted in
  // groups that it gains before all leases that it knows have reported, or are gone.
  void install(Epoch epoch, const lock::Layout& layout, std::size_t own);
  Epoch epoch() const { return epoch_; }
  const lock::Layout& layout() const { return layout_; }
  // Whether everything that is here is granted.
  bool granting() const { return (own_groups_ & ~locks_.granting()).none(); }

  // Leases. One that has joined in this epoch holds nothing; one that is added may hold anything.
  void joined(LeaseNumber lease);
  void add(LeaseNumber lease, bool dying);
  void dying(LeaseNumber lease);
  // Undoes dying(). Only a new coordinator can say so, and the install() of its epoch has to follow.
  void revive(LeaseNumber lease);
  void gone(LeaseNumber lease);
  const ReportTable& reports() const { return reports_; }

  // The lease's clerk is there now.
  void reached_at(LeaseNumber lease, net::PeerId peer);
  net::PeerId peer_of(LeaseNumber lease) const;
  // `epoch`: what the sender knew. The lease is live. False: this was no message about locks.
  bool receive(LeaseNumber from, Epoch epoch, const lock::Item& item);

  void send(LeaseNumber to, const lock::Item& item);
  void send_to_all(const lock::Item& item);
  // At once, and to anybody.
  void send_to_peer(net::PeerId to, LeaseNumber lease, const lock::Item& item);
  void flush();
  void silence() { silent_ = true; }  // Nothing is sent any more.

  void tick();
  TimePoint next_tick() const { return locks_.next_tick(); }
  void was_stopped();  // itself

  const LockTable& locks() const { return locks_; }
  const FileLockTable& file_locks() const { return file_locks_; }
  lock::ProgramName called(LockName name) const;
  std::uint64_t grants() const { return grants_; }
  std::uint64_t revokes() const { return revokes_; }

 private:
  struct Session {
    net::PeerId peer{};
    lock::Outbox outbox;
  };
  void report(LeaseNumber from, const lock::Report& report);
  void finish_rebuild();
  lock::Header header_for(LeaseNumber lease) const;
  std::string describe(LockName name) const;
  bool is_about_ours(Epoch epoch, LockName name) const;
  void carry_out(const Decisions& decisions);
  void carry_out(const FileLockTable::Answers& answers);

  World world_;
  net::Transport& transport_;
  Evict evict_;
  const Duration revoke_deadline_;
  const lock::StoreHistory* history_ = nullptr;
  Epoch epoch_{};
  lock::Layout layout_;
  std::size_t own_ = 0;
  std::uint64_t instance_ = 0;  // of this process, in the layout
  lock::GroupSet own_groups_;
  LockTable locks_;
  FileLockTable file_locks_;
  ReportTable reports_;
  absl::btree_map<LeaseNumber, Session> sessions_;
  std::vector<LeaseNumber> to_flush_;  // whose outbox has something
  lock::ProgramNames names_;
  bool flush_posted_ = false, silent_ = false;
  std::uint64_t grants_ = 0, revokes_ = 0;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace plumeria::lockd
