// The part of a check, a scrub or a backup that examines the data of files. It can do two things:
//
// - Find missing data: data that an inode expects, but that the store has lost
//   (format/expected_data.h). That needs only a few reads for each file.
// - Read all data, to find unreadable pages: first the small blocks, then the other data by inode.
//
// The caller passes each inode to see(), runs the searches or reads that it needs, and then gets
// the lost ranges from missing(), or the affected files from files_of(). The StoreReader that some
// methods take must read the same disk. It supplies what a replay of the logs would add, so that
// data which are only in a log do not count as missing.
//
// Memory     32 bytes for each small block, data segment, expected range and extent. So a check
//            uses one scan for each batch of files.
// Ownership  Borrows the disk.
// Threads    The executor's.
// Errors     Those of the disk. read_all() stops at a read error, so a scrub passes in a ScrubDisk,
//            or a view of one, which records such errors instead of returning them.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <vector>

#include "file_system/fsck/scan/check.h"
#include "file_system/fsck/scan/scrub_disk.h"
#include "file_system/fsck/scan/store_reader.h"
#include "schema/format/block.h"
#include "schema/format/expected_data.h"

namespace plumeria::fsck {

// The reason that a report gives for a range of missing().
constexpr const char* missing_data_reason = "the store has lost these data";

class DataScan {
 public:
  // `disk` may be a view, such as that of a snapshot. `store` has the traits of the real store
  // below it, which tell whether that is a pool.
  DataScan(Executor& executor, disk::VirtualDisk& disk, disk::Traits store)
      : executor_(executor), disk_(disk), store_(store) {}

  // Notes where the file with this inode block has its data. It ignores the block unless it is
  // intact, and is the inode of a regular file that has a link. read_all() will leave out the
  // file's data segment up to the offset `from`, and with `all` its small blocks too.
  static constexpr std::uint64_t all = ~std::uint64_t{0};
  void see(format::BlockId id, ByteView block, std::uint64_t from = 0);
  // How many small blocks and data segments it has noted.
  std::size_t size() const { return small_blocks_.size() + large_files_.size(); }
  // Adds to missing() the expected bytes that lie beyond the end of their host file or object. For
  // a sound host file or object, that takes one read of a single byte for each expected range.
  Task<Status> find_short_segments(StoreReader& reader);
  // Adds to missing() the small blocks that have a sentinel but have become holes. It does not read
  // the small blocks that the store has, which are `written` (StoreReader::written_ranges()).
  Task<Status> find_lost_small_blocks(StoreReader& reader,
                                      const std::vector<StoreReader::Range>& written);
  // Is told after each read: the bytes read so far, and the inode and offset before which all has
  // been read. Both of those are 0 until the small blocks are done, and missing() is complete.
  using Progress =
      std::function<void(std::uint64_t bytes, std::uint64_t inode, std::uint64_t offset)>;
  // Reads the data of all files, and returns the number of bytes read. It also adds to missing()
  // the small blocks whose sentinel reads as zero.
  Task<Result<std::uint64_t>> read_all(StoreReader& reader, Progress progress = {});
  // Like read_all(), but reads only the small blocks, and skips those that fail with Errc::io. It
  // forgets all data segments, so files_of() afterwards reports nothing that lies in one.
  Task<Status> read_small_blocks(StoreReader& reader);
  // The lost ranges that have been found, in no order. A range in a data segment reaches to the
  // last expected byte of its host file or object.
  const std::vector<disk::SegmentRange>& missing() const { return missing_; }
  // Returns the files that have data in missing() or in `failures`, by inode. The caller has to
  // fill in their paths.
  std::map<std::uint64_t, UnreadableFile> files_of(disk::ReadFailures failures);

 private:
  struct SmallBlock {
    std::uint64_t number = 0, inode = 0;
    std::uint32_t offset = 0, length = 0;   // the bytes of the file that the block holds
    std::optional<std::uint16_t> sentinel;  // its offset within the block
  };
  struct LargeFile {
    disk::Segment segment{};
    std::uint64_t inode = 0, size = 0, from = 0;
  };
  struct Read {
    std::uint64_t inode = 0;  // 0: small blocks
    disk::SegmentRange range;
    friend auto operator<=>(const Read&, const Read&) = default;
  };
  void add_read(std::uint64_t inode, disk::SegmentRange range);
  void report_progress() const;
  // Runs several calls of `work` concurrently. They take their tasks from a common list.
  Task<Status> side_by_side(std::function<Task<Status>()> work);
  Task<Status> read_tables();
  void expect(disk::Segment segment, const format::ExpectedData& expected);
  Task<Status> check_expected(StoreReader& reader);
  Task<Status> check_place(StoreReader& reader, disk::SegmentRange place);
  Task<Status> check_sentinels(StoreReader& reader, std::vector<SmallBlock> suspects);
  Task<Status> find_extents();
  Task<Status> read_ranges();
  void note_suspects(std::uint64_t offset, ByteView bytes);

  Executor& executor_;
  disk::VirtualDisk& disk_;
  const disk::Traits store_;
  Progress progress_;
  std::vector<SmallBlock> small_blocks_;
  std::vector<LargeFile> large_files_;
  std::vector<disk::SegmentRange> expected_;  // the expected ranges that are still to be checked
  // The files that have a length table, whose ranges are not in `expected_` yet.
  std::vector<std::pair<disk::SegmentRange, format::ExpectedData>> with_tables_;
  std::vector<Read> reads_;  // of read_all()
  std::set<Read> in_flight_;
  std::vector<SmallBlock> suspects_;  // the blocks whose sentinel has been read as zero
  std::vector<disk::SegmentRange> missing_;
  std::size_t next_file_ = 0, next_read_ = 0;
  std::uint64_t done_ = 0;  // bytes
  bool skips_unreadable_ = false;
};

}  // namespace plumeria::fsck
