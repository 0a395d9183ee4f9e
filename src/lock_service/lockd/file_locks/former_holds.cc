#include "lock_service/lockd/file_locks/former_holds.h"

#include <algorithm>

namespace plumeria::lockd {

void FormerHolds::begin(lock::Epoch epoch) {
  if (first_epoch_ == lock::Epoch::none) first_epoch_ = epoch;
  epoch_ = epoch;
}

void FormerHolds::was_alone(LeaseNumber lease) {
  leases_[lease] = {};
  gone(lease, /*are_known=*/true);
}

void FormerHolds::answered(LeaseNumber lease, lock::CallNumber call) {
  lock::CallNumber& highest = leases_[lease].answered_max;
  highest = std::max(highest, call);
}

FormerHolds::Hold FormerHolds::hold_of(const lock::FileLock& lock) {
  return {lock.inode, lock.start, lock.end, lock.mode, std::uint8_t(lock.is_flock ? 2 : 1)};
}

// The clerk can have applied only the answers that were given so far, which bounds its mark.
void FormerHolds::add(LeaseNumber lease, Hold hold) {
  hold.mark = lock::file_lock_mark(epoch_, leases_[lease].answered_max);
  const auto [file, is_new] = files_.try_emplace({hold.inode, lease});
  auto& [holds, place] = file->second;
  if (is_new) place = by_release_.insert(by_release_.end(), file->first);
  by_release_.splice(by_release_.end(), by_release_, place);
  holds_ -= std::erase_if(holds, [&hold](const Hold& old) {
    return hold.start <= old.start && old.end <= hold.end && old.mode <= hold.mode &&
           (old.kinds & ~hold.kinds) == 0;
  });
  holds.push_back(hold);
  if (holds.size() > holds_of_file_max) {
    holds[1].start = std::min(holds[0].start, holds[1].start);
    holds[1].end = std::max(holds[0].end, holds[1].end);
    holds[1].mode = std::max(holds[0].mode, holds[1].mode);
    holds[1].kinds |= holds[0].kinds;
    holds.erase(holds.begin());
  } else {
    ++holds_;
  }
  while (holds_ > holds_max) {
    const auto oldest = files_.find(by_release_.front());
    if (const auto of = leases_.find(oldest->first.second); of != leases_.end()) {
      of->second.note_taken(oldest->second.holds.back().mark, LeaseNumber::none);
    }
    erase(oldest);
  }
}

FormerHolds::Files::iterator FormerHolds::erase(Files::iterator file) {
  holds_ -= file->second.holds.size();
  by_release_.erase(file->second.place);
  return files_.erase(file);
}

void FormerHolds::Lease::note_taken(std::uint64_t mark, LeaseNumber by) {
  if (by != taker) taken_by_others = std::max(taken_by_others, std::min(taken, mark));
  if (mark <= taken) return;
  taken = mark;
  taker = by;
}

void FormerHolds::take(LeaseNumber by, const Hold& wanted) {
  if (wanted.mode == lock::Mode::none) return;
  auto file = files_.lower_bound({wanted.inode, LeaseNumber::none});
  while (file != files_.end() && file->first.first == wanted.inode) {
    const auto of = leases_.find(file->first.second);
    // Holds that can no longer change an answer are dropped, so that later grants need not look.
    if (of == leases_.end() || file->second.holds.back().mark <= of->second.taken_by_others) {
      file = erase(file);
      continue;
    }
    for (const Hold& hold : file->second.holds) {
      const bool conflicts = hold.start <= wanted.end && wanted.start <= hold.end &&
                             (hold.kinds & wanted.kinds) != 0 &&
                             !lock::compatible(hold.mode, wanted.mode);
      if (conflicts && of->first != by) of->second.note_taken(hold.mark, by);
    }
    ++file;
  }
}

void FormerHolds::gone(LeaseNumber lease, bool are_known) {
  if (!are_known) leases_.erase(lease);
  if (!leases_.contains(lease)) return;
  ended_.push_back(lease);
  if (ended_.size() <= ended_leases_max) return;
  leases_.erase(ended_.front());
  ended_.pop_front();
}

std::uint64_t FormerHolds::taken_from(LeaseNumber former, LeaseNumber asker) const {
  const auto found = leases_.find(former);
  if (found == leases_.end()) return lock::every_file_lock_mark;
  const Lease& lease = found->second;
  const std::uint64_t taken = asker == lease.taker ? lease.taken_by_others : lease.taken;
  if (!lease.is_inherited) return taken;
  return std::max(taken, lock::file_lock_mark(first_epoch_, lock::CallNumber::none) - 1);
}

}  // namespace plumeria::lockd
