// The coordinator's part of access times (docs/design/access-times.md). It is the only writer of
// their table. It stores the reads that mounts report, gives mounts the pages that they ask for,
// and forwards later entries of those pages to them.
//
// Invariant   An entry stays in memory until it is durable, and a report is answered only then, or
//             when the disk is full.
// Ownership   Borrows all constructor arguments, which outlive the term's tasks.
// Threads     Every call comes from the executor.
// Errors      A write that fails is logged and repeated.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/btree_set.h>
#include <absl/container/flat_hash_set.h>

#include <cstdint>
#include <map>
#include <vector>

#include "lock_service/lockd/election/term.h"
#include "lock_service/lockd/members/groups.h"
#include "runtime/base/coro/alarm.h"
#include "schema/lock/messages.h"

namespace plumeria::lockd {

class AccessKeeper {
 public:
  AccessKeeper(World world, disk::VirtualDisk& disk, Term& term, Groups& groups)
      : world_(world), disk_(disk), term_(term), groups_(groups) {}

  void follow(LeaseNumber lease, const lock::AccessPageWanted& wanted);
  // Unless `is_writer`, the report cannot make the table longer than the inodes need.
  void take(LeaseNumber lease, const lock::AccessesMade& report, bool is_writer);
  void tick();  // Forgets the leases that have ended.

 private:
  struct Follower {
    std::uint64_t round = 0;
    absl::flat_hash_set<std::uint64_t> pages;
    absl::btree_set<std::uint64_t> unsent;  // of `pages`
    bool is_being_served = false;
  };
  using Accesses = std::vector<lock::Access>;

  Task<void> send_pages(LeaseNumber lease);
  void accept(LeaseNumber from, const lock::AccessesMade& report);
  Task<void> accept_from_readers();
  Task<void> write_while_needed();
  Task<Status> write_all();
  Task<Status> write_page(Accesses accesses);
  Task<void> unbind();

  World world_;
  disk::VirtualDisk& disk_;
  Term& term_;
  Groups& groups_;
  std::map<LeaseNumber, Follower> followers_;
  absl::btree_map<std::uint64_t, lock::AccessTime> unwritten_;  // by inode
  std::map<LeaseNumber, std::uint64_t> unanswered_;             // the serial number of a report
  std::map<LeaseNumber, lock::AccessesMade> of_readers_;        // not accepted yet
  std::uint64_t inodes_end_ = 0;  // Inodes may exist below this number, as the disk has told.
  bool is_writing_ = false, is_failing_ = false;
  Alarm idle_{world_.executor, [this] {
                if (!term_.is_over()) term_.spawn(unbind());
              }};
};

}  // namespace plumeria::lockd
