// Tracks data of small files that are in the log as well as in their blocks. Logging the data lets
// one flush make both a new file and its record durable (docs/design/log.md, "Data in the log").
//
// Invariant  A recovery of this mount would write the logged data to their blocks again. So such a
//            block is not changed, reused or handed to another mount until the record has left the
//            log, or is retired: a later record says that its data are in place.
// Threads    The executor's.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <cstdint>
#include <vector>

#include "base/coro/async.h"
#include "format/log_record.h"
#include "fs/lease.h"

namespace plumeria::fs {

struct LoggedDataUses {
  World world_;
  disk::VirtualDisk& disk_;
  wal::Log& log_;
};

class LoggedData : private LoggedDataUses {
 public:
  // The record that retire() writes.
  static constexpr std::uint64_t retire_bytes = format::change_header_size;
  // What to reserve in the log for the data of so many blocks, and for the retire() that may
  // follow.
  static constexpr std::uint64_t log_bytes(std::uint64_t blocks) {
    return format::record_size_bound(blocks) + wal::record_overhead + retire_bytes;
  }

  explicit LoggedData(LoggedDataUses uses) : LoggedDataUses(uses) {}

  // Whether to log data that qualify, which saves a flush. False for a while if retire(), which
  // costs two flushes, was needed too often lately: some programs overwrite what they have just
  // synced.
  bool is_worth_it();

  // Notes that `record` holds the data of these small blocks. `reservation` is for a record of
  // retire_bytes, because a revoke must not have to wait for space in the log.
  void logged(const std::vector<std::uint64_t>& blocks, LogPosition record,
              wal::Reservation reservation);
  // Whether a recovery may write this block, any block at all, or any block of the inode.
  bool holds(std::uint64_t block) const;
  bool holds_any() const { return counts(last_); }
  bool holds_any_of(const InodeView& inode) const;

  // After this, a recovery does not write any block that was logged before the call. Costs a flush
  // and a sync of the log, which concurrent callers share.
  Task<Status> retire();

 private:
  bool counts(LogPosition record) const { return record > in_place_ && record > log_.forgotten(); }

  Mutex retiring_{world_.executor};
  wal::Reservation reservation_;  // while holds_any()
  LogPosition last_{};            // newest record that holds data
  LogPosition in_place_{};        // all records up to here are durably retired
  // The record of each block. Iterated only to erase entries.
  absl::flat_hash_map<std::uint64_t, LogPosition> records_;
  std::size_t forget_above_ = 4096;  // above this size, obsolete entries are erased

  static constexpr std::uint32_t credit_max = 8, declined_in_a_row = 64;
  std::uint32_t credit_ = credit_max;  // flushes spared, less those of retire()
  std::uint32_t declined_ = 0;         // refusals since the credit ran out
};

}  // namespace plumeria::fs
