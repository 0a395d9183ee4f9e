#include "lock_service/lockd/rights/peer_bounds.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <functional>
#include <utility>

namespace plumeria::lockd {

namespace {

// Names of up to this many bytes are not counted, because the bound on locks limits them enough.
constexpr std::size_t short_name_max = 256;

}  // namespace

PeerBounds::Usage PeerBounds::bounds_of(const Identity& sender) {
  if (sender.may(Right::write)) {
    return {locks_of_writer_max, ranges_of_writer_max, file_locks_of_writer_max,
            name_bytes_of_writer_max};
  }
  return {sender.may(Right::read) ? locks_of_reader_max : locks_of_user_max, ranges_of_others_max,
          file_locks_max, name_bytes_max};
}

// Returns the most that `item` can add to its sender's usage. Every call for file locks adds its
// answer. A lock or an unlock within a range splits that.
PeerBounds::Usage PeerBounds::needed_by(const lock::Item& item) const {
  if (const auto* request = std::get_if<lock::Request>(&item)) {
    const bool may_wait = locks_.has(request->name) || !locks_.granting(request->name);
    return {1, request->range || may_wait ? 1u : 0u};
  }
  if (const auto* release = std::get_if<lock::Release>(&item)) {
    return {0, release->range && release->range != lock::all_bytes ? 2u : 0u};
  }
  if (const auto* report = std::get_if<lock::Report>(&item)) {
    return {report->holds.size(), 2 * report->holds.size(), 2 * report->file_locks.size()};
  }
  if (const auto* call = std::get_if<lock::FileLockCall>(&item)) {
    return {0, 0, call->kind == lock::FileLockKind::set && call->wait ? per_waiting_call : 3};
  }
  if (const auto* page = std::get_if<lock::DelegationReturn>(&item)) {
    return {0, 0, 2 * page->locks.size() + 1};
  }
  const lock::FileLockCopy* copy = std::get_if<lock::FileLockCopy>(&item);
  if (copy == nullptr) copy = std::get_if<lock::FileLockReclaim>(&item);
  if (copy != nullptr) return {0, 0, 2 * copy->locks.size() + 1};
  if (std::holds_alternative<lock::DelegationRequest>(item)) return {0, 0, 2};
  if (std::holds_alternative<lock::FileLockInquiry>(item)) return {0, 0, 1};
  const auto* named = std::get_if<lock::Named>(&item);
  const std::size_t length = named ? named->called.table.size() + named->called.name.size() : 0;
  return {0, 0, 0, length > short_name_max ? length : 0};
}

// A waiting request is not among the locks, so those can exceed their bound by the other one.
PeerBounds::Usage PeerBounds::usage_of(LeaseNumber lease) const {
  return {locks_.held_by(lease), locks_.ranges_and_waiters_of(lease),
          file_locks_.entries_of(lease, per_waiting_call)};
}

bool PeerBounds::is_repeated(LeaseNumber from, const lock::Item& item) const {
  if (const auto* request = std::get_if<lock::Request>(&item)) {
    return locks_.is_repeated(from, *request);
  }
  const auto* call = std::get_if<lock::FileLockCall>(&item);
  return call != nullptr && file_locks_.is_repeated(from, call->call);
}

// A call that changes a file lock of its owner must not fail: SQLite takes that for an I/O error,
// and a clerk assumes that even a refused flock has released the old one.
bool PeerBounds::can_be_refused(LeaseNumber from, const lock::Item& item) const {
  if (const auto* request = std::get_if<lock::Request>(&item)) {
    const lock::LockClass kind = request->name.lock_class;
    return kind == lock::LockClass::program || (kind == lock::LockClass::inode && !request->delta);
  }
  if (const auto* call = std::get_if<lock::FileLockCall>(&item)) {
    return call->kind == lock::FileLockKind::set && call->lock.mode != Mode::none &&
           !file_locks_.overlaps_own(from, call->lock);
  }
  return std::holds_alternative<lock::DelegationRequest>(item);
}

PeerBounds::Verdict PeerBounds::judge(const Identity& sender, LeaseNumber from,
                                      const lock::Item& item, const Usage& usage) const {
  static constexpr std::array<const char*, resources> names = {
      "locks", "ranges and waiting requests", "file locks", "bytes of names"};
  const Usage needed = needed_by(item), bounds = bounds_of(sender), own = usage_of(from);
  for (std::size_t i = 0; i < resources; ++i) {
    const std::uint64_t bound = bounds.at(i), wanted = usage.at(i) + needed.at(i);
    const bool is_small = i != name_bytes && sender.may(Right::read) && own.at(i) < bound / 4;
    const std::uint64_t most = is_small ? bound + bound / 4 : bound;
    if (needed.at(i) == 0 || wanted <= most) continue;
    const auto verdict = [&](Verdict::Kind kind) {
      return Verdict{kind, absl::StrCat(sender.description, " has too many ", names.at(i),
                                        " (the bound is ", bound, ")")};
    };
    if (i == name_bytes) return verdict(Verdict::Kind::dropped);
    // The refusal of a file lock is remembered, so it needs room itself.
    const bool is_far_beyond = wanted > most + bound;
    if (can_be_refused(from, item) && !(is_far_beyond && i == file_lock_count)) {
      return verdict(Verdict::Kind::refused);
    }
    if (is_far_beyond) return verdict(Verdict::Kind::denied);
  }
  return {};
}

PeerBounds::Verdict PeerBounds::admit(const Identity& sender, LeaseNumber from,
                                      const lock::Item& item, Leases leases) {
  if (sender.machine == MachineKey::none) return {};
  const auto* request = std::get_if<lock::Request>(&item);
  const std::size_t most = sender.may(Right::write) ? ranges_max_for_writer : ranges_max;
  if (request != nullptr && request->range && locks_.ranges_and_waiters(request->name) >= most &&
      !is_repeated(from, item)) {
    return {Verdict::Kind::refused,
            absl::StrCat(sender.description, " wants a range of a lock that has too many (the ",
                         "bound is ", most, ")")};
  }
  const Usage needed = needed_by(item), bounds = bounds_of(sender);
  if (needed == Usage{}) return {};
  Usage& usage = usages_[sender.machine];
  bool fits = true;
  for (std::size_t i = 0; i < resources; ++i) {
    fits &= needed.at(i) == 0 || usage.at(i) + needed.at(i) <= bounds.at(i);
  }
  Verdict verdict;
  if (!fits) {
    if (is_repeated(from, item)) return {};
    const std::uint64_t named = std::exchange(usage, {})[name_bytes];
    for (const LeaseNumber lease : leases()) {
      std::ranges::transform(usage, usage_of(lease), usage.begin(), std::plus());
    }
    // The names are not counted exactly. But a name is kept only while its lock is in use.
    const std::uint64_t in_use = usage[lock_count] + usage[range_count];
    usage[name_bytes] = std::min(named, in_use * lock::program_name_max);
    verdict = judge(sender, from, item, usage);
  }
  if (verdict.kind == Verdict::Kind::admitted) {
    std::ranges::transform(usage, needed, usage.begin(), std::plus());
  }
  return verdict;
}

}  // namespace plumeria::lockd
