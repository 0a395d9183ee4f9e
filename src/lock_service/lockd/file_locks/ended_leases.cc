#include "lock_service/lockd/file_locks/ended_leases.h"

#include <algorithm>
#include <ranges>
#include <utility>

#include "runtime/base/number.h"
#include "runtime/base/testing/fault.h"

namespace plumeria::lockd {

using lock::FileLock;
using lock::Mode;

auto EndedLeases::leases_on(std::uint64_t inode) const {
  return std::ranges::subrange(by_file_.lower_bound({inode, lock::LeaseNumber::none}),
                               by_file_.upper_bound({inode, lock::LeaseNumber{UINT64_MAX}})) |
         std::views::values;
}

void EndedLeases::add(TimePoint now, lock::LeaseNumber lease, std::optional<Files> files,
                      MachineKey machine) {
  if (!files) files = Files{every_file};
  if (files->empty() || leases_.contains(lease)) return;
  Ended& ended = leases_[lease] = {machine, now, ++last_serial_, {files->begin(), files->end()}};
  for (const std::uint64_t inode : ended.files) by_file_.emplace(inode, lease);
  grow(ended, per_lease + ended.files.size());
  shrink();
}

void EndedLeases::grow(Ended& ended, std::size_t entries) {
  ended.size += entries;
  sizes_[ended.machine] += entries;
  size_ += entries;
}

// Within a machine, size counts as much as age. So a few large leases do not displace a small one,
// and old ones do not stay for ever.
void EndedLeases::shrink() {
  while (size_ > locks_max) {
    const auto most = std::ranges::max_element(sizes_, {}, &decltype(sizes_)::value_type::second);
    const auto forgotten = std::ranges::max_element(leases_, {}, [&](const auto& one) {
      const Ended& ended = one.second;
      return ended.machine == most->first ? ended.size * (last_serial_ + 1 - ended.serial) : 0;
    });
    const auto& [lease, ended] = *forgotten;
    for (const std::uint64_t inode : ended.files) by_file_.erase({inode, lease});
    size_ -= ended.size;
    if ((most->second -= ended.size) == 0) sizes_.erase(most);
    leases_.erase(forgotten);
  }
}

void EndedLeases::granted(const FileLock& lock) {
  if (lock.mode == Mode::none || planted(Fault::taken_lock_reclaimed)) return;
  FileLock merged = lock;
  merged.owner = raw(lock.mode);
  for (const std::uint64_t file : {lock.inode, every_file}) {
    for (const lock::LeaseNumber lease : leases_on(file)) {
      Ended& ended = leases_.at(lease);
      const FileLock* const known = ended.granted.own({}, merged);
      if (known != nullptr && known->start <= lock.start && known->end >= lock.end) continue;
      ended.granted.change({}, merged);
      grow(ended, 1);
    }
  }
  shrink();
}

void EndedLeases::delegated(std::uint64_t inode) {
  for (const bool is_flock : {false, true}) {
    granted({.inode = inode, .is_flock = is_flock, .mode = Mode::exclusive});
  }
}

bool EndedLeases::delays_delegation(TimePoint now, std::uint64_t inode) const {
  return std::ranges::any_of(leases_on(inode), [&](lock::LeaseNumber lease) {
    const Ended& ended = leases_.at(lease);
    return now < ended.at + delegation_delay && !ended.is_back;
  });
}

bool EndedLeases::reclaim(lock::LeaseNumber lease, const std::vector<FileLock>& locks) {
  const auto ended = leases_.find(lease);
  if (ended == leases_.end()) return false;
  ended->second.is_back = true;
  return std::ranges::all_of(locks, [&](const FileLock& lock) {
    return (by_file_.contains({lock.inode, lease}) || by_file_.contains({every_file, lease})) &&
           ended->second.granted.blockers(lease, lock).empty();
  });
}

}  // namespace plumeria::lockd
