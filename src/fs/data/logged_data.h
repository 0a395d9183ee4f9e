// Data of small files that the log holds as well as their blocks, so that one flush makes a new
// file and the record that shows it durable (docs/format.md, "Data in the log").
//
// A recovery of this mount writes them to their blocks again. So until the log has forgotten them,
// or says that they are in place, such a block is neither changed nor used again, and no other
// mount gets it.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <cstdint>
#include <vector>

#include "base/async.h"
#include "format/log_record.h"
#include "fs/core.h"

namespace plumeria::fs {

class LoggedData {
 public:
  // The record that retire() writes.
  static constexpr std::uint64_t retire_bytes = format::change_header_size;
  // What to reserve in the log for the data of so many blocks, and for the retire() that may
  // follow.
  static constexpr std::uint64_t log_bytes(std::uint64_t blocks) {
    return format::record_size_bound(blocks) + wal::record_overhead + retire_bytes;
  }

  explicit LoggedData(Core& core) : core_(core), retiring_(core.world.executor) {}

  // Whether to log data that could be, which spares a flush. Not for a while if retire(), which
  // takes two, was needed too often of late: some programs write over what they have just synced.
  bool is_worth_it();

  // `record` holds the data of these small blocks. `reservation` is for a record of retire_bytes: who
  // gives up a lock must not have to wait for room in the log.
  void logged(const std::vector<std::uint64_t>& blocks, LogPosition record,
              wal::Reservation reservation);
  // Whether a recovery may write the block; any block; any that the inode has.
  bool holds(std::uint64_t block) const;
  bool holds_any() const { return counts(last_); }
  bool holds_any_of(const format::InodeView& inode) const;

  // From then on a recovery leaves alone all blocks that were logged before the call. Takes a flush
  // and a sync of the log, which those who call together share.
  Task<Status> retire();

 private:
  bool counts(LogPosition record) const {
    return record > in_place_ && record > core_.log.forgotten();
  }

  Core& core_;
  Mutex retiring_;
  wal::Reservation reservation_;  // while holds_any()
  LogPosition last_{};            // newest record that holds data
  LogPosition in_place_{};        // the log says it, durably, of all records up to here
  // The record of each block. Never iterated but to forget.
  absl::flat_hash_map<std::uint64_t, LogPosition> records_;
  std::size_t forget_above_ = 4096;  // then it is worth a look at which still count

  static constexpr std::uint32_t credit_max = 8, declined_in_a_row = 64;
  std::uint32_t credit_ = credit_max;  // flushes spared, less those of retire()
  std::uint32_t declined_ = 0;         // since there was none left
};

}  // namespace plumeria::fs
