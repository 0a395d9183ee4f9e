#include "schema/stats/pending_calls.h"

#include <algorithm>
#include <map>
#include <set>

namespace plumeria::stats {

std::vector<std::optional<lock::LockName>> awaited_locks(std::span<const PendingCall> calls,
                                                         std::span<const PendingLock> locks) {
  std::set<lock::LockName> asked, named;
  for (const PendingLock& one : locks) asked.insert(one.name);

  std::vector<std::optional<lock::LockName>> awaited(calls.size());
  for (std::size_t i = 0; i < calls.size(); ++i) {
    const PendingCall& call = calls[i];
    for (const std::uint64_t inode : {call.call.inode, call.second_directory, call.named_inode}) {
      const lock::LockName name{lock::LockClass::inode, inode};
      if (inode == 0 || !(call.wants_file_lock || asked.contains(name))) continue;
      awaited[i] = name;
      if (!call.wants_file_lock) named.insert(name);
      break;
    }
  }

  std::multimap<TimePoint, lock::LockName> unnamed;
  for (const PendingLock& one : locks) {
    if (!named.contains(one.name)) unnamed.emplace(one.since, one.name);
  }
  for (std::size_t i = 0; i < calls.size(); ++i) {
    const auto next = unnamed.lower_bound(calls[i].call.since);
    if (!awaited[i] && next != unnamed.end()) awaited[i] = next->second;
  }
  return awaited;
}

}  // namespace plumeria::stats
