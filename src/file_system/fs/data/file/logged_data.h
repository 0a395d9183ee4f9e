// The disk as the file system sees it: together with the file data that are in this mount's log
// (docs/design/log.md, "Data in the log").
//
// A record that holds its data is durable with one write. Those data are *deferred* if they are not
// in place yet. They then stay in memory here, where reads find them, and go in place in batches.
// Each object of a pool has its own batches, so a caller waits only for the objects that it needs.
//
// Invariant  A recovery of this mount would write the logged data again. So only later records
//            change such a block until its record has left the log, or is retired: a later one says
//            that its data are in place. Writes and discards through this disk see to that
//            themselves. Whoever hands a block to another mount calls retire().
// Stuck      One record retires all earlier ones. So the data of an object that is stuck or fails
//            are logged again before it. Without log space for that, callers wait for the object.
// Locks      Nothing here waits for a lock, or for space in the log.
// Threads    The executor's.
// Errors     Deferred data that cannot be written stay here and in the log, as metadata do.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/btree_set.h>

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <vector>

#include "file_system/cache/dirty_data.h"
#include "file_system/fs/lease.h"
#include "runtime/base/coro/async.h"
#include "schema/format/log_record.h"
#include "virtual_disk/disk/forwarding_disk.h"
#include "virtual_disk/disk/write_and_flush.h"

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
  static constexpr disk::SegmentRange small_blocks{disk::Segment{format::small_segment}, 0,
                                                   disk::segment_limit};

  LoggedData(disk::VirtualDisk& store, LoggedDataUses uses);
  ~LoggedData() override;
  LoggedData(const LoggedData&) = delete;
  LoggedData& operator=(const LoggedData&) = delete;

  // Whether to log data that are written in place at once, which saves a flush. False for a while
  // if retire(), which costs two flushes, was needed too often lately.
  bool is_worth_it();
  // False while the disk does not keep up with the deferred data, or refuses data as it is full, or
  // an object of these writes is stuck.
  bool may_defer(const std::vector<disk::Write>& writes) const;

  // Notes that `record` holds the data of these writes, of which the `deferred` have not been made.
  // `reservation` is for a record of retire_bytes.
  void logged(LogPosition record, InodeNumber inode, const std::vector<disk::Write>& made,
              const std::vector<disk::Write>& deferred, wal::Reservation reservation);
  // Whether a recovery may write this small block, a block that the write touches, any block at
  // all, or any block of the inode.
  bool holds(std::uint64_t block) const;
  bool holds(const disk::Write& write) const { return holds(write.to, write.data.size()); }
  bool holds_any() const { return counts(last_.record); }
  bool holds_any_of(const InodeView& inode) const;

  // After this, other mounts can read all data that were logged for the inode before the call.
  Task<Status> write_deferred(InodeNumber inode);
  // Begins that for all data, in the background. To be called often.
  void write_behind();
  // After these, other mounts can also change those data: of the inode, in the range, or all.
  // Concurrent callers share the work.
  Task<Status> retire(InodeNumber inode);
  Task<Status> retire(disk::SegmentRange range);
  Task<Status> retire_all();

  Task<Result<Bytes>> read(disk::Address from, std::uint64_t length) override;
  Task<Result<Bytes>> read_stored(disk::SnapshotId id, disk::Address from,
                                  std::uint64_t length) override;
  Task<Status> write(disk::Address to, SharedBytes data, disk::LeaseNumber lease,
                     disk::Durability durability) override;
  Task<Result<std::uint64_t>> write_batch(disk::Batch batch, disk::LeaseNumber lease) override;
  Task<Status> discard(disk::Address from, std::uint64_t length, disk::LeaseNumber lease) override;
  Task<Result<std::optional<disk::Extent>>> next_extent(disk::Segment segment,
                                                        std::uint64_t from) override;
  Task<Result<std::uint64_t>> allocated(disk::Segment segment) override;

 private:
  // A record that holds data, and the log space to say that those up to it are in place.
  struct Mark {
    LogPosition record{};
    std::shared_ptr<wal::Reservation> reservation;
  };
  struct Batch {
    cache::DirtyData data;
    absl::btree_set<InodeNumber> inodes;
    LogPosition oldest{};     // record; none if the batch is empty
    std::uint64_t bytes = 0;  // that were put into it
  };
  // The deferred data of one format::expected_unit of a segment.
  struct Object {
    Batch writing;               // on their way, or failed
    Batch waiting;               // of later records
    LogPosition logged_again{};  // From this record on, the log has all earlier data once more.
    TimePoint since{};           // when `writing` began
    bool is_busy = false;        // A task puts `writing` in place.
    bool is_due = false;         // That task is to go on with `waiting`.
    Status failure;              // of the last attempt

    LogPosition oldest() const { return writing.data.empty() ? waiting.oldest : writing.oldest; }
  };
  using Objects = std::map<disk::Address, Object>;  // by their first byte
  using Needs = std::function<bool(disk::Address first, const Object& object)>;

  LogPosition retired() const { return log_.durable() >= declaration_ ? in_place_ : retired_; }
  bool counts(LogPosition record) const { return record > retired() && record > log_.forgotten(); }
  bool holds(disk::Address from, std::uint64_t length) const;
  static Needs of_inode(InodeNumber inode);
  static Needs of_range(disk::SegmentRange range);
  void note_blocks(LogPosition record, const std::vector<disk::Write>& writes);
  bool has_deferred(disk::Segment in) const;
  cache::DirtyData deferred_within(disk::Address from, std::uint64_t length) const;
  Task<Result<Bytes>> read_with_deferred(disk::Address from, std::uint64_t length);
  Task<Result<Bytes>> read_stored_with_deferred(disk::Address from, std::uint64_t length);
  bool is_stuck(const Object& object) const;

  void begin_writes();
  Task<void> put_in_place(Objects::iterator at);
  Task<Status> write_and_flush(Objects::iterator at, disk::Durability durability);
  Task<Status> flush_small_blocks();
  Task<Status> wait_for(Needs needs);
  Task<Status> secure(LogPosition last, bool logs_again);
  bool log_again(LogPosition last);
  Task<Status> declare(Mark mark);
  Task<void> declare_in_background(Mark mark);
  Task<Status> retire_needed(Needs needs);
  Task<Status> prepare_trim();

  Mutex declaring_{world_.executor};
  Mark last_;                    // the newest record that holds data
  Mark last_copy_;               // the newest one of log_again()
  LogPosition last_deferred_{};  // the newest one that defers data
  LogPosition flushed_{};  // A flush has covered the writes that were made with these records.
  // The record `declaration_` says that the data up to `in_place_` are in place. Until it is
  // durable, only those up to `retired_` are known to be retired.
  LogPosition declaration_{}, in_place_{}, retired_{};
  absl::btree_map<format::BlockId, LogPosition> records_;  // the newest of each block
  std::size_t forget_above_ = 4096;  // above this size, obsolete entries are erased

  Objects objects_;
  Event object_done_{world_.executor};
  std::uint64_t deferred_bytes_ = 0;  // of all batches
  std::uint64_t unbegun_bytes_ = 0;   // that were deferred since begin_writes()
  bool is_declaring_behind_ = false;
  bool is_full_ = false;  // The last write was refused for lack of space.

  static constexpr std::uint32_t credit_max = 8, declined_in_a_row = 64;
  std::uint32_t credit_ = credit_max;  // flushes spared, less those of retire()
  std::uint32_t declined_ = 0;         // refusals since the credit ran out
};

}  // namespace plumeria::fs
