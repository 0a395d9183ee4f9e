// Decides who holds which lock (docs/design/locks.md, "States of a lock at the server").
//
// A pure state machine: events and the time go in, decisions come out, to be carried out in order.
// It does no I/O and never reads a clock. `now` never goes back.
//
// A *try* is a request that is refused instead of waiting for another client's work. A lock is *in
// transition* at a holder that has been sent a revoke and has not answered it yet.
//
// Invariant   No two holders of a lock conflict in any byte. For a whole lock, a lease appears at
//             most once, as holder or in the queue; with ranges it may appear any number of times.
//             While the table is granting, a request with no earlier one ahead of it waits only if
//             it conflicts with a holder, or takes no delta while one is attached. Every entry has
//             a holder or a waiter.
// Fairness    A request waits behind every earlier one that overlaps it, except for one that can be
//             granted only after another client has committed the lock's delta.
// Fence       Each grant has a greater number than every earlier one.
// Memory      About 50 bytes for a lock with one holder, and as much again during a rebuild.
//             Each lease also has a LockNameSet of its locks, so that its end needs no search.
#pragma once

#include <absl/container/btree_set.h>
#include <absl/container/flat_hash_map.h>

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "lock_service/lockd/table/attached_deltas.h"
#include "lock_service/lockd/table/attached_images.h"
#include "lock_service/lockd/table/lock_name_set.h"
#include "lock_service/lockd/table/range_holders.h"
#include "lock_service/lockd/table/reserved_groups.h"
#include "lock_service/lockd/table/retainers.h"
#include "runtime/base/containers/packed_map.h"
#include "runtime/base/time.h"
#include "schema/lock/layout.h"
#include "schema/lock/lease.h"
#include "schema/lock/messages.h"
#include "schema/lock/name.h"

namespace plumeria::lockd {

using lock::LeaseNumber;
using lock::LockName;
using lock::Mode;
using lock::Range;
using lock::Sequence;

// What the table's owner (lockd/members/groups.h) is to do for `lease`.
struct Decision {
  enum class Kind : std::uint8_t {
    grant,    // send lock::Grant
    refused,  // send lock::Refused
    revoke,   // send lock::Revoke
    expire,   // the holder did not answer a revoke in time: let its lease run out
    recall,   // send lock::Recall
  };
  Kind kind = Kind::grant;
  LeaseNumber lease{};
  LockName name;
  Sequence sequence{};      // of the request that is answered, or whose grant is revoked
  Mode mode = Mode::none;   // the granted mode, or the mode that a revoked holder may keep
  bool is_try = false;      // of a revoke: it is for a try, so the holder may answer lock::Keep
  std::uint64_t round = 0;  // of such a revoke: identifies the try, and is echoed in lock::Keep
  std::uint64_t fence = 0;  // of a grant
  std::optional<Range> range;
  bool may_transfer = false;             // of a revoke: the holder may release with a delta
  AttachedDeltas::Cargo cargo;           // of a grant
  std::vector<lock::BlockImage> images;  // of a grant
  bool is_intact = false;                // of a grant: send lock::Intact first
};
using Decisions = std::vector<Decision>;

struct LockTableOptions {
  // An unanswered revoke is repeated after the first of these pauses, which then doubles up to the
  // second.
  Duration revoke_again_first = 250ms;
  Duration revoke_again_most = 2s;
  Duration revoke_deadline = 60s;  // for locks of mounts
  Duration try_deadline = 1s;      // for answers to a prefetch, or to a program's try
};

class LockTable {
 public:
  explicit LockTable(LockTableOptions options) : options_(options) {}

  // Messages of a live lease (lock/messages.h). Decisions are appended to `out`, here and below.
  void request(TimePoint now, LeaseNumber from, const lock::Request& request, Decisions& out);
  void release(TimePoint now, LeaseNumber from, const lock::Release& release, Decisions& out);
  void keep(TimePoint now, LeaseNumber from, const lock::Keep& keep, Decisions& out);
  void attach(LeaseNumber from, const lock::Images& images);
  void unchanged(LeaseNumber from, const lock::Unchanged& item);
  // One lock of a rebuild's report. Requires: !granting(hold.name).
  void reported(LeaseNumber from, const lock::Hold& hold);
  void reported_delta(LeaseNumber from, const lock::KeptDelta& kept);
  // Lets a lock be granted, up to `mode`, before the rebuild of its group has ended. The lock is
  // then *proven* (docs/design/lock-servers.md, "Proven locks"). Only the first proof counts.
  // Requires: no lease that has yet to report holds the lock in conflict with `mode`, or can get it
  // so from a former server.
  void prove(TimePoint now, LockName name, Mode mode, Decisions& out);
  // Whether the lock was proven exclusive in the running rebuild.
  bool knows_holders(LockName name) const;

  // Until start_granting() is called for a lock's group, requests queue and tries get no answer,
  // unless a proof covers them.
  bool granting(LockName name) const { return granting_[lock::group_of(name)]; }
  const lock::GroupSet& granting() const { return granting_; }
  bool may_grant(LockName name, Mode mode) const;
  void start_granting(TimePoint now, Decisions& out,
                      const lock::GroupSet& groups = lock::GroupSet().set());
  // Forgets all locks of these groups, because another server has them or has had them meanwhile.
  void forget(const lock::GroupSet& groups);

  // Marks a lease that gets only shared locks, until it is gone. It has a third of the revoke
  // deadline, so that it is evicted well before a mount that waits for it with a lock pinned.
  void set_read_only(LeaseNumber lease) { read_only_.insert(lease); }
  bool is_read_only(LeaseNumber lease) const { return read_only_.contains(lease); }
  // Forgets the lease's waiting requests, as if they had been lost on their way.
  void drop_requests(TimePoint now, LeaseNumber lease, Decisions& out);
  // The lease is over. Its requests are dropped. Its locks stay, and are no longer revoked.
  void dying(TimePoint now, LeaseNumber lease, Decisions& out);
  // Undoes dying(): the lease's requests are accepted and its locks are revoked again.
  void revive(LeaseNumber lease) { dying_.erase(lease); }
  // To be called before gone() for a lease that has not left: reserves the allocation groups that
  // it holds, and nobody waits for (lockd/table/reserved_groups.h).
  void reserve_groups_of(TimePoint now, LeaseNumber lease);
  // The lease was recovered or has left cleanly. Its locks are dropped.
  void gone(TimePoint now, LeaseNumber lease, Decisions& out);

  // Retries revokes. If a holder was silent for too long, refuses the try or asks for its eviction.
  void tick(TimePoint now, Decisions& out);
  // This server was itself stopped. Holders get the full deadline again to answer revokes.
  void was_stopped(TimePoint now);
  // When tick() has something to do; TimePoint::max() if never.
  TimePoint next_tick() const;

  // How long the holder of a lock of programs may keep another lease waiting; zero: for ever.
  void set_program_deadline(Duration deadline) { program_deadline_ = deadline; }

  // The first grant from now on has number `fence` + 1.
  void number_grants_from(std::uint64_t fence) { last_fence_ = fence; }

  // A holder or waiter, as `plumeria locks` shows it.
  struct Party {
    LeaseNumber lease{};
    Mode mode = Mode::none;
    Mode asked_to_keep = Mode::exclusive;  // of a holder: below `mode` if it is being revoked
    std::uint64_t fence = 0;               // of a holder; 0 if an earlier server granted it
    TimePoint since{};                     // also 0 if an earlier server granted it
    std::optional<Range> range;
  };
  struct Parties {
    std::vector<Party> holders, waiters;
  };
  // Both require: has(name).
  Parties parties(LockName name) const;
  bool is_waited_for(LockName name) const;
  // The leases that have to act before the request can be granted: the holders that conflict with
  // it, and the keepers of a delta that it does not take. A lease may appear more than once.
  std::vector<LeaseNumber> blockers(const lock::Request& request) const;
  // The numbers of all locks of class `program`.
  const absl::btree_set<std::uint64_t>& of_programs() const { return of_programs_; }
  bool has(LockName name) const { return entries_.contains(name); }
  bool has_delta(LockName name) const { return deltas_.has(name); }

  // Whether the deltas that `item` would attach keep its sender within AttachedDeltas::kept_max.
  bool has_room_for_deltas(LeaseNumber from, const lock::Item& item) const;
  std::uint64_t locks() const { return entries_.size(); }
  std::uint64_t waiting() const { return waiting_; }
  std::uint64_t held_by(LeaseNumber lease) const;
  // How many separate ranges the lease holds, plus how many of its requests wait.
  std::uint64_t ranges_and_waiters_of(LeaseNumber lease) const;
  // Whether the request repeats one that is granted or waits, and so takes no more memory.
  bool is_repeated(LeaseNumber from, const lock::Request& request) const;
  // Returns how many requests of each lease are waiting. It is slow, because it walks all queues.
  std::map<LeaseNumber, std::uint64_t> waiting_by_lease() const;
  // Returns the number of held byte ranges of a lock, plus the number of requests that wait for it.
  std::size_t ranges_and_waiters(LockName name) const;
  // The mode in which the lease holds the lock as a whole. Byte ranges do not count.
  Mode mode_of(LeaseNumber lease, LockName name) const;
  // The sequence number under which the lease holds the lock as a whole, if it does.
  std::optional<Sequence> sequence_of(LeaseNumber lease, LockName name) const;
  bool waits(LeaseNumber lease, LockName name) const;

  // Aborts if an invariant is broken; walks the whole table.
  void check_invariants() const;

 private:
  struct Holder {
    LeaseNumber lease{};
    Sequence sequence{};
    Mode mode = Mode::none;
    Mode asked_to_keep = Mode::exclusive;  // below `mode`: in transition
    std::uint64_t fence = 0;
    TimePoint since{};
    bool in_transition() const { return asked_to_keep < mode; }
  };
  struct Waiter {
    LeaseNumber lease{};
    Sequence sequence{};
    Mode mode = Mode::none;
    bool is_try = false;
    TimePoint since{};
    std::optional<Range> range;
    bool takes_delta = false;
    bool is_prefetch = false;
    std::size_t ahead = 0;   // earlier ones in the queue that overlap it
    bool has_asked = false;  // the conflicting holders were asked; no new ones can appear
    TimePoint asked_at{};
    std::uint64_t round = 0;  // of a try that has asked; else 0
    std::size_t commits = 0;  // the requests that have passed it in order to commit a delta
    Range bytes() const { return range.value_or(lock::all_bytes); }
  };
  // What only a contended lock needs.
  struct Contention {
    std::vector<Waiter> queue;
    // While a holder is in transition, or a try waits for answers:
    TimePoint first_revoke{}, again_at = TimePoint::max();
    Duration again_after{};
  };
  struct Entry {
    std::vector<Holder> holders;  // of the lock as a whole, by lease
    RangeHolders ranges;
    std::unique_ptr<Contention> contention;
    bool is_disputed = false;  // A false report may have left an exclusive holder beside others.
  };
  // The compact form of an entry with a single holder that is not being revoked.
  struct PackedEntry {
    std::uint64_t number = 0;
    Sequence sequence{};
    std::uint64_t fence = 0;
    TimePoint since{};
    std::uint32_t lease = 0;
    lock::LockClass lock_class = lock::LockClass::none;
    Mode mode = Mode::none;

    static std::optional<PackedEntry> of(LockName name, const Entry& entry);
    LockName key() const { return {lock_class, number}; }
    Entry value() const;
  };
  // What one lease holds. It can have several holds of one lock, because each granted range is one.
  struct Holds {
    std::uint64_t count = 0;
    LockNameSet names;
    bool operator==(const Holds& other) const {
      return count == other.count && names == other.names;
    }
  };

  static constexpr std::optional<Range> nothing_freed{};

  Entry& entry_of(LockName name);  // made if there is none
  void erase(LockName name);
  static Parties parties_of(const Entry& entry);
  Holder* find_holder(Entry& entry, LeaseNumber lease);
  Waiter* find_waiter(Entry& entry, LeaseNumber lease);
  Contention& contention_of(LockName name, Entry& entry);
  void add_holder(LockName name, Entry& entry, const Holder& holder);
  void remove_holder(LockName name, Entry& entry, LeaseNumber lease);
  void note_hold(LockName name, LeaseNumber lease);
  void forget_hold(LockName name, LeaseNumber lease, bool has_another);
  void recount(LeaseNumber lease, std::size_t before, std::size_t after);
  static bool is_held_by(const Entry& entry, LeaseNumber lease);
  static Waiter* find_range_waiter(Entry& entry, LeaseNumber lease, Sequence sequence);
  void remove_waiter(Entry& entry, const Waiter& waiter);
  bool may_queue_try(LockName name, const Entry& entry, const Waiter& waiter) const;
  void refuse_prefetches(LockName name, Entry& entry, const Waiter& newcomer, Decisions& out);
  void remove_waiters(Entry& entry, LeaseNumber lease);
  bool is_new(Entry& entry, LeaseNumber from, const lock::Request& request, Decisions& out);
  bool is_new_range(Entry& entry, LeaseNumber from, const lock::Request& request, Decisions& out);
  void repeat_answer(const Entry& entry, const Holder& holder, const lock::Request& request,
                     Decisions& out);
  std::optional<Range> lower_hold(Entry& entry, LeaseNumber from, const lock::Release& release);
  bool withdraw(Entry& entry, LeaseNumber from, const lock::Release& release);
  bool conflicts(const Entry& entry, const Waiter& waiter) const;
  static std::size_t count_ahead(const Entry& entry, const Waiter& waiter);
  static bool awaits_answers(const Entry& entry);
  void serve_queue(TimePoint now, LockName name, std::optional<Range> freed, Decisions& out);
  void grant(TimePoint now, Entry& entry, LockName name, const Waiter& to, Decisions& out);
  static Range range_to_grant(const Entry& entry, const Waiter& waiter);
  void make_way(TimePoint now, LockName name, Entry& entry, Waiter& waiter, Decisions& out);
  bool ask_holders(LockName name, Entry& entry, const Waiter& waiter, Decisions& out);
  static Decision refusal(LockName name, const Waiter& waiter);
  void repeat_revokes(TimePoint now, LockName name, const Entry& entry, Decisions& out);
  bool resolve_reported_conflict(LockName name, Entry& entry, LeaseNumber from, Mode mode);
  void expire_programs(TimePoint now, LockName name, const Entry& entry, Decisions& out) const;
  void expire_silent_readers(TimePoint now, LockName name, const Entry& entry, const Waiter& tried,
                             Decisions& out) const;
  Duration deadline_of(LeaseNumber holder) const;
  static void restart_deadlines(TimePoint now, Contention& contention);
  void end_transition_if_over(LockName name, Entry& entry);
  void schedule(LockName name, Contention& contention, TimePoint at);
  void tick_entry(TimePoint now, LockName name, Entry& entry, Decisions& out);
  std::vector<LockName> contended_with(LeaseNumber lease) const;
  std::vector<LockName> names_held_by(LeaseNumber lease) const;
  void check_entry(LockName name, const Entry& entry) const;

  // lock_table_deltas.cc
  enum class DeltaTurn { grant, look_again, wait };  // look again: the queue has changed
  void take_copy(LockName name, LeaseNumber from, const lock::Delta& copy);
  void take_inode_state(Entry& entry, LeaseNumber from, const lock::Release& release);
  bool may_transfer(const Entry& entry, LeaseNumber holder) const;
  DeltaTurn arrange_for_delta(TimePoint now, LockName name, Entry& entry, std::size_t at,
                              Decisions& out);

  // lock_table_proofs.cc
  enum class Proof : std::uint8_t { none, shared, exclusive, withdrawn };
  Proof proof_of(LockName name) const;
  void withdraw_proof(LockName name, Decisions& out);
  void forget_proofs(const lock::GroupSet& groups);

  LockTableOptions options_;
  Duration program_deadline_{};
  PackedMap<LockName, Entry, PackedEntry> entries_;
  AttachedDeltas deltas_;  // also of locks without an entry
  AttachedImages images_;  // also of locks without an entry
  Retainers retainers_;
  ReservedGroups reserved_;
  absl::btree_set<std::uint64_t> of_programs_;
  absl::btree_set<LockName> contended_;
  absl::btree_set<std::pair<TimePoint, LockName>> timers_;
  absl::btree_set<LeaseNumber> dying_, read_only_;
  absl::flat_hash_map<LeaseNumber, Holds> held_;  // of the leases that hold anything
  absl::flat_hash_map<LeaseNumber, std::uint64_t> ranges_and_waiters_;  // none is 0
  std::uint64_t waiting_ = 0;
  std::uint64_t last_round_ = 0, last_fence_ = 0;
  lock::GroupSet granting_;
  absl::flat_hash_map<LockName, Proof> proofs_;  // in the other groups; also without an entry
};

}  // namespace plumeria::lockd
