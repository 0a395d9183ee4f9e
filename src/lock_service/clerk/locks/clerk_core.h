// Decides what a clerk does with its locks (docs/design/locks.md, "States of a lock at the clerk").
//
// A pure state machine: local calls, messages and the time go in, and effects come out. The caller
// carries them out in order before it does anything else with the clerk. The core does no I/O and
// never reads a clock. That caller, the *shell*, is Locks (clerk/locks/locks.h).
//
// A held lock that has not been used recently may be *asleep*: it is stored in a compact form.
//
// Invariant   The pins of one lock do not conflict, and the held mode covers them. While a lock is
//             being released, no pin conflicts with the mode that is kept. A lock has at most one
//             outstanding request, and only while nothing of it is held.
// Memory      About 40 bytes for a lock that is asleep, and 250 for any other.
#pragma once

#include <absl/container/btree_set.h>
#include <absl/container/flat_hash_map.h>

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "lock_service/clerk/locks/access_history.h"
#include "lock_service/clerk/locks/linger.h"
#include "lock_service/clerk/pin.h"
#include "runtime/base/time.h"
#include "schema/lock/messages.h"
#include "schema/lock/name.h"
#include "schema/stats/pending_lock.h"

namespace plumeria::clerk {

using lock::LockName;
using lock::Mode;
using lock::Sequence;

enum class WaiterId : std::uint64_t { none = 0 };
enum class PrefetchId : std::uint64_t { none = 0 };

// One thing that the shell has to do. The comment of each kind lists the fields that are set.
struct Effect {
  enum class Kind : std::uint8_t {
    send_request,     // name, sequence, mode, is_try, is_prefetch
    send_release,     // name, sequence, mode: what is kept, ends_hold
    send_keep,        // name, sequence, round
    ask_may_take,     // name, sequence, round, mode to keep: the shell answers with may_take()
    revoke_begins,    // name, mode: what will be kept
    prepare_release,  // name, mode: run the handler, then call released()
    revoke_ended,     // name, mode: what is kept
    granted,          // waiter: it has its pin
    refused,          // waiter: its try was refused
    blocked,          // waiter: the lock has a delta that the disk refuses
    exceeded,         // waiter: the server allows no more locks
    lost,             // waiter: the lease is gone
    prefetched,       // prefetch, count: all are answered, `count` were granted
  };
  Kind kind = Kind::send_request;
  LockName name;
  Mode mode = Mode::none;
  bool is_try = false, is_prefetch = false;
  bool ends_hold = false;  // the release follows released(), and is no repetition
  // `sequence` is the number of the request, and so of its grant. `round` identifies another
  // client's try, and is echoed in lock::Keep, by which this clerk refuses that try.
  Sequence sequence{};
  std::uint64_t round = 0;  // also the count of `prefetched`
  WaiterId waiter{};
  PrefetchId prefetch{};
};
using Effects = std::vector<Effect>;

struct ClerkCoreOptions {
  LingerOptions linger;
  std::uint64_t locks_max = 1'000'000;  // not counting the class open
  // Beyond this many entries, those not used recently are put to sleep.
  std::size_t awake_max = 20'000;
  // An unused lock is released after this time at the latest, and after half of it at the earliest.
  Duration unused_max = Duration::max();
  // Whether a lock must be kept although it is not pinned. If the function is empty, none must.
  std::function<bool(LockName)> is_needed;
  // As DeltaHandler::would_send(). If the function is empty, no release sends a delta.
  std::function<bool(LockName)> would_send;
  std::optional<LockName> presence;  // see ClerkOptions
  Duration request_again = 250ms;    // first retry; doubles up to the next value
  Duration request_again_most = 2s;
};

class ClerkCore {
 public:
  explicit ClerkCore(ClerkCoreOptions options);
  ~ClerkCore();

  // Whether pins may be given: false before joining, while suspended, and after lose().
  void set_usable(TimePoint now, bool usable, Effects& out);
  // The lease is over. All waiters get a `lost` effect, and all later calls fail.
  void lose(Effects& out);
  bool is_lost() const { return lost_; }

  // Pins the lock if it is held, free of conflict, not being released, and has no waiters.
  // Requires: the lease is usable.
  bool try_pin(TimePoint now, LockName name, Mode mode);
  // Like try_pin(), but also while suspended, and ahead of waiters. Requires: the lease lasts.
  bool try_pin_first(TimePoint now, LockName name, Mode mode);
  // Gives another shared pin if the lock has one already, ahead of waiters and of a pending revoke.
  bool try_pin_beside(TimePoint now, LockName name);
  // Joins the lock's queue. An effect answers, possibly at once. Requires: !is_lost().
  WaiterId acquire(TimePoint now, LockName name, Mode mode, Effects& out);
  // Like acquire(), but refused if a release of the lock begins before the pin can be given,
  // because that release may be waiting for the caller.
  WaiterId acquire_unless_revoked(TimePoint now, LockName name, Mode mode, Effects& out);
  // Like acquire(), but refused instead of waiting for another holder.
  WaiterId try_acquire(TimePoint now, LockName name, Mode mode, Effects& out);
  // Refuses `waiter` if it still waits, and withdraws the request if no other waiter needs it.
  void cancel(TimePoint now, LockName name, WaiterId waiter, Effects& out);
  // Requests all locks that are not held. One `prefetched` effect follows the last answer.
  PrefetchId prefetch(TimePoint now, const std::vector<LockName>& names, Mode mode, Take take,
                      Effects& out);
  // Ends all prefetches now, and withdraws the requests that only they needed.
  void end_prefetches(TimePoint now, Effects& out);
  // The only exclusive pin of this lock becomes a shared one.
  void weaken(TimePoint now, LockName name, Effects& out);
  void unpin(TimePoint now, LockName name, Mode mode, Effects& out);
  // The fast path of unpin(), for the usual case that needs no time and has no effects. Returns
  // false if unpin() must be called instead.
  bool unpin_quietly(LockName name, Mode mode);
  void give_back(TimePoint now, LockName name, Effects& out);
  void used_unseen(LockName name);  // as in Clerk
  void left_unused(LockName name);  // as in Clerk
  void postpone_revoke(TimePoint now, LockName name, Duration time) {
    linger_.postpone(now, name, time);
  }

  // Messages of this clerk's server and epoch.
  void grant(TimePoint now, const lock::Grant& grant, Effects& out);
  void refused(TimePoint now, const lock::Refused& refused, Effects& out);
  void revoke(TimePoint now, const lock::Revoke& revoke, Effects& out);
  // When the request was last sent, or nothing if it is over.
  std::optional<TimePoint> sent_at(const lock::Refused& request) const;
  // The server allows no more locks, so the waiters fail. Requires: the request is not over.
  void exceeded(TimePoint now, LockName name, Effects& out);
  // Releases some thousand unused locks of inodes and programs. An open lock goes only when the
  // kernel forgets its inode, so this returns the inodes that the kernel should be asked to forget.
  struct Shed {
    bool may_make_room = false;
    std::vector<LockName> inodes;
  };
  Shed shed(TimePoint now, Effects& out);
  // The answer to the effect ask_may_take, whose `sequence` and `round` it repeats. If `may` is
  // false, the try is refused. For an inode's lock, `keep` is the mode to keep otherwise.
  void may_take(TimePoint now, LockName name, Sequence sequence, std::uint64_t round, bool may,
                Effects& out, Mode keep = Mode::none);
  // Call before released(). The lock is then treated as if an operation had waited for it.
  void will_be_missed(LockName name);
  // The handler has finished the effect prepare_release, so the release can be sent.
  void released(TimePoint now, LockName name, Effects& out);

  // All locks that are held.
  std::vector<lock::Hold> holds() const;
  // The server was replaced. Forgets remembered revokes, and returns the held locks for the report.
  std::vector<lock::Hold> rejoin();
  // Begins to downgrade a lock that is held exclusively, so that it gets no further exclusive pin.
  void downgrade(TimePoint now, LockName name, Effects& out);
  // Resends all outstanding requests, after a reconnect or the end of a rebuild.
  void ask_again(TimePoint now, Effects& out);

  void tick(TimePoint now, Effects& out);
  TimePoint next_tick() const;

  // Whether the lock is held or waited for.
  bool knows(LockName name) const { return entries_.contains(name) || asleep_.contains(name); }
  Mode held(LockName name) const;
  // The fence number of the grant under which the lock is held, or 0.
  std::uint64_t fence(LockName name) const;
  // The sequence number of that grant. Requires: revoking(name).
  Sequence sequence(LockName name) const { return awake(name)->sequence; }
  bool revoking(LockName name) const;
  bool releasing(LockName name) const;     // the handler runs; no pin conflicts with what is kept
  bool is_wanted(LockName name) const;     // by a waiter, or by a revoke at any stage
  bool is_revoked(LockName name) const;    // Another client has asked for it since it was granted.
  bool may_transfer(LockName name) const;  // as in Clerk
  bool is_awaited(LockName name) const;    // as in Clerk
  bool is_wanted_exclusively(LockName name) const;                      // as in Clerk
  std::optional<TimePoint> time_of_revoked_grant(LockName name) const;  // as in Clerk
  std::vector<stats::PendingLock> pending_locks() const;                // as in Clerk
  std::uint64_t held_shared() const { return held_shared_; }
  std::uint64_t held_exclusive() const { return held_exclusive_; }
  // As in Clerk. The margin is there because evict() overshoots.
  bool is_full() const {
    return held_shared_ + held_exclusive_ - held_open_ >
           options_.locks_max - options_.locks_max / 64;
  }
  std::size_t entries() const { return entries_.size() + asleep_.size(); }
  // Aborts if an invariant is broken; walks everything.
  void check_invariants() const;
  // Local holds, for tests.
  std::uint32_t shared_pins(LockName name) const;
  bool exclusive_pin(LockName name) const;

 private:
  struct Entry {
    enum class Stage : std::uint8_t { none, lingering, draining, releasing };
    struct Waiter {
      WaiterId id{};
      Mode mode = Mode::none;
      bool is_try = false;
      bool leaves_at_revoke = false;
    };

    LockName name;
    Mode held = Mode::none;
    Mode asked = Mode::none;  // of the outstanding request
    Take asked_how = Take::always;
    Stage stage = Stage::none;
    Mode keep = Mode::none;                  // what the revoke under way leaves
    Mode remembered_keep = Mode::exclusive;  // below exclusive: a revoke that runs later
    bool touched = false;                    // pinned since the last scan for unused locks
    std::uint32_t shared_pins = 0;
    std::uint32_t exclusive_pins = 0;  // above 1 only if lock::shared_within_client()
    Sequence sequence{};               // of the grant that is held, or of the outstanding request
    std::uint64_t fence = 0;           // of the grant that is held
    LockUse use;
    TimePoint listed_at{};  // when it was moved to the end of the LRU list
    bool written_since_grant = false;
    bool taken = false;           // another client has revoked it since the grant
    bool is_awaited = false;      // since the grant: a revoke that is no try, or downgrade()
    bool may_transfer = false;    // the last revoke has allowed a delta
    bool exceeds_revoke = false;  // all of it is released where a downgrade would have done
    TimePoint asked_at{};
    TimePoint granted_at = TimePoint::min();  // unknown if the lock has been asleep
    TimePoint release_began{};
    TimePoint linger_due = TimePoint::max();
    TimePoint ask_again_at = TimePoint::max();
    Duration ask_again_after{};
    PrefetchId prefetch{};  // that the outstanding request, or the upgrade, belongs to
    std::vector<Waiter> waiters;
    Entry* older = nullptr;
    Entry* newer = nullptr;

    bool idle() const { return shared_pins == 0 && exclusive_pins == 0 && waiters.empty(); }
    void unpin(Mode mode);
  };

  // The compact form of a lock that is held but neither used nor wanted.
  struct Asleep {
    std::uint64_t number = 0;
    Sequence sequence{};
    std::uint64_t fence = 0;
    lock::LockClass lock_class = lock::LockClass::none;
    Mode held = Mode::none;
    bool written_since_grant = false;
    std::chrono::duration<std::uint32_t> last_used{};  // since the clock's zero

    LockName name() const { return {lock_class, number}; }
  };
  struct ByName {
    using is_transparent = void;
    static LockName name(const Asleep& lock) { return lock.name(); }
    static LockName name(LockName name) { return name; }
    template <class A, class B>
    bool operator()(const A& a, const B& b) const {
      return name(a) < name(b);
    }
  };

  Entry* awake(LockName name) const;  // null if it is asleep or unknown
  Entry* find(LockName name);         // wakes it
  Entry* wake(LockName name);
  Entry& make(TimePoint now, LockName name);
  void let_sleep();
  static bool needs_advance(const Entry& entry);
  static Effect about(Effect::Kind kind, const Entry& entry, Mode mode);
  static Effect to_waiter(Effect::Kind kind, const Entry& entry, const Entry::Waiter& waiter);
  Entry& find_or_make(TimePoint now, LockName name);
  void erase(Entry& entry);
  void append(TimePoint now, Entry& entry);
  void unlink(Entry& entry);
  void set_held(Entry& entry, Mode mode);
  bool can_pin(const Entry& entry, Mode mode) const;
  bool pin_if_possible(TimePoint now, Entry& entry, Mode mode);
  void pin(TimePoint now, Entry& entry, Mode mode);
  void serve_waiters(TimePoint now, Entry& entry, Effects& out);
  void advance(TimePoint now, Entry& entry, Effects& out);
  bool is_only_user_of_class(LockName name) const;
  void request(TimePoint now, Entry& entry, Mode mode, Take take, Effects& out);
  static Effect request_of(const Entry& entry);
  void leave_prefetch(Entry& entry, bool granted, Effects& out);
  void answered(Entry& entry, bool granted, Effects& out);
  void start_revoke(TimePoint now, Entry& entry, Mode keep, Effects& out);
  void begin_release(TimePoint now, Entry& entry, Mode keep, Effects& out);
  void end_linger(TimePoint now, Entry& entry, Effects& out);
  void release_if_drained(TimePoint now, Entry& entry, Effects& out);
  void set_linger(Entry& entry, TimePoint due);
  void linger_tick(TimePoint now, Entry& entry, Effects& out);
  void refuse_those_who_leave(Entry& entry, Effects& out);
  void count_prefetched(PrefetchId id, bool granted, Effects& out);
  void evict(TimePoint now, Effects& out);
  void give_back_unused(TimePoint now, Effects& out);
  void give_back_long_asleep(TimePoint now, Effects& out);
  bool is_needed(LockName name) const { return options_.is_needed && options_.is_needed(name); }
  static bool found_unused(Entry& entry);
  TimePoint next_look_for_unused() const;
  TimePoint next_look_at_sleepers() const;

  ClerkCoreOptions options_;
  bool usable_ = false, lost_ = false;
  std::uint64_t held_open_at_shed_ = 0;
  bool may_have_unused_ = false;  // False: shed() would search in vain.
  absl::flat_hash_map<LockName, std::unique_ptr<Entry>> entries_;
  // The LRU list of all entries, roughly from the least recently used on. Its order follows from
  // the calls, so it is the same in every run.
  Entry* oldest_ = nullptr;
  Entry* newest_ = nullptr;
  absl::btree_set<Asleep, ByName> asleep_;          // none of them is in entries_
  LockName last_evicted_;                           // cursor of evict() in asleep_
  LockName last_pruned_{lock::LockClass::open, 0};  // cursor of shed() in asleep_
  LockName last_looked_at_;  // cursor of the running scan for unused locks in asleep_
  TimePoint next_look_asleep_{};
  absl::btree_set<LockName> outstanding_;                           // with a request outstanding
  absl::btree_set<std::pair<TimePoint, LockName>> request_timers_;  // their retries
  absl::btree_set<std::pair<TimePoint, LockName>> linger_timers_;
  struct Prefetch {
    std::size_t left = 0, granted = 0;
  };
  std::map<PrefetchId, Prefetch> prefetches_;
  AccessHistory access_history_{1024};
  Linger linger_{options_.linger};
  std::uint64_t held_shared_ = 0, held_exclusive_ = 0;
  std::uint64_t held_open_ = 0;  // those of them that are of the class open
  std::uint64_t last_sequence_ = 0, last_waiter_ = 0, last_prefetch_ = 0;
};

}  // namespace plumeria::clerk
