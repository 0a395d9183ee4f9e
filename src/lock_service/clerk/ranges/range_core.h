// A clerk's side of the protocol of byte ranges (docs/design/locks.md, "Byte ranges"): its requests
// and grants, and what it does about lost, duplicated and reordered messages.
//
// A pure state machine: local calls, messages and the time go in, and effects come out, to be
// carried out in order. The caller checks that the lease is usable. A subclass has the rules of one
// kind of holder for pinning and releasing:
//
// - ProgramRangeCore serves programs that take locks. Each pin lies within one grant, and
//   conflicting pins exclude each other. A revoked byte is released as soon as it is unpinned, or
//   is only downgraded if a reader wants it.
// - FileRangeCore serves a mount that caches file data. A pin only delays the release of its bytes:
//   it excludes no other pin, and may span grants. Revoked bytes are released together, after a
//   write-back, and are never downgraded.
//
// Invariant   For each byte, a grant has the mode that it *holds*, and the mode that it *may keep*
//             once it has obeyed its revokes. The first never rises, and the second is never above
//             the first.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <utility>
#include <variant>
#include <vector>

#include "runtime/base/time.h"
#include "schema/lock/messages.h"
#include "schema/lock/range.h"
#include "schema/stats/pending_lock.h"

namespace plumeria::clerk {

// One local use of a range, from its request to its end.
struct RangeUse {
  lock::LockName name;
  lock::Sequence sequence{};  // of the request, or the grant, that serves it
  std::uint64_t number = 0;   // 0: the use for which the request was made
  friend auto operator<=>(const RangeUse&, const RangeUse&) = default;
};
// Effect: the request of this use was granted or refused.
struct RangeAnswered {
  RangeUse use;
  bool is_pinned = false;  // else it was refused, and it has ended
};
// Effect: a program's pin conflicts with a revoke, and should end or be weakened to `keep`.
struct RangeWanted {
  RangeUse use;  // another request waits for its bytes
  lock::Mode keep = lock::Mode::none;
};
// Effect: the mount is to write these bytes back, drop them from its cache, and then call
// FileRangeCore::released().
struct LeavingRanges {
  lock::LockName name;
  // Ascending. Bytes that the mount keeps under another grant are left out, so this may be empty.
  std::vector<lock::Range> ranges;
  // Whether the loss probably disturbs the mount: it has written among these bytes, or it has only
  // read and loses all its ranges of the file. Only heuristics and figures depend on this.
  bool was_used = false;
};
using RangeEffect = std::variant<lock::Request, lock::Release, lock::Keep, RangeAnswered,
                                 RangeWanted, LeavingRanges>;
using RangeEffects = std::vector<RangeEffect>;

class RangeCore {
 public:
  virtual ~RangeCore() = default;

  // Handle the messages about ranges from the server that has the lock. grant() returns false if it
  // ignores the grant as a duplicate or as not matching its request, or releases it at once because
  // the request is over.
  bool grant(TimePoint now, const lock::Grant& grant, RangeEffects& out);
  void refused(const lock::Refused& refused, RangeEffects& out);
  void revoke(const lock::Revoke& revoke, RangeEffects& out);

  // When the request was last sent by the timer, or nothing if it is over.
  std::optional<TimePoint> sent_at(const lock::Refused& request) const;
  // Repeats all requests that still wait, for example after a reconnect.
  void ask_again(RangeEffects& out) const;
  // Repeats the requests that are overdue, and runs the subclass's timers. Due at next_tick().
  void tick(TimePoint now, RangeEffects& out);
  TimePoint next_tick() const {
    return timers_.empty() ? TimePoint::max() : timers_.begin()->first;
  }

  // These append what is held, for a report, and what is waited for.
  void list(std::vector<lock::Hold>& holds) const;
  void list(std::vector<stats::PendingLock>& pending) const;
  bool knows(lock::LockName name) const;  // whether the lock has a request or a grant here
  // The strongest mode in which any of these bytes is held, revoked or not.
  lock::Mode held(lock::LockName name, lock::Range range) const;
  // Aborts if an invariant is broken; walks everything.
  virtual void check_invariants() const;

 protected:
  using Key = std::pair<lock::LockName, lock::Sequence>;
  using Span = lock::RangeModes::Span;
  // A request, and later its grant.
  struct Entry {
    Span asked;
    bool is_try = false;
    lock::Range last_used;  // at first, the bytes for which it was asked
    TimePoint used_at{};
    std::map<std::uint64_t, Span> pins;  // those that are tied to this grant, by number
    std::vector<Span> early_revokes;     // They have overtaken the grant; with the mode to keep.
    lock::RangeModes held, may_keep;     // empty while it waits
    std::uint64_t fence = 0;
    TimePoint due{};  // of the next retry, or of on_timer()
    Duration ask_again_after{};

    bool waits() const { return held.empty(); }
  };
  using Entries = std::map<Key, Entry>;
  using Place = Entries::iterator;

  // Sends the request of `entry`, and repeats it until a RangeAnswered follows.
  RangeUse request(TimePoint now, lock::LockName name, Entry entry, RangeEffects& out);
  // Lowers what is held to the mode of `span`, and tells the server.
  static void release(Place place, Span span, RangeEffects& out);
  // Releases the grant or withdraws the request, and erases the entry.
  void release_all(Place place, RangeEffects& out);
  void erase(Place place);
  void schedule(Place place, TimePoint due);
  // Calls `visit(place)` for each entry of the lock, oldest first. It may erase that entry.
  void for_each_of(lock::LockName name, auto visit) {
    Place next = entries_.lower_bound({name, lock::Sequence::none});
    while (next != entries_.end() && next->first.first == name) visit(next++);
  }

  Entries entries_;

 private:
  // The holder's rules. on_grant() pins the first use, and obeys the early revokes. on_revoke() and
  // on_timer() get only granted entries, and on_timer() schedules or erases its entry.
  virtual void on_grant(TimePoint now, Place place, RangeEffects& out) = 0;
  virtual void on_revoke(Place place, lock::Range wanted, lock::Mode keep, RangeEffects& out) = 0;
  virtual void on_timer(TimePoint, Place place, RangeEffects&) {
    schedule(place, TimePoint::max());
  }
  // Whether somebody's try for these bytes is to fail.
  virtual bool is_in_use(const Entry& entry, lock::Range wanted, lock::Mode keep) const = 0;

  static lock::Request request_of(const Key& key, const Entry& entry);

  std::set<std::pair<TimePoint, Key>> timers_;  // one for each entry
  std::uint64_t last_sequence_ = 0;
};

}  // namespace plumeria::clerk
