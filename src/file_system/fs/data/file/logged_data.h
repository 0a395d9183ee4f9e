// The virtual disk as the file system sees it: the store, overlaid with the file data that are in
// this mount's log (docs/design/log.md, "Data in the log").
//
// An fsync normally writes the data, and then the log record that makes them part of the file. If
// the record contains the data, it is durable with one write. The data must still be written *in
// place*, to their address in the file. That write is either made at once without a flush, or
// *deferred*. Deferred data stay in memory here, where reads find them, and are later written in
// batches. Each object of a pool has its own batches, so a caller waits only for the objects that
// it needs.
//
// File data have no version numbers, so a replay of the log writes all logged data again. That
// could destroy newer data:
//
//   1. The mount logs the bytes "old" for a block.
//   2. It, or the next holder of the lock, writes "new" to that block without logging the bytes.
//   3. The mount crashes, and the replay puts "old" back.
//
// So before step 2 the logged data are *retired*. The mount writes them in place, and then logs a
// *declaration*, a record which tells the replay to skip the data of all records up to a given one.
//
// A declaration cannot leave out single records, so one object that does not answer would hold up
// the retiring of every file. Therefore the data of an object that is *stuck*, or whose write has
// failed, are copied into new records, which the declaration does not cover. If the log has no room
// for the copies, callers wait for that object.
//
// This disk also shows the *ordered* data, which are on their way to their places ahead of a record
// that has been appended (fs/data/file/ordered_writes.h). If they are refused or stuck, the round
// that waits for them copies them into the log, and they become deferred data.
//
// Invariant  While a replay could write a block's logged data, that block is changed only by later
//            records. This lasts until the record is retired or has been trimmed from the log.
//            Writes and discards through this disk retire what is in their way. A caller that hands
//            a block to another mount must call retire() first.
// Locks      No method waits for a lock, or for space in the log.
// Threads    The executor's.
// Errors     Those of the store and the log. Deferred data that cannot be written are never given
//            up. They stay in memory and in the log, and the write is tried again.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/btree_set.h>

#include <algorithm>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "file_system/cache/dirty_data.h"
#include "file_system/fs/data/file/ordered_writes.h"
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
  // The size of a declaration in the log, in bytes.
  static constexpr std::uint64_t retire_bytes = format::change_header_size;
  static constexpr disk::SegmentRange small_blocks{disk::Segment{format::small_segment}, 0,
                                                   disk::segment_limit};

  LoggedData(disk::VirtualDisk& store, LoggedDataUses uses);
  ~LoggedData() override;
  LoggedData(const LoggedData&) = delete;
  LoggedData& operator=(const LoggedData&) = delete;

  // Whether a commit should log data that it also writes in place at once. That saves one flush,
  // but retiring the data later costs two. So after much retiring this returns false for a while.
  bool is_worth_it();
  // Whether these writes may be deferred. They may not if too many deferred bytes are waiting, if
  // the disk is full, or if one of the writes goes to a stuck object.
  bool may_defer(const std::vector<disk::Write>& writes) const;
  // Whether a commit may leave `bytes` more to this class, ordered or deferred, without waiting for
  // anything. That bounds what a round of the log has to wait for, and what a disk that has filled
  // up suddenly still has to take. It is false while the disk is full, or any object is stuck.
  bool has_room_for(std::uint64_t bytes) const;
  // The ordered and deferred bytes that the disk does not have in place yet.
  std::uint64_t unplaced_bytes() const { return ordered_.bytes() + deferred_bytes_; }

  // Returns the log space that ordered() needs, or nothing if these writes cannot be ordered now.
  std::optional<wal::Reservation> try_to_order(const std::vector<disk::Write>& writes,
                                               std::size_t new_blocks);
  // To be called when `record` has been appended, which exposes the data of these writes. None of
  // them may change a byte that an earlier record shows. On a directory store they are whole pages.
  void ordered(LogPosition record, InodeNumber inode, const std::vector<disk::Write>& writes,
               wal::Reservation reservation);

  // To be called when `record` has been appended with data of the inode. The caller has already
  // `made` some of the writes in place, and leaves the `deferred` ones to this class. `reservation`
  // is log space for a declaration, of retire_bytes, so that retiring never waits for room in the
  // log. With `go_with_record`, the writes of `made` are still to be sent, by the round of the log
  // that writes the record (wal::Log::sync_after()).
  //
  // On a directory store all writes are whole pages. Its host would refuse for good to change a
  // part of an unreadable page, and deferred data are never given up.
  void logged(LogPosition record, InodeNumber inode, const std::vector<disk::Write>& made,
              const std::vector<disk::Write>& deferred, wal::Reservation reservation,
              bool go_with_record);
  // Whether a replay of this mount's log could still write logged data to, in this order: the small
  // block with this number; a block that `write` touches; any block at all; any block of the inode.
  bool holds(std::uint64_t block) const;
  bool holds(const disk::Write& write) const { return holds(write.to, write.data.size()); }
  bool holds_any() const { return counts(last_.record); }
  bool holds_any_of(const InodeView& inode) const;
  // Whether the write would first have to wait for logged or ordered data.
  bool is_in_way_of(const disk::Write& write) const;

  // Waits until the data that were logged for the inode before this call are in place. Other mounts
  // can then read them, but must not change them yet.
  Task<Status> write_deferred(InodeNumber inode);
  // Begins to write all deferred data in place, and then to declare them, in the background. To be
  // called regularly.
  void write_behind();
  // Retires the logged data of the inode, those in the range, or all. On success they are in place
  // and no replay writes them again, so other mounts may change them. Concurrent callers share the
  // work.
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
  // A record that holds data, and the log space for a declaration that covers it.
  struct Mark {
    LogPosition record{};
    std::shared_ptr<wal::Reservation> reservation;
  };
  struct Batch {
    cache::DirtyData data;
    absl::btree_set<InodeNumber> inodes;
    // The first and the last record whose data are in the batch, or none if the batch is empty.
    LogPosition oldest{}, newest{};
    // The bytes that were added, counting also those that later ones have overwritten.
    std::uint64_t bytes = 0;
  };
  // The deferred data of one unit of a segment (format::expected_unit). On a pool that is one
  // object.
  struct Object {
    Batch writing;  // The batch that is being written, or whose write has failed.
    Batch waiting;  // The data that were deferred after the write of `writing` began.
    // The first record of the latest copies that log_again() has made of this object's data.
    LogPosition logged_again{};
    TimePoint since{};     // when `writing` began
    bool is_busy = false;  // Whether put_in_place() is running for this object.
    bool is_due = false;   // Whether put_in_place() is to write another batch.
    Status failure;        // of the last attempt

    LogPosition oldest() const { return writing.data.empty() ? waiting.oldest : writing.oldest; }
    // The oldest record that a replay needs for the data that are not in place.
    LogPosition first_needed() const { return std::max(oldest(), logged_again); }
  };
  // The key is the address of the object's first byte.
  using Objects = std::map<disk::Address, Object>;
  using Needs = std::function<bool(disk::Address first, const Object& object)>;

  LogPosition retired() const { return log_.durable() >= declaration_ ? in_place_ : retired_; }
  bool counts(LogPosition record) const { return record > retired() && record > log_.forgotten(); }
  bool holds(disk::Address from, std::uint64_t length) const;
  static Needs of_inode(InodeNumber inode);
  static Needs of_range(disk::SegmentRange range);
  void note_blocks(LogPosition record, const std::vector<disk::Write>& writes);
  bool has_unplaced(disk::SegmentRange range) const;
  cache::DirtyData deferred_within(disk::Address from, std::uint64_t length) const;
  Task<Result<Bytes>> read_with_deferred(disk::Address from, std::uint64_t length);
  Task<Result<Bytes>> read_stored_with_deferred(disk::Address from, std::uint64_t length);
  bool is_stuck(disk::Address first, const Object& object) const;

  Task<Result<bool>> wait_for_ordered(LogPosition last);
  Task<Status> settle_ordered(disk::SegmentRange range);
  Task<Status> wait_until_placed(disk::SegmentRange range);
  Task<Status> clear_way(disk::SegmentRange range);
  std::uint64_t unplaced_max() const;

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
  Mark last_copy_;               // the newest record that log_again() has made
  LogPosition last_deferred_{};  // the newest record whose data were deferred
  // The newest record whose writes in place are acknowledged only when it is durable.
  LogPosition last_with_writes_{};
  // The writes that were made in place with the records up to this one have been flushed.
  LogPosition flushed_{};
  // `declaration_` is the newest declaration, and covers the records up to `in_place_`. It takes
  // effect only when it is durable. Until then, only the records up to `retired_` are retired.
  LogPosition declaration_{}, in_place_{}, retired_{};
  // For each block with logged data, the newest record that has data for it.
  absl::btree_map<format::BlockId, LogPosition> records_;
  // When `records_` grows beyond this size, the entries of retired and trimmed records are erased.
  std::size_t forget_above_ = 4096;

  OrderedWrites ordered_{{world_, below(), lease_, tasks_}};
  Objects objects_;
  Event object_done_{world_.executor};
  std::uint64_t deferred_bytes_ = 0;  // in all batches together
  std::uint64_t unbegun_bytes_ = 0;   // deferred since the last call of begin_writes()
  bool is_declaring_behind_ = false;
  bool is_full_ = false;  // The last write was refused for lack of space.

  static constexpr std::uint32_t credit_max = 8, declined_in_a_row = 64;
  // For is_worth_it(): the flushes that logging has saved lately, less those that retiring has
  // cost.
  std::uint32_t credit_ = credit_max;
  // How often is_worth_it() has returned false since the credit ran out.
  std::uint32_t declined_ = 0;
};

}  // namespace plumeria::fs
