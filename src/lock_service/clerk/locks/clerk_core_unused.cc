// How ClerkCore treats unused locks. It stores them compactly (asleep), and releases them when they
// are too many or too old.
#include <chrono>
#include <utility>

#include "lock_service/clerk/locks/clerk_core.h"
#include "schema/lock/open_locks.h"

namespace plumeria::clerk {
namespace {

// How many entries one call of evict() examines at most.
constexpr int evict_looks = 16;
constexpr int unused_looks = 1000;       // entries examined in one tick
constexpr Duration unused_pause = 20ms;  // between two such ticks, for sleeping locks
constexpr std::size_t shed_together = 4096;

}  // namespace

ClerkCore::Entry* ClerkCore::wake(LockName name) {
  const auto at = asleep_.find(name);
  if (at == asleep_.end()) return nullptr;
  const Asleep lock = *at;
  asleep_.erase(at);
  let_sleep();
  Entry& entry = make(TimePoint{lock.last_used}, name);
  entry.use.last = entry.listed_at;
  entry.held = lock.held;
  entry.sequence = lock.sequence;
  entry.fence = lock.fence;
  entry.written_since_grant = lock.written_since_grant;
  return &entry;
}

// Locks of programs stay awake.
void ClerkCore::let_sleep() {
  for (int looks = 0; looks < evict_looks && entries_.size() > options_.awake_max; ++looks) {
    Entry& entry = *oldest_;
    unlink(entry);
    if (!found_unused(entry) || entry.name.lock_class == lock::LockClass::program) {
      append(entry.listed_at, entry);
      continue;
    }
    asleep_.insert({entry.name.number, entry.sequence, entry.fence, entry.name.lock_class,
                    entry.held, entry.written_since_grant,
                    std::chrono::floor<decltype(Asleep::last_used)>(entry.use.last - TimePoint{})});
    entries_.erase(entry.name);
  }
}

// The test of the CLOCK algorithm: whether the lock is idle and was not pinned since the last scan.
bool ClerkCore::found_unused(Entry& entry) {
  return !std::exchange(entry.touched, false) && entry.idle() && entry.held != Mode::none &&
         entry.stage == Entry::Stage::none;
}

// Releases sleeping locks first, in turn. Among the others, a lock that was pinned since the last
// scan moves to the end of the list, and the first that was not is released. Up to two are released
// for each grant, so that a lowered limit is eventually reached.
//
// Open locks are neither counted nor released. They protect what the kernel has cached once its
// inode locks are gone, so the size of that cache bounds their number.
void ClerkCore::evict(TimePoint now, Effects& out) {
  const auto skip_open = [this](auto at) {
    const bool is_open = at != asleep_.end() && at->lock_class == lock::LockClass::open;
    return is_open ? asleep_.upper_bound(LockName{lock::LockClass::open, UINT64_MAX}) : at;
  };
  int given = 0;
  for (int looks = 0; looks < evict_looks && given < 2; ++looks) {
    if (held_shared_ + held_exclusive_ - held_open_ <= options_.locks_max) return;
    auto next = skip_open(asleep_.upper_bound(last_evicted_));
    if (next == asleep_.end()) next = skip_open(asleep_.begin());
    if (next != asleep_.end()) {
      last_evicted_ = next->name();
      begin_release(now, *wake(last_evicted_), Mode::none, out);
      ++given;
      continue;
    }
    Entry& entry = *oldest_;
    unlink(entry);
    append(now, entry);
    if (!found_unused(entry) || entry.name.lock_class == lock::LockClass::open) continue;
    ++given;
    begin_release(now, entry, Mode::none, out);
  }
}

ClerkCore::Shed ClerkCore::shed(TimePoint now, Effects& out) {
  using lock::LockClass;
  Shed result;
  // If no open lock has gone since the last time, asking the kernel again will not help either.
  const bool may_prune = std::exchange(held_open_at_shed_, held_open_) != held_open_;
  if (lost_ || (!may_have_unused_ && !may_prune)) return result;
  std::vector<LockName> names;
  // The kernel may have forgotten the inode while its open lock was on its way.
  const auto shed_open = [&](LockName name) {
    is_needed(name) ? result.inodes.push_back(lock::inode_lock_of(name)) : names.push_back(name);
  };
  for (auto at = asleep_.lower_bound(LockName{LockClass::inode, 0});
       at != asleep_.end() && at->lock_class == LockClass::inode && names.size() < shed_together;
       ++at) {
    names.push_back(at->name());
  }
  for (auto at = asleep_.upper_bound(last_pruned_);
       result.inodes.size() + names.size() < 2 * shed_together; ++at) {
    const bool is_open = at != asleep_.end() && at->lock_class == LockClass::open;
    last_pruned_.number = is_open ? at->number : 0;
    if (!is_open) break;
    shed_open(at->name());
  }
  for (const Entry* entry = oldest_; entry != nullptr && names.size() < shed_together;
       entry = entry->newer) {
    if (!entry->idle() || entry->held == Mode::none || entry->stage != Entry::Stage::none) continue;
    const LockClass kind = entry->name.lock_class;
    if (kind == LockClass::inode || kind == LockClass::program) names.push_back(entry->name);
    if (kind == LockClass::open) shed_open(entry->name);
  }
  std::erase(names, options_.presence);
  may_have_unused_ = !names.empty();
  result.may_make_room = may_have_unused_ || (may_prune && !result.inodes.empty());
  for (const LockName name : names) {
    if (name.lock_class == LockClass::inode) result.inodes.push_back(name);
    give_back(now, name, out);
  }
  return result;
}

TimePoint ClerkCore::next_look_for_unused() const {
  if (options_.unused_max == Duration::max() || oldest_ == nullptr) return TimePoint::max();
  return oldest_->listed_at + options_.unused_max / 2;
}

// Examines each awake lock once in half of `unused_max`, and releases it if it was not used since
// the last time.
void ClerkCore::give_back_unused(TimePoint now, Effects& out) {
  for (int looks = 0; looks < unused_looks && next_look_for_unused() <= now; ++looks) {
    Entry& entry = *oldest_;
    const bool was_used = entry.use.last > entry.listed_at;
    unlink(entry);
    append(now, entry);
    if (!entry.idle()) entry.use.last = now + Duration(1);  // in use now, so after this scan
    if (was_used || !entry.idle() || entry.held == Mode::none) continue;
    if (entry.stage != Entry::Stage::none || is_needed(entry.name)) continue;
    begin_release(now, entry, Mode::none, out);
  }
}

TimePoint ClerkCore::next_look_at_sleepers() const {
  if (options_.unused_max == Duration::max() || asleep_.empty()) return TimePoint::max();
  return next_look_asleep_;
}

// Releases the sleeping locks that have been unused for too long. It goes by name and makes pauses,
// because there may be a million of them.
void ClerkCore::give_back_long_asleep(TimePoint now, Effects& out) {
  if (next_look_at_sleepers() > now) return;
  next_look_asleep_ = now + unused_pause;
  for (int looks = 0; looks < unused_looks; ++looks) {
    const auto next = asleep_.upper_bound(last_looked_at_);
    if (next == asleep_.end()) {
      last_looked_at_ = {};
      next_look_asleep_ = now + options_.unused_max / 2;
      return;
    }
    last_looked_at_ = next->name();
    const bool is_old = now - TimePoint{next->last_used} >= options_.unused_max / 2;
    if (is_old && !is_needed(last_looked_at_)) {
      begin_release(now, *wake(last_looked_at_), Mode::none, out);
    }
  }
}

}  // namespace plumeria::clerk
