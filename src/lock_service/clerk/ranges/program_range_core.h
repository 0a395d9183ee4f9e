// The rules by which programs pin and release byte ranges of their locks (docs/design/locks.md,
// "Byte ranges"). There is no local queue. A use that no single held grant can serve goes to the
// server, which orders all requests.
//
// Invariant   Each pin lies within one grant, and conflicts with no other pin of that grant. A
//             grant holds more than it may keep only where it is pinned.
#pragma once

#include <cstdint>
#include <optional>

#include "lock_service/clerk/ranges/range_core.h"

namespace plumeria::clerk {

struct RangeCoreOptions {
  // Beyond these limits, grants without pins are released.
  std::size_t spans_max = 1000;  // of one lock
  std::uint64_t grants_max = 1'000'000;
  Duration unused_max = Duration::max();
};

class ProgramRangeCore final : public RangeCore {
 public:
  explicit ProgramRangeCore(RangeCoreOptions options) : options_(options) {}

  // Pins the range if one grant covers it, no revoke asks for it, and no pin conflicts.
  std::optional<RangeUse> try_pin(lock::LockName name, lock::Range range, lock::Mode mode);
  // Asks the server. A RangeAnswered effect follows.
  RangeUse ask(TimePoint now, lock::LockName name, lock::Range range, lock::Mode mode, bool is_try,
               RangeEffects& out);
  // Drops the pin, or withdraws the request.
  void end(TimePoint now, const RangeUse& use, RangeEffects& out);
  // Makes the use's pin a shared one. Requires: the use is pinned.
  void weaken(const RangeUse& use, RangeEffects& out);
  // Releases the unpinned grants of this lock, and some thousand others. Returns whether there were
  // any.
  bool shed(lock::LockName name, RangeEffects& out);

  // For a pinned use: the fence number of its grant, and the strongest mode that it may keep.
  std::uint64_t fence(const RangeUse& use) const;
  lock::Mode may_keep(const RangeUse& use) const;
  void check_invariants() const override;

 private:
  void on_grant(TimePoint now, Place place, RangeEffects& out) override;
  void on_revoke(Place place, lock::Range wanted, lock::Mode keep, RangeEffects& out) override;
  void on_timer(TimePoint now, Place place, RangeEffects& out) override;
  bool is_in_use(const Entry& entry, lock::Range wanted, lock::Mode keep) const override;

  static lock::Range to_give_for(const Entry& entry, lock::Range wanted);
  Place place_of(const RangeUse& use);
  void obey(Place place, lock::Range wanted, lock::Mode keep, RangeEffects& out);
  void release_unpinned(Place place, lock::Range changed, RangeEffects& out);
  TimePoint unused_at(TimePoint last_used) const;
  void limit_spans(lock::LockName name, RangeEffects& out);
  void limit_grants(RangeEffects& out);

  RangeCoreOptions options_;
  Key last_evicted_;
  std::uint64_t last_use_ = 0;
  bool may_have_unpinned_ = false;  // False: shed() would search in vain.
};

}  // namespace plumeria::clerk
