// The life of the clerks' leases, from joining until their logs are replayed
// (docs/design/leases.md, "Leases" and "The view").
//
// Invariant   A lease is recorded as live in the view before the disk admits it, and is admitted
//             before its clerk hears of it. A lease that dies is recorded as expired, fenced,
//             replayed and recorded as gone, in this order. Only then are its locks given to
//             others. An elected coordinator replays no log before its predecessors are fenced.
//             A lease that has run out is *silent*, and stays live until it is wanted.
// Ownership   Borrows all constructor arguments, which outlive the term's tasks.
// Threads     Every call comes from the executor.
// Errors      None. A clerk that cannot join is told why. A failed step of a recovery is retried,
//             and the locks stay frozen until it succeeds.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/btree_set.h>

#include <cstdint>
#include <deque>
#include <optional>
#include <string>
#include <vector>

#include "lock_service/lockd/election/beat.h"
#include "lock_service/lockd/election/term.h"
#include "lock_service/lockd/leases/lease_table.h"
#include "lock_service/lockd/members/groups.h"
#include "lock_service/lockd/members/members.h"
#include "lock_service/lockd/server.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/log/limited_log.h"
#include "runtime/base/result.h"
#include "runtime/base/world.h"
#include "schema/lock/messages.h"
#include "schema/lock/view.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::lockd {

class Leases {
 public:
  // `rearm` is called when a lease has joined or gone, so that next_expiry() may have changed.
  Leases(World world, const LockServerOptions& options, const net::Transport& transport,
         disk::VirtualDisk& disk, Recoverer& recoverer, Term& term, Groups& groups,
         Members& members, Callback rearm);

  // Takes over the leases that the view has from before this term. Live ones continue, and the
  // others are recovered. In an elected term this also starts the beat.
  void inherit();

  // Messages from clerks (lock/messages.h). working() and waiting() postpone evictions: the first
  // of all mounts, because one is busy with long work, and the second of a mount that is itself
  // waiting for a lock. stalled() says that the store does not answer the mount.
  void join(net::PeerId from, const lock::Join& join);
  void renew(LeaseNumber lease, const lock::Renew& renew);
  void working();
  void waiting(LeaseNumber lease);
  void stalled(LeaseNumber lease, const lock::Stalled& stalled);
  void heard(LeaseNumber lease);  // any message
  void leave(LeaseNumber lease);
  // Ends a lease that has expired or was abandoned, and starts its recovery.
  void end(LeaseNumber lease, std::string why);
  // Ends the leases whose clerks are connected with this certificate, and tells them. Returns those
  // leases. A clerk that is not connected cannot renew its lease, which therefore runs out.
  std::vector<LeaseNumber> end_all_of(CertificateId certificate);
  // Reports that the lease's clerk has missed a deadline. The call is repeated every few seconds
  // while that lasts. Unless the lease is in its grace period, it is no longer renewed. Its clerk
  // may use all its locks until it runs out. A silent lease is ended at once.
  void evict(LeaseNumber lease, const std::string& why);
  // Evicts without a grace period, and tells the clerk, which may then abandon the lease early.
  void evict_by_order(LeaseNumber lease, std::string why);
  // Ends the silent leases, or only those of one owner.
  void end_silent(const std::string& why, std::optional<Principal> owner = {});
  // Whether a client that wants the file locks of this former lease of its own has to wait until
  // that is gone. It need not wait for a recovery that has failed. A silent lease is ended.
  bool is_awaited_for_reclaim(LeaseNumber former);
  // Answers a clerk whose lease is not live with what became of that lease.
  void tell_ending(net::PeerId to, LeaseNumber lease);
  // Queues lock::StoreRelease, unless the clerk is a program of an older release.
  void tell_release(LeaseNumber lease);

  // Ends the leases that have run out, or makes them silent.
  void tick();
  // When the next lease runs out. It takes time in proportion to the number of leases.
  TimePoint next_expiry() const { return table_.next_due(world_.clock.now()); }
  // This server was itself stopped for a while, so every live lease gets a full duration.
  void was_stopped();

  // The next three functions work as in LockServer.
  bool is_idle() const;
  bool cannot_fence() const { return cannot_fence_; }
  void delay_expiries() { expiries_delayed_until_ = world_.clock.now() + expiry_delay(); }
  // For how long the store, or a part of it, has not answered this server.
  Duration store_silence() const;
  // For how long the store has not answered the mount with this lease, by its own word. Zero if it
  // has not said so within half a lease duration.
  Duration store_silence(LeaseNumber lease) const;
  bool live(LeaseNumber lease) const { return table_.live(lease); }
  Duration left(LeaseNumber lease) const { return table_.left(world_.clock.now(), lease); }
  Duration silence(LeaseNumber lease) const { return table_.silence(world_.clock.now(), lease); }
  bool is_evicted(LeaseNumber lease) const { return table_.is_evicted(lease); }
  // The last leases that have ended without leaving, the newest last.
  const std::deque<stats::Death>& deaths() const { return deaths_; }
  // How many leases this term has ended, and how many it has recovered.
  std::uint64_t expired() const { return expired_; }
  std::uint64_t recovered() const { return recovered_; }

 private:
  lock::LeaseTerms terms() const { return {options_.lease_duration, options_.clock_ratio_milli}; }
  Task<void> take_in(net::PeerId from, lock::Join join, Identity who, ReleaseNumber release);
  Task<Status> record_and_admit(lock::Join join, Identity who, ReleaseNumber release);
  Task<void> shorten_recorded_duration(Duration wait);
  Task<void> fence_predecessors();
  void answer_renewal(LeaseNumber lease, TimePoint sent);
  void beat_resumed();
  Duration expiry_delay() const { return options_.lease_duration / 3; }
  void watch_store();
  bool withholds_renewal(LeaseNumber lease);
  bool is_to_blame(LeaseNumber stalled) const;
  void spare_mounts_for(Duration duration);
  bool is_in_grace_period(LeaseNumber lease);
  bool is_of_program(LeaseNumber lease) const;
  bool is_silent(LeaseNumber lease) const { return groups_.silent_leases().contains(lease); }
  void set_silent(Groups::LeaseSet silent);
  void wake_renewed();
  void die(LeaseNumber lease);
  Task<void> retire(LeaseNumber lease);
  Task<void> bury(LeaseNumber lease);
  Task<Status> record_state(LeaseNumber lease, lock::LeaseState state);
  Task<Status> record_gone(LeaseNumber lease);
  Task<Status> recover(LeaseNumber lease);
  void drop(LeaseNumber lease);
  void note_ending(LeaseNumber lease, std::string why);
  void note_death(const lock::LeaseRecord& record, std::string why);

  World world_;
  const LockServerOptions& options_;
  const net::Transport& transport_;
  disk::VirtualDisk& disk_;
  Recoverer& recoverer_;
  Term& term_;
  Groups& groups_;
  Members& members_;
  Callback rearm_;
  LeaseTable table_;
  Beat beat_;  // used only in an elected term
  TimePoint mounts_spared_until_ = TimePoint::min();
  absl::btree_set<LeaseNumber> stuck_;  // dying, and the last attempt to go on with that has failed
  absl::btree_set<std::uint64_t> joining_;  // instances
  LimitedLog refusals_;
  absl::btree_set<LeaseNumber> unadmitted_;            // in table_, but perhaps unknown to the disk
  absl::btree_map<LeaseNumber, std::string> endings_;  // why a lease is over; empty: it left
  std::deque<LeaseNumber> ended_;  // the same leases, in the order of their ends
  struct Late {
    TimePoint first_told{}, last_told{}, grace_period_end{};
    // Until this time the mount counts as waiting for another client (lock::Waiting).
    TimePoint waits_until{};
    // A client that is back from its silence has until this time for what it has missed.
    TimePoint catches_up_until{};
  };
  absl::btree_map<LeaseNumber, Late> late_;
  struct Stall {
    lock::Stalled told;
    TimePoint told_at{}, counts_from = TimePoint::min();
    bool precedes_renewal = false;
    std::uint64_t earlier_conflicts = 0;  // FileLockTable::conflicts_with() at its beginning
  };
  absl::btree_map<LeaseNumber, Stall> stalls_;
  TimePoint stalls_count_from_ = TimePoint::min(), expiries_delayed_until_ = TimePoint::min();
  bool cannot_fence_ = false;
  absl::btree_map<LeaseNumber, std::string> orders_;  // the reasons given to evict_by_order()
  std::deque<stats::Death> deaths_;
  std::uint64_t expired_ = 0, recovered_ = 0;
};

}  // namespace plumeria::lockd
