// The lease under which one FileSystem works: its number, its slot, the store's time that comes
// with it, and whether it is ending. Also the names and sizes that all parts of `fs` share.
//
// Invariant  Every loop that waits ends when is_stopping() or is_lost() says so.
// Threads    The executor's.
#pragma once

#include <algorithm>
#include <cstdint>

#include "file_system/cache/block_cache.h"
#include "file_system/fs/journal/entry.h"
#include "file_system/fs/locks.h"
#include "lock_service/clerk/clerk.h"
#include "schema/format/inode.h"
#include "schema/format/log_record.h"
#include "schema/lock/lease_clock.h"

namespace plumeria::fs {

using cache::BlockRef;
using cache::LogPosition;
using cache::Transaction;
using format::InodeEditor;
using format::InodeView;

// The log space that one operation may need: the blocks of a directory's path, each split, a few
// more, and the ledger's blocks for three trees.
constexpr std::uint64_t operation_log_bytes = (64u << 10) + format::record_size_bound(3);
// The log space needed to free a file. Each of its small blocks, its inode and its attributes may
// belong to a different allocation group.
constexpr std::uint64_t freeing_log_bytes = format::record_size_bound(format::small_count + 7);

// The time stamp of a change at `now` to an inode whose last stamp is `last`. A stamp that is a
// little ahead may come from another mount, and the new one must not fall below it. One that is
// further ahead comes from a clock that was wrong, and the present replaces it.
constexpr std::int64_t next_time_stamp(std::int64_t last, std::int64_t now) {
  return last >= now && last < now + lock::clock_difference_max.count() ? last + 1 : now;
}

// The factor by which periodic work for a slot is done less often than for slot 0
// (docs/design/space.md, "Many mounts"). A mount gets the lowest free slot, so up to eight mounts
// are not slowed down, and the work for n slots together grows only with log n.
constexpr std::int64_t slowdown_of(std::uint32_t slot) { return 1 + slot / 8; }

class Lease {
 public:
  // `is_embedded`: the store is in this process, so its time is that of `clock`.
  Lease(const Clock& clock, const clerk::JoinResult& terms, bool is_embedded)
      : clock_(clock), terms_(terms), is_embedded_(is_embedded) {}

  lock::LeaseNumber number() const { return terms_.lease; }
  std::uint32_t slot() const { return terms_.slot; }
  // A read-only mount has no slot and gets only shared locks, so nothing ever becomes dirty.
  bool is_read_only() const { return terms_.is_read_only; }
  bool is_stopping() const { return is_stopping_; }  // Background tasks are to end.
  bool is_lost() const { return is_lost_; }          // implies is_stopping()

  // The time for time stamps, on which all mounts agree, in nanoseconds. A small correction by a
  // renewal does not make it go back.
  std::int64_t store_time() {
    if (redone_ != nullptr) return redone_->time;
    const std::int64_t time = raw(is_embedded_ ? clock_.wall() : terms_.store_time(clock_.now()));
    return last_time_ = time < last_time_ ? next_time_stamp(last_time_, time) : time;
  }
  std::int64_t last_store_time() const { return redone_ != nullptr ? redone_->time : last_time_; }

  // Whether the journal of an earlier lease is being redone. The kernel hears nothing of that.
  bool is_redoing() const { return is_redoing_; }
  // While a call is made again: the state in which it has left this inode. Otherwise null.
  const InodeState* redone(InodeNumber inode) const {
    if (redone_ == nullptr) return nullptr;
    const auto found = std::ranges::find(redone_->inodes, inode, &InodeState::inode);
    return found == redone_->inodes.end() ? nullptr : &*found;
  }
  // The ctime of a change at `now`. A redo gives it the same one, so that it can be repeated.
  std::int64_t next_ctime(InodeNumber inode, std::int64_t last, std::int64_t now) const {
    const InodeState* const state = redone(inode);
    return state != nullptr ? std::max(last, state->ctime) : next_time_stamp(last, now);
  }

  // A new number for Clerk::acquire_until_cancelled().
  std::uint64_t next_request() { return ++last_request_; }

 private:
  friend class FileSystem;  // which alone ends the lease
  friend class Redo;

  const Clock& clock_;
  const clerk::JoinResult& terms_;
  const bool is_embedded_;
  bool is_stopping_ = false, is_lost_ = false, is_redoing_ = false;
  const JournalEntry* redone_ = nullptr;
  std::int64_t last_time_ = 0;
  std::uint64_t last_request_ = 0;
};

}  // namespace plumeria::fs
