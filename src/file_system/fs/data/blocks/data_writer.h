// Takes written bytes into memory, gives them *places* on the disk, writes them there, and logs the
// record that makes them part of the file (docs/reference/format.md, "File data"). A place is a
// small block, or a range of the file's data segment. The bytes of a very small file are *inline*
// instead, in the inode's own block. fs/data/commit/committer.h decides when a file is written.
//
// Locks    Every method requires that the inode's lock is pinned, or is being revoked while nobody
//          else pins it. The lock must be exclusive. fs/data/ranges/ranged_file.h calls those that
//          change no block under exclusive byte ranges instead.
// Log      A revoke may be waiting for the caller, so log space comes from the reserve for revokes.
// Threads  The executor's.
// Errors   Data that cannot be written stay dirty.
#pragma once

#include <cstdint>
#include <vector>

#include "file_system/fs/data/blocks/expectations.h"
#include "file_system/fs/data/blocks/new_blocks.h"
#include "file_system/fs/data/blocks/unflushed_overwrites.h"
#include "file_system/fs/data/file/deltas.h"
#include "file_system/fs/orphans/orphans.h"
#include "runtime/base/coro/shared_sync.h"

namespace plumeria::fs {

// Who waits for a commit. That decides how its data become durable (docs/design/log.md, "The round
// trips of an fsync").
enum class Waiter : std::uint8_t {
  none,   // The data are flushed before their record, by a flush that many files share.
  order,  // Only the record's place in the log matters, so the disk is not waited for if possible.
  fsync,  // The record is synced next, so flushes are as few as possible.
};

// How the data of a commit become durable, in relation to its record (docs/design/log.md, "Write
// modes"). DataWriter::check_plan() has the conditions of each mode.
enum class WriteMode : std::uint8_t {
  flushed_first,  // They are written in place and flushed, and then the record is appended.
  overwrite,      // They are written in place, and share the flush of the record.
  logged,         // The record has them, and they also go to new small blocks, unflushed.
  deferred,       // The record has them, and they are written in place after it.
  ordered,        // They go in place in the background, and the record's round waits for them.
  sent_first,     // They are written in place, and the record's round flushes them.
};

// Copies the file's uncommitted mtime and ctime, if it has any, into the inode.
void show_times(InodeEditor editor, const File& file);

struct DataWriterUses {
  World world_;
  disk::VirtualDisk& disk_;
  wal::Log& log_;
  cache::BlockCache& cache_;
  Lease& lease_;
  const DirtyBudget& budget_;
  FileTable& files_;
  Inodes& inodes_;
  DataCache& data_cache_;
  LoggedData& logged_data_;
  Adoption& adoption_;
  Allocator& allocator_;
  Orphans& orphans_;
  NewBlocks& new_blocks_;
  Expectations& expectations_;
  bool disk_is_remote_;
};

class DataWriter : private DataWriterUses {
 public:
  explicit DataWriter(DataWriterUses uses) : DataWriterUses(uses) {}

  // Takes the bytes into memory. The caller has made sure that the disk has space for them, and has
  // withdrawn any sentinel that they would set to zero (Expectations::withdraw_for_write()).
  Task<Status> write(File& file, BlockRef block, std::uint64_t offset, SharedBytes data);

  // Sends the dirty data of a large file ahead of their record, so that memory stays bounded. They
  // show only with the next commit. Requires: the file has a segment, or is large.
  Task<Status> write_early(InodeNumber inode);
  // The first step of write_early(): gives the file a data segment if it has none, and returns the
  // inode's block. While the pin lasts, all that is or becomes dirty may then go to write_runs().
  Task<Result<BlockRef>> prepare_early_write(InodeNumber inode);
  // Sends `sent`, which are dirty data of the file and have their places, without a flush.
  Task<Status> write_runs(File& file, BlockRef block, cache::DirtyData sent);
  // Writes the dirty data if they only overwrite existing bytes and so need no record. Returns
  // false if that is not so, or if a commit is faster. The times stay dirty. The writes may include
  // the flush that the caller is about to ask for.
  Task<Result<bool>> write_placed_data(InodeNumber inode);

  // Writes what is dirty, then logs size, times and places as one record. For Waiter::fsync it may
  // send the data and the record as one request, and the record is then durable on return
  // (docs/design/log.md, "Ordered batches").
  Task<Status> write_out(InodeNumber inode, Waiter waiter);
  // Whether write_out() will pin an allocation group, as far as the cache tells. Needs no pin.
  bool needs_alloc_group(InodeNumber inode) const;
  // Whether one record could hold the file's dirty data with `further` more bytes, and the mount
  // has room for that now. If the file is sealed then, its commit need not wait for the disk.
  bool fits_in_record(const File& file, std::uint64_t further = 0) const;
  // Whether write() would wait for the disk.
  bool must_wait_to_write(const BlockRef& block, std::uint64_t offset, std::uint64_t length) const;
  // Whether the file's overwrites need a flush to be durable before the next record.
  bool has_unflushed_overwrites(InodeNumber inode) const {
    return unflushed_overwrites_.has(inode, log_.durable());
  }
  bool has_unflushed_overwrites() const { return unflushed_overwrites_.has_any(log_.durable()); }
  // Whether the file has changes here, and data in an object of a pool that may stop answering.
  bool may_be_stuck(InodeNumber inode) const;
  // To be called before bytes that the file shows are changed in place. Such a change survives a
  // crash by itself, so the records before it must be durable first.
  Task<Status> wait_for_earlier_records(const File& file);
  // Returns how many bytes the inode is to record as the space of the file's segment, if the file
  // is `size` bytes long. To be called once its data have been sent.
  Task<std::uint64_t> space_of_segment(const File& file, BlockRef block, std::uint64_t size);

  // Whether `space`, the bytes that a file's segment takes on the disk, is enough for a file of
  // `size` bytes without holes.
  static bool is_dense(const BlockRef& block, std::uint64_t size, std::uint64_t space);
  // Gives the file a data segment, which the next commit records in the inode. No effect if it has
  // been given one since its last commit. With `first_page`, the page at that offset is allocated
  // too, and with it the segment's host inode; or else the file gets no segment. Requires: the
  // inode names no segment.
  Task<Status> take_segment(File& file, Waiter waiter = Waiter::none,
                            std::optional<std::uint64_t> first_page = {});
  // To be called before a change that leaves the file with `size` bytes and makes `written` dirty,
  // which may be empty. If write-back will need a new segment, and the host may have no inode for
  // it by then, the file gets its segment now. Requires: clear_tail() was called if the file grows.
  Task<Status> reserve_host_inode(File& file, BlockRef block, std::uint64_t size,
                                  disk::Extent written);
  // Whether reserve_host_inode() may have anything to do.
  bool may_lack_host_inode(const BlockRef& block, std::uint64_t size) const;
  // To be called before bytes past the file's end are changed in place. Otherwise a crash could
  // undo the truncation that set this end after those bytes are gone.
  Task<Status> make_end_durable(BlockRef block);
  // To be called before the file grows. Zeroes what lies past its end; the zeros become durable
  // before the record that shows them (docs/design/log.md, "The tail"). It fails on an unreadable
  // last page, unless that is replaced by the dirty data and by `written`, which the caller adds.
  Task<Status> clear_tail(File& file, BlockRef block, disk::Extent written = {});
  // Like clear_tail(), for a caller that only wants the space. It leaves an unreadable last page as
  // it is. Requires: the file has a segment.
  Task<Status> free_tail(File& file, BlockRef block);
  // Frees the space that a truncation has cut off the file's segment, if any.
  Task<Status> give_back_tail(File& file, BlockRef block);
  // Puts the file's tail, which is the space beyond the size in its inode, on the orphan list if
  // necessary, and makes that entry durable. To be called before the segment gets up to `bytes` of
  // such space. If the mount crashes before the file's next commit, the entry makes another mount
  // discard the tail. The commit removes the entry.
  //
  // Only files in a tree with a quota need this, because a quota counts sizes and would never see
  // that space. A tail that is no larger than the file itself, or than one block, is tolerated.
  Task<Status> list_tail(BlockRef block, std::uint64_t bytes);

 private:
  struct Undo;
  struct Plan;
  Task<Status> log_tail(InodeNumber inode);
  Task<Status> discard_from(File& file, BlockRef block, std::uint64_t offset);
  // If all that the file has of its last page is dirty, adds zeros up to the end of that page, so
  // that a write replaces it whole. Returns whether it has added any.
  Task<bool> pad_last_page(File& file, BlockRef block);

  std::optional<std::uint64_t> known_space(const File& file, const BlockRef& block,
                                           std::uint64_t size) const;
  bool has_room_for(std::uint64_t bytes) const;
  bool may_defer(const File& file, const std::vector<disk::Write>& writes) const;
  bool needs_record_for(const File& file, const InodeView& view) const;
  Task<Status> write_to_places(File& file, BlockRef block, Waiter waiter, bool may_undo);
  Task<WriteMode> choose_mode(const File& file, BlockRef block, Plan& plan);
  Task<WriteMode> choose_for_order(const File& file, BlockRef block, Plan& plan);
  Task<bool> fill_pages(const File& file, BlockRef block, Plan& plan);
  void check_plan(const File& file, const BlockRef& block, const Plan& plan) const;
  Task<Status> plan_small(const File& file, Plan& plan);
  Task<Status> send(const File& file, BlockRef block, Plan& plan);
  bool may_send_with_record(File& file, const Plan& plan);
  Undo prepare_undo(const File& file, const BlockRef& block) const;
  Task<Status> send_with_record(File& file, BlockRef block, const Plan& plan,
                                wal::Reservation& reservation);
  Status log_undo(File& file, const BlockRef& block, const Plan& plan,
                  wal::Reservation& reservation);
  Task<std::uint64_t> least_space(const File& file, BlockRef block, const Plan& plan);
  Task<ExpectedData> add_expected(const File& file, BlockRef block, const Plan& plan,
                                  ExpectedData& expected);
  void went_out(File& file, const BlockRef& block, const cache::DirtyData& sent);
  Result<LogPosition> log_inline(const File& file, const BlockRef& block,
                                 wal::Reservation& reservation);
  Result<LogPosition> log_places(const File& file, const BlockRef& block, Plan& plan,
                                 const ExpectedData& expected, wal::Reservation& reservation);
  void hand_data_on(const File& file, Plan& plan, LogPosition record,
                    wal::Reservation& reservation);

  UnflushedOverwrites unflushed_overwrites_;
  // The files that have sent data of any kind ahead of their commit, which may not be flushed yet.
  UnflushedOverwrites unflushed_early_;
  // A flush shared by files that are written back in parallel. The disk syncs many segments at once
  // faster than one by one.
  SharedSync shared_flush_{world_.executor, [this] { return disk_.flush_retained(); }};
};

}  // namespace plumeria::fs
