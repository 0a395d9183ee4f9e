// Answers lock::CountInodes, so that the allocation groups are read once for the `df` of all mounts
// (docs/design/space.md, "Counting inodes"). It reads them only on demand.
//
// Ownership   Borrows all constructor arguments, which outlive the term's tasks.
// Threads     Every call comes from the executor.
// Errors      Questions stay unanswered while the groups cannot be read. Their senders then count
//             for themselves.
#pragma once

#include <cstdint>
#include <map>
#include <optional>

#include "lock_service/lockd/election/term.h"
#include "lock_service/lockd/members/groups.h"
#include "lock_service/lockd/server.h"
#include "schema/lock/messages.h"

namespace plumeria::lockd {

class InodeCounter {
 public:
  InodeCounter(World world, const LockServerOptions& options, disk::VirtualDisk& disk, Term& term,
               Groups& groups)
      : world_(world), options_(options), disk_(disk), term_(term), groups_(groups) {}

  // Answers at once if the last count is still valid, and else after the next one.
  void ask(LeaseNumber lease, const lock::CountInodes& question);

 private:
  Task<void> count();
  void answer(LeaseNumber lease, const lock::CountInodes& question);

  World world_;
  const LockServerOptions& options_;
  disk::VirtualDisk& disk_;
  Term& term_;
  Groups& groups_;
  std::optional<InodeCounts> counts_;  // empty if the last reading has failed
  std::uint64_t total_ = 0;            // the sum of `counts_`
  TimePoint valid_until_ = TimePoint::min();
  bool is_counting_ = false;
  std::map<LeaseNumber, lock::CountInodes> unanswered_;  // the last question of each lease
};

}  // namespace plumeria::lockd
