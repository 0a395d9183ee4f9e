// Maintains the expected data of inodes: the ranges and sentinels by which a reader tells lost data
// from a hole (format/expected_data.h; docs/design/file-data.md, "Missing data"). An inode must
// never expect data that a sound disk lacks, and should expect as much as can be recorded cheaply.
// That makes three tasks:
//
//   1. Adding. When a file is committed, its inode gets evidence for the data that are known to be
//      durable. The evidence goes into the commit's own log record. Ranges for which the inode has
//      no room go into the file's length table (disk/length_table.h), in the background.
//   2. Withdrawing. A punched hole can shorten an object, and a write can put a zero on a sentinel.
//      Before such a call changes the disk, it removes the evidence from the inode and syncs the
//      log. Otherwise a crash could leave an inode that reports a loss where there is none.
//   3. Checking before a change. A change can hide an earlier loss. If a host file has been cut
//      from 8 MiB to 1 MiB, a write at 6 MiB lengthens it again, and the lost bytes before that
//      write read as zeros. Likewise, a write over the sentinel of a lost small block hides that
//      the rest of the block is gone. So the first such change reads one byte to verify the
//      evidence, and fails if the data are missing.
//
// Locks      The caller has the inode's lock exclusively, or exclusive byte ranges of the file for
//            the methods that do not change the inode (fs/data/blocks/data_writer.h).
// Threads    The executor's.
// Errors     Those of the disk and the log. Errc::io if a check finds that data are lost.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/container/flat_hash_set.h>

#include <set>
#include <tuple>
#include <utility>

#include "file_system/fs/data/file/file_table.h"
#include "file_system/fs/data/file/inodes.h"
#include "schema/format/expected_data.h"

namespace plumeria::fs {

using format::ExpectedData;

struct ExpectationsUses {
  Executor& executor_;
  disk::VirtualDisk& disk_;
  wal::Log& log_;
  cache::BlockCache& cache_;
  clerk::Clerk& clerk_;
  Lease& lease_;
  FileTable& files_;
};

class Expectations : private ExpectationsUses {
 public:
  explicit Expectations(ExpectationsUses uses) : ExpectationsUses(uses) {}

  // Returns the evidence that the inode lacks, and may be given once `data` and all that the file
  // has sent earlier are durable. Requires: if `data` belong into a data segment, the file has one.
  ExpectedData with_sent(const File& file, const BlockRef& block,
                         const cache::DirtyData& data) const;
  // If `expected` is incomplete, reads the disk and adds the evidence that it finds for the first
  // `size` bytes. Ranges are looked for only if `is_dense`, which says that the file has no holes,
  // so that all its ranges merge into one. After an error of the disk, `expected` stays incomplete.
  // One call makes a bounded number of round trips, because others may wait for the caller's lock.
  // If that was not enough, the file joins those of take_unfinished().
  //
  // Returns whether evidence was added. The data that were found may not be durable yet, so the
  // caller must then flush the disk before it logs `expected`.
  Task<bool> complete(ExpectedData& expected, BlockRef block, std::uint64_t size, bool is_dense);
  // Returns the files for which complete() should be called again, and forgets them.
  std::set<InodeNumber> take_unfinished() { return std::exchange(unfinished_, {}); }
  bool take_unfinished(InodeNumber inode) { return unfinished_.erase(inode) > 0; }

  // Takes from `expected`, which is about to be logged, the ranges that do not fit into the inode.
  // The caller passes them to add_to_table() after the record, or else leaves them in the file's
  // changes and calls finish_later(). Returns none while the store's release has no tables.
  ExpectedData take_overflow(ExpectedData& expected) const;
  // Syncs the log, and then durably adds the ranges to the table. A disk that refuses them only
  // costs their evidence.
  Task<Status> add_to_table(BlockRef block, ExpectedData overflow);
  void finish_later(InodeNumber inode) { unfinished_.insert(inode); }

  // is_contradicted() tells whether writing `data` at `offset` would set a sentinel to zero. The
  // writer must then first call withdraw_for_write(), which durably withdraws those sentinels. That
  // call changes the inode, so it needs the inode's whole lock, and not only a byte range.
  static bool is_contradicted(const BlockRef& block, std::uint64_t offset, ByteView data);
  Task<Status> withdraw_for_write(EditableInode inode, std::uint64_t offset, SharedBytes data);
  // Durably withdraws the evidence that punching a hole in [offset, end) would contradict. The
  // caller is about to discard the whole pages [first, last), and to write zeros over the rest of
  // the hole.
  Task<Status> withdraw_for_hole(EditableInode inode, std::uint64_t offset, std::uint64_t first,
                                 std::uint64_t last, std::uint64_t end);

  // needs_check() tells, without I/O, whether a write of [begin, end) could hide a loss. The writer
  // must then first call check_write(), which verifies the evidence by reading single bytes, and
  // fails with Errc::io if data are lost.
  bool needs_check(const BlockRef& block, std::uint64_t begin, std::uint64_t end) const;
  Task<Status> check_write(BlockRef block, std::uint64_t begin, std::uint64_t end);
  // The two checks that check_write() makes, for callers that need only one of them:
  // - check_length() is for a call that may lengthen a host file or object up to `offset`. It
  //   verifies that the last expected byte of that host file or object is still stored.
  // - check_sentinels() is for a call that overwrites or removes the bytes [begin, end). If they
  //   include the sentinel of a page of which other bytes stay, it verifies that this sentinel is
  //   still not zero.
  Task<Status> check_length(BlockRef block, std::uint64_t offset);
  Task<Status> check_sentinels(BlockRef block, std::uint64_t begin, std::uint64_t end);
  // To be called for each write that is accepted. It remembers how far this mount has written, so
  // that a write which continues from there needs no check.
  void note_write(const BlockRef& block, std::uint64_t offset, std::uint64_t length);
  // Data can be lost after a check. So these two have the next write checked again: of all files,
  // or of those that were not written for a while.
  void forget_checks() { known_ends_.clear(); }
  void forget_checks_of_idle_files(TimePoint now);

 private:
  // Identifies a host file or object by the inode's number, its generation, and the offset in the
  // file at which the host file or object begins. A small block is identified by the offset of its
  // page's last byte instead, because no host file or object begins there.
  using Place = std::tuple<std::uint64_t, std::uint64_t, std::uint64_t>;

  ExpectedData::Range place_around(std::uint64_t offset) const;
  bool may_lengthen(const InodeView& inode, std::uint64_t offset) const;
  std::optional<std::uint64_t> unchecked_sentinel(const InodeView& inode, std::uint64_t begin,
                                                  std::uint64_t end) const;
  std::uint64_t known_end(const InodeView& inode, std::uint64_t place) const;
  void raise_known_end(const InodeView& inode, std::uint64_t place, std::uint64_t end);
  Task<Status> find_sentinels(ExpectedData& expected, BlockRef block, std::uint64_t size);
  Task<Result<bool>> find_objects(ExpectedData& expected, disk::Segment segment,
                                  std::uint64_t size);
  Task<Result<bool>> find_ranges(ExpectedData& expected, disk::Segment segment, std::uint64_t size);
  Task<Status> log(BlockRef block, ExpectedData expected);

  // For each place, the offset up to which it needs no check, because a check has found it intact
  // or this mount has written up to there. A small block has an entry once its sentinel has been
  // checked. Forgetting an entry only costs another check.
  absl::flat_hash_map<Place, std::uint64_t> known_ends_;
  absl::flat_hash_set<std::uint64_t> busy_;  // the inodes written or checked since `busy_since_`
  TimePoint busy_since_{};
  std::set<InodeNumber> unfinished_;
};

}  // namespace plumeria::fs
