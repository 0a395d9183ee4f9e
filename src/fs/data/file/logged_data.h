// The disk as the file system sees it: together with the file data that are in this mount's log
// (docs/design/log.md, "Data in the log").
//
// A record that holds its data is durable with one write. Those data are *deferred* if they are not
// in place yet. They then stay in memory here, where reads find them, and go in place in batches.
//
// Invariant  A recovery of this mount would write the logged data again. So only later records
//            change such a block until its record has left the log, or is retired: a later one says
//            that its data are in place. Writes and discards through this disk see to that
//            themselves. Whoever hands a block to another mount calls retire().
// Locks      Nothing here waits for a lock, or for space in the log.
// Threads    The executor's.
// Errors     Deferred data that cannot be written stay here and in the log, as metadata do.
#pragma once

#include <absl/container/btree_map.h>

#include <cstdint>
#include <map>
#include <vector>

#include "base/coro/async.h"
#include "cache/dirty_data.h"
#include "disk/forwarding_disk.h"
#include "disk/write_and_flush.h"
#include "format/log_record.h"
#include "fs/lease.h"

namespace plumeria::fs {

struct LoggedDataUses {
  World world_;
  wal::Log& log_;
  cache::BlockCache& cache_;
  Lease& lease_;
  TaskScope& tasks_;
};

class LoggedData final : public disk::ForwardingDisk,
                         public disk::FlushesWrites,
                         private LoggedDataUses {
 public:
  // The record that says that data are in place.
  static constexpr std::uint64_t retire_bytes = format::change_header_size;

  LoggedData(disk::VirtualDisk& store, LoggedDataUses uses);
  ~LoggedData() override;
  LoggedData(const LoggedData&) = delete;
  LoggedData& operator=(const LoggedData&) = delete;

  // Whether to log data that are written in place at once, which saves a flush. False for a while
  // if retire(), which costs two flushes, was needed too often lately.
  bool is_worth_it();
  // False while the disk does not keep up with the deferred data, or refuses data as it is full.
  bool may_defer() const;

  // Notes that `record` holds the data of these writes, of which the `deferred` have not been made.
  // `reservation` is for a record of retire_bytes.
  void logged(LogPosition record, const std::vector<disk::Write>& made,
              const std::vector<disk::Write>& deferred, wal::Reservation reservation);
  // Whether a recovery may write this small block, a block that the write touches, any block at
  // all, or any block of the inode.
  bool holds(std::uint64_t block) const;
  bool holds(const disk::Write& write) const { return holds(write.to, write.data.size()); }
  bool holds_any() const { return counts(last_); }
  bool holds_any_of(const InodeView& inode) const;

  // After this, other mounts can read all data that were logged before the call.
  Task<Status> write_deferred();
  // Begins that in the background. To be called often.
  void write_behind();
  // After this, they can also change those data. Concurrent callers share the work.
  Task<Status> retire();

  Task<Result<Bytes>> read(disk::Address from, std::uint64_t length) override;
  Task<Status> write(disk::Address to, SharedBytes data, disk::LeaseNumber lease,
                     disk::Durability durability) override;
  Task<Result<std::uint64_t>> write_batch(disk::Batch batch, disk::LeaseNumber lease) override;
  Task<Status> discard(disk::Address from, std::uint64_t length, disk::LeaseNumber lease) override;
  Task<Result<std::optional<disk::Extent>>> next_extent(disk::Segment segment,
                                                        std::uint64_t from) override;
  Task<Result<std::uint64_t>> allocated(disk::Segment segment) override;

 private:
  using BySegment = std::map<disk::Segment, cache::DirtyData>;

  LogPosition retired() const { return log_.durable() >= declaration_ ? in_place_ : retired_; }
  bool counts(LogPosition record) const { return record > retired() && record > log_.forgotten(); }
  bool holds(disk::Address from, std::uint64_t length) const;
  bool has_deferred() const { return !deferred_.empty() || !writing_.empty(); }
  bool has_deferred(disk::Segment in) const {
    return deferred_.contains(in) || writing_.contains(in);
  }
  Task<Result<Bytes>> read_with_deferred(disk::Address from, std::uint64_t length);
  Task<void> write_in_background();
  Task<Status> put_in_place();
  Task<Status> write_and_flush(disk::Durability durability);

  Mutex placing_{world_.executor};
  wal::Reservation reservation_;  // for the next declaration
  LogPosition last_{};            // newest record that holds data
  // The record `declaration_` says that the data up to `in_place_` are in place. Until it is
  // durable, only those up to `retired_` are known to be retired.
  LogPosition declaration_{}, in_place_{}, retired_{};
  absl::btree_map<format::BlockId, LogPosition> records_;  // the newest of each block
  std::size_t forget_above_ = 4096;  // above this size, obsolete entries are erased

  BySegment writing_;                 // deferred data that are on their way, or have failed
  BySegment deferred_;                // those of later records
  std::uint64_t deferred_bytes_ = 0;  // that were put into either, and are not in place
  bool is_writing_behind_ = false;
  bool is_full_ = false;  // The last write was refused for lack of space.

  static constexpr std::uint32_t credit_max = 8, declined_in_a_row = 64;
  std::uint32_t credit_ = credit_max;  // flushes spared, less those of retire()
  std::uint32_t declined_ = 0;         // refusals since the credit ran out
};

}  // namespace plumeria::fs
