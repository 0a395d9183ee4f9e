#include "lock_service/lockd/file_locks/ended_leases.h"

#include <algorithm>
#include <utility>

#include "runtime/base/number.h"
#include "runtime/base/testing/fault.h"

namespace plumeria::lockd {

using lock::FileLock;
using lock::Mode;

void EndedLeases::add(TimePoint now, lock::LeaseNumber lease, std::optional<Files> files) {
  if (files && files->empty()) return;
  const std::size_t size = files ? files->size() : 0;
  leases_.push_back({lease, now, std::move(files), false, {}, size});
  size_ += size;
  shrink();
}

void EndedLeases::shrink() {
  for (; leases_.size() > leases_max || size_ > locks_max; leases_.pop_front()) {
    size_ -= leases_.front().size;
  }
}

void EndedLeases::granted(const FileLock& lock) {
  if (lock.mode == Mode::none || planted(Fault::taken_lock_reclaimed)) return;
  FileLock merged = lock;
  merged.owner = raw(lock.mode);
  for (Ended& ended : leases_) {
    if (ended.files && !ended.files->contains(lock.inode)) continue;
    const FileLock* const known = ended.granted.own({}, merged);
    if (known != nullptr && known->start <= lock.start && known->end >= lock.end) continue;
    ended.granted.change({}, merged);
    ++ended.size;
    ++size_;
  }
  shrink();
}

void EndedLeases::delegated(std::uint64_t inode) {
  for (const bool is_flock : {false, true}) {
    granted({.inode = inode, .is_flock = is_flock, .mode = Mode::exclusive});
  }
}

bool EndedLeases::delays_delegation(TimePoint now, std::uint64_t inode) const {
  return std::ranges::any_of(leases_, [&](const Ended& ended) {
    return now < ended.at + delegation_delay && !ended.is_back && ended.files &&
           ended.files->contains(inode);
  });
}

bool EndedLeases::reclaim(lock::LeaseNumber lease, const std::vector<FileLock>& locks) {
  const auto ended = std::ranges::find(leases_, lease, &Ended::lease);
  if (ended == leases_.end()) return false;
  ended->is_back = true;
  return std::ranges::all_of(locks, [&](const FileLock& lock) {
    return (!ended->files || ended->files->contains(lock.inode)) &&
           ended->granted.blockers(lease, lock).empty();
  });
}

}  // namespace plumeria::lockd
