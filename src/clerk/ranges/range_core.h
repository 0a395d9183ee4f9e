// Decides what a clerk does with byte ranges of locks (docs/protocol.md, "Byte ranges").
//
// A pure state machine: local calls, messages and the time go in, and effects come out, to be
// carried out in order. There is no local queue. A use that no single held grant can serve goes to
// the server, which orders all requests. The caller checks that the lease is usable.
//
// Invariant   Each pin lies within one grant, and conflicts with no other pin of that grant. What a
//             grant holds only falls. It holds more than it may keep only where it is pinned.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <utility>
#include <variant>
#include <vector>

#include "base/time.h"
#include "lock/messages.h"
#include "lock/range.h"

namespace plumeria::clerk {

// One local use of a range, from its request to its end.
struct RangeUse {
  lock::LockName name;
  lock::Sequence sequence{};  // of the request, or the grant, that serves it
  std::uint64_t number = 0;
  friend auto operator<=>(const RangeUse&, const RangeUse&) = default;
};
struct RangeAnswered {
  RangeUse use;
  bool is_pinned = false;  // else its try was refused, and it has ended
};
struct RangeWanted {
  RangeUse use;  // another request waits for its bytes
  lock::Mode keep = lock::Mode::none;
};
using RangeEffect =
    std::variant<lock::Request, lock::Release, lock::Keep, RangeAnswered, RangeWanted>;
using RangeEffects = std::vector<RangeEffect>;

struct RangeCoreOptions {
  // Beyond these limits, grants without pins are released.
  std::size_t spans_max = 1000;  // of one lock
  std::uint64_t grants_max = 1'000'000;
  Duration unused_max = Duration::max();
};

class RangeCore {
 public:
  explicit RangeCore(RangeCoreOptions options) : options_(options) {}

  // Pins the range if one grant covers it, no revoke asks for it, and no pin conflicts.
  std::optional<RangeUse> try_pin(lock::LockName name, lock::Range range, lock::Mode mode);
  // Asks the server. Answered by an effect.
  RangeUse ask(TimePoint now, lock::LockName name, lock::Range range, lock::Mode mode, bool is_try,
               RangeEffects& out);
  // Drops the pin, or withdraws the request.
  void end(TimePoint now, const RangeUse& use, RangeEffects& out);
  // Its pin becomes a shared one.
  void weaken(const RangeUse& use, RangeEffects& out);

  // Messages with a range, of the server that has the lock.
  void grant(TimePoint now, const lock::Grant& grant, RangeEffects& out);
  void refused(const lock::Refused& refused, RangeEffects& out);
  void revoke(const lock::Revoke& revoke, RangeEffects& out);

  // Appends what is held, for a report.
  void list(std::vector<lock::Hold>& holds) const;
  void ask_again(RangeEffects& out) const;
  void tick(TimePoint now, RangeEffects& out);
  TimePoint next_tick() const {
    return timers_.empty() ? TimePoint::max() : timers_.begin()->first;
  }

  bool knows(lock::LockName name) const;
  // For a pinned use: the fence number of its grant, and the strongest mode that it may keep.
  std::uint64_t fence(const RangeUse& use) const;
  lock::Mode may_keep(const RangeUse& use) const;
  // Aborts if an invariant is broken; walks everything.
  void check_invariants() const;

 private:
  using Key = std::pair<lock::LockName, lock::Sequence>;
  using Span = lock::RangeModes::Span;
  // A request, and later its grant.
  struct Entry {
    lock::RangeModes held;  // empty while it waits
    lock::RangeModes may_keep{lock::all_bytes, lock::Mode::exclusive};
    std::map<std::uint64_t, Span> pins;  // by number; while it waits, the requested pin
    lock::Range last_pinned;
    bool is_try = false;
    std::uint64_t fence = 0;
    TimePoint last_used{};
    TimePoint due{};  // of the next retry, or the next check for lack of use
    Duration ask_again_after{};

    bool waits() const { return held.empty(); }
    bool is_pinned_beyond(lock::Range range, lock::Mode keep) const;
  };
  using Entries = std::map<Key, Entry>;
  using Place = Entries::iterator;

  static lock::Request request_of(const Key& key, const Entry& entry);
  static lock::Range to_give_for(const Entry& entry, lock::Range wanted);
  Place place_of(const RangeUse& use);
  void obey(Place place, lock::Range wanted, lock::Mode keep, RangeEffects& out);
  void release_unpinned(Place place, lock::Range changed, RangeEffects& out);
  void give_back(Place place, RangeEffects& out);
  void erase(Place place);
  void schedule(Place place, TimePoint due);
  TimePoint unused_at(TimePoint last_used) const;
  void limit_spans(lock::LockName name, RangeEffects& out);
  void limit_grants(RangeEffects& out);

  RangeCoreOptions options_;
  Entries entries_;
  std::set<std::pair<TimePoint, Key>> timers_;  // one for each entry
  Key last_evicted_;
  std::uint64_t last_sequence_ = 0, last_use_ = 0;
};

}  // namespace plumeria::clerk
