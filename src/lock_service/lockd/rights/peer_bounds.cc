#include "lock_service/lockd/rights/peer_bounds.h"

#include <algorithm>

namespace plumeria::lockd {

namespace {

constexpr Duration exact_count_interval = 1s;
// Names of up to this many bytes are not counted, because the bound on locks limits them enough.
constexpr std::size_t short_name_max = 256;

}  // namespace

// Returns the most that `item` can add to its sender's usage. Calls that unlock or cancel count
// too, because the server remembers their answers.
PeerBounds::Usage PeerBounds::needed_by(const lock::Item& item) {
  if (std::holds_alternative<lock::Request>(item)) return {.locks = 1};
  if (const auto* report = std::get_if<lock::Report>(&item)) {
    return {.locks = report->holds.size(), .file_locks = report->file_locks.size()};
  }
  if (const auto* call = std::get_if<lock::FileLockCall>(&item)) {
    return {.file_locks = call->wait ? per_waiting_call : 2};
  }
  const lock::FileLockCopy* copy = std::get_if<lock::FileLockCopy>(&item);
  if (copy == nullptr) copy = std::get_if<lock::FileLockReclaim>(&item);
  if (copy != nullptr) return {.file_locks = copy->locks.size() + 1};
  const auto* named = std::get_if<lock::Named>(&item);
  const std::size_t length = named ? named->called.table.size() + named->called.name.size() : 0;
  return {.name_bytes = length > short_name_max ? length : 0};
}

void PeerBounds::count(TimePoint now, Usage& usage, const std::vector<LeaseNumber>& leases) const {
  auto waiting = locks_.waiting_by_lease();
  auto file_locks = file_locks_.entries_by_lease(per_waiting_call);
  const std::uint64_t name_bytes = usage.name_bytes;
  usage = {.counted_at = now};
  for (const LeaseNumber lease : leases) {
    usage.locks += locks_.held_by(lease) + waiting[lease];
    usage.file_locks += file_locks[lease];
  }
  // The names are not counted exactly. But a name is kept only while its lock is in use, so the
  // number of locks gives an upper bound.
  usage.name_bytes = std::min(name_bytes, usage.locks * lock::program_name_max);
}

bool PeerBounds::admit(TimePoint now, const Identity& sender, const lock::Item& item,
                       Leases leases) {
  if (sender.may(Right::write)) return true;
  const auto* request = std::get_if<lock::Request>(&item);
  if (request != nullptr && request->range &&
      locks_.ranges_and_waiters(request->name) >= ranges_max) {
    return false;
  }
  const Usage needed = needed_by(item);
  Usage& usage = usages_[sender.principal];
  const std::uint64_t locks_max = sender.may(Right::read) ? locks_of_reader_max : locks_of_user_max;
  // A call that unlocks or cancels must be admitted even at the bound. Otherwise a principal that
  // has reached the bound could never get below it.
  const auto* call = std::get_if<lock::FileLockCall>(&item);
  const bool gives_up =
      call != nullptr &&
      (call->kind == lock::FileLockKind::cancel || call->kind == lock::FileLockKind::drop ||
       (call->kind == lock::FileLockKind::set && call->lock.mode == Mode::none));
  const auto fits = [&] {
    const auto has_room = [](std::uint64_t used, std::uint64_t more, std::uint64_t most) {
      return more == 0 || used + more <= most;
    };
    return has_room(usage.locks, needed.locks, locks_max) &&
           has_room(usage.file_locks, needed.file_locks, (gives_up ? 2 : 1) * file_locks_max) &&
           has_room(usage.name_bytes, needed.name_bytes, name_bytes_max);
  };
  if (!fits() && now - exact_count_interval >= usage.counted_at) count(now, usage, leases());
  if (!fits()) return false;
  usage.locks += needed.locks;
  usage.file_locks += needed.file_locks;
  usage.name_bytes += needed.name_bytes;
  return true;
}

}  // namespace plumeria::lockd
