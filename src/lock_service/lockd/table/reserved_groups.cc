#include "lock_service/lockd/table/reserved_groups.h"

#include <algorithm>

namespace plumeria::lockd {

void ReservedGroups::erase(std::uint64_t group) {
  std::erase_if(reservations_, [group](const Reservation& one) { return one.group == group; });
}

void ReservedGroups::add(TimePoint now, std::uint64_t group) {
  erase(group);
  reservations_.push_back({group, now + duration});
  if (reservations_.size() > groups_max) reservations_.pop_front();
}

bool ReservedGroups::refuses(TimePoint now, lock::LeaseNumber from, const lock::Request& request) {
  const std::uint64_t group = request.name.number;
  while (!reservations_.empty() && reservations_.front().until <= now) reservations_.pop_front();
  if (!request.is_try) {
    erase(group);
    return false;
  }
  const auto last = refused_.extract(from);
  // A try with the same sequence number is only a retry, whose answer may have been lost.
  if (last && last.mapped().group == group && last.mapped().sequence < request.sequence) {
    return false;
  }
  if (!std::ranges::contains(reservations_, group, &Reservation::group)) return false;
  refused_[from] = {group, request.sequence};
  return true;
}

}  // namespace plumeria::lockd
