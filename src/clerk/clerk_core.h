// Decides what a clerk does with its locks (docs/protocol.md, "States of a lock at the clerk").
//
// A pure state machine: local calls, messages and the time go in, effects come out, to be carried
// out in order before anything else is done with the clerk. It does no I/O and never reads a clock.
//
// Invariant   Pins of one lock do not conflict, and are covered by the mode held. While a lock is
//             given up no pin conflicts with what is kept. At most one request of a lock is
//             outstanding, and only while nothing is held.
// Memory      About 30 bytes a lock that is held and has not been used of late, 250 any other.
#pragma once

#include <absl/container/btree_set.h>
#include <absl/container/flat_hash_map.h>

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "base/time.h"
#include "clerk/access_history.h"
#include "clerk/linger.h"
#include "lock/messages.h"
#include "lock/name.h"

namespace plumeria::clerk {

using lock::LockName;
using lock::Mode;
using lock::Sequence;

enum class WaiterId : std::uint64_t { none = 0 };
enum class PrefetchId : std::uint64_t { none = 0 };

struct Effect {
  enum class Kind : std::uint8_t {
    send_request,     // name, sequence, mode, is_try
    send_release,     // name, sequence, mode: what is kept
    send_keep,        // name, sequence, round
    ask_may_take,     // name, sequence, round: the shell answers with may_take()
    revoke_begins,    // name, mode: what will be kept
    prepare_release,  // name, mode: run the handler, then call released()
    revoke_ended,     // name, mode: what is kept
    granted,          // waiter: it has its pin
    refused,          // waiter: its try was refused
    lost,             // waiter: the lease is gone
    prefetched,       // prefetch, count: all answered, so many granted
  };
  Kind kind = Kind::send_request;
  LockName name;
  Mode mode = Mode::none;
  bool is_try = false;
  Sequence sequence{};
  std::uint64_t round = 0;  // also the count of `prefetched`
  WaiterId waiter{};
  PrefetchId prefetch{};
};
using Effects = std::vector<Effect>;

struct ClerkCoreOptions {
  LingerOptions linger;
  std::uint64_t locks_max = 1'000'000;
  std::size_t awake_max = 20'000;         // beyond it those not used of late are kept in short
  Duration unused_max = Duration::max();  // then a lock is given back, half of it before at most
  // Whether a lock is needed although nobody pins it; such a one stays. Empty: none is.
  std::function<bool(LockName)> is_needed;
  std::optional<LockName> presence;  // see ClerkOptions
  Duration request_again = 250ms;    // then 500 ms, …
  Duration request_again_most = 2s;
};

class ClerkCore {
 public:
  explicit ClerkCore(ClerkCoreOptions options);
  ~ClerkCore();

  // Whether pins may be given: false before joining, while suspended, and after lose().
  void set_usable(TimePoint now, bool usable, Effects& out);
  // The lease is over: everybody who waits is told, and everything later fails.
  void lose(Effects& out);
  bool is_lost() const { return lost_; }

  // Pins if the lock is held, free of conflict and not on its way out, and nobody waits before us.
  // Requires: the lease is usable.
  bool try_pin(TimePoint now, LockName name, Mode mode);
  // The same, also while suspended, and before those who wait. Requires: the lease lasts.
  bool try_pin_first(TimePoint now, LockName name, Mode mode);
  // Queues behind those who wait. Requires: !is_lost(). Answered by an effect, maybe at once.
  WaiterId acquire(TimePoint now, LockName name, Mode mode, Effects& out);
  // The same, but refused as soon as what is held is being given up before the pin could be given:
  // the give-up may be waiting for the caller.
  WaiterId acquire_unless_revoked(TimePoint now, LockName name, Mode mode, Effects& out);
  // The same, but refused rather than waiting for somebody else.
  WaiterId try_acquire(TimePoint now, LockName name, Mode mode, Effects& out);
  // Refuses this one if it still waits; a request that nobody needs any more is withdrawn.
  void cancel(TimePoint now, LockName name, WaiterId waiter, Effects& out);
  // Asks for all that are not held; one `prefetched` tells when the last answer has come.
  PrefetchId prefetch(TimePoint now, const std::vector<LockName>& names, Mode mode, bool is_try,
                      Effects& out);
  // Nobody waits for prefetches any more: they end now, and what only they asked for is withdrawn.
  void end_prefetches(TimePoint now, Effects& out);
  // The only exclusive pin of this lock becomes a shared one.
  void weaken(TimePoint now, LockName name, Effects& out);
  void unpin(TimePoint now, LockName name, Mode mode, Effects& out);
  // The same if that needs no time and has no effects, as nearly always; else false.
  bool unpin_quietly(LockName name, Mode mode);
  void give_back(TimePoint now, LockName name, Effects& out);

  // Messages of this clerk's server and epoch.
  void grant(TimePoint now, const lock::Grant& grant, Effects& out);
  void refused(TimePoint now, const lock::Refused& refused, Effects& out);
  void revoke(TimePoint now, const lock::Revoke& revoke, Effects& out);
  // Answers of the shell.
  void may_take(TimePoint now, LockName name, Sequence sequence, std::uint64_t round, bool may,
                Effects& out);
  void will_be_missed(LockName name);  // before released(): as if somebody waited for it
  void released(TimePoint now, LockName name, Effects& out);

  std::vector<lock::Hold> holds() const;
  // The server was replaced: what is held, for the report; remembered revokes are void.
  std::vector<lock::Hold> rejoin();
  // Everything that waits for the server asks again (a connection was made, a rebuild is over).
  void ask_again(TimePoint now, Effects& out);

  void tick(TimePoint now, Effects& out);
  TimePoint next_tick() const;

  // Held or waited for.
  bool knows(LockName name) const { return entries_.contains(name) || asleep_.contains(name); }
  Mode held(LockName name) const;
  // Of the grant of a program's lock that is held; 0: none.
  std::uint64_t fence(LockName name) const;
  bool revoking(LockName name) const;
  bool releasing(LockName name) const;  // the handler runs; no pin conflicts with what is kept
  bool is_wanted(LockName name) const;  // by a waiter, or by a revoke at any stage
  std::uint64_t held_shared() const { return held_shared_; }
  std::uint64_t held_exclusive() const { return held_exclusive_; }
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
    bool asked_try = false;
    Stage stage = Stage::none;
    Mode keep = Mode::none;                  // what the revoke under way leaves
    Mode remembered_keep = Mode::exclusive;  // below exclusive: a revoke that runs later
    bool touched = false;                    // pinned since it was last looked at for giving back
    std::uint32_t shared_pins = 0;
    std::uint32_t exclusive_pins = 0;  // above 1 only if lock::shared_within_client()
    Sequence sequence{};               // of the grant that is held, or of the outstanding request
    std::uint64_t fence = 0;           // of the grant that is held
    LockUse use;
    TimePoint listed_at{};  // at the end of the list of all
    bool written_since_grant = false;
    bool taken = false;  // somebody else has revoked it since the grant
    TimePoint asked_at{};
    TimePoint release_began{};
    TimePoint linger_due = TimePoint::max();
    TimePoint ask_again_at = TimePoint::max();
    Duration ask_again_after{};
    PrefetchId prefetch{};  // that the outstanding request belongs to
    std::vector<Waiter> waiters;
    Entry* older = nullptr;
    Entry* newer = nullptr;

    bool idle() const { return shared_pins == 0 && exclusive_pins == 0 && waiters.empty(); }
    void unpin(Mode mode);
  };

  // What there is to know of a lock that is held, while nobody uses it or asks for it.
  struct Asleep {
    std::uint64_t number = 0;
    Sequence sequence{};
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

  Entry* awake(LockName name) const;  // null: it sleeps, or there is none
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
  bool is_alone_with(LockName name) const;
  void request(TimePoint now, Entry& entry, Mode mode, bool is_try, Effects& out);
  void answered(Entry& entry, bool granted, Effects& out);
  void start_revoke(TimePoint now, Entry& entry, Mode keep, Effects& out);
  void begin_release(TimePoint now, Entry& entry, Mode keep, Effects& out);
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
  absl::flat_hash_map<LockName, std::unique_ptr<Entry>> entries_;
  // All entries, roughly from the least recently used on; their order is that of calls, so it is
  // the same in every run.
  Entry* oldest_ = nullptr;
  Entry* newest_ = nullptr;
  absl::btree_set<Asleep, ByName> asleep_;  // none of them is in entries_
  LockName last_evicted_;                   // of these
  LockName last_looked_at_;  // of these, in the look for unused ones that is under way
  TimePoint next_look_asleep_{};
  absl::btree_set<LockName> outstanding_;                           // with a request outstanding
  absl::btree_set<std::pair<TimePoint, LockName>> request_timers_;  // of these
  absl::btree_set<std::pair<TimePoint, LockName>> linger_timers_;
  struct Prefetch {
    std::size_t left = 0, granted = 0;
  };
  std::map<PrefetchId, Prefetch> prefetches_;
  AccessHistory access_history_{1024};
  Linger linger_{options_.linger};
  std::uint64_t held_shared_ = 0, held_exclusive_ = 0;
  std::uint64_t last_sequence_ = 0, last_waiter_ = 0, last_prefetch_ = 0;
};

}  // namespace plumeria::clerk
