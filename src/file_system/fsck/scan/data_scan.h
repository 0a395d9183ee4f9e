// Finds the data that files expect but the disk lacks (format/expected_data.h), reads the data of
// all files in the order in which the disk has them, and tells to which files the failures belong.
//
// Memory     32 bytes for each small block, data segment, expected range and extent.
// Ownership  Borrows the disk and the observer.
// Threads    The executor's.
// Errors     Those of the disk. For read_all() that is a ScrubDisk or a view of one.
#pragma once

#include <cstdint>
#include <map>
#include <vector>

#include "file_system/fsck/scan/check.h"
#include "file_system/fsck/scan/scrub_disk.h"
#include "file_system/fsck/scan/store_reader.h"
#include "schema/format/block.h"

namespace plumeria::fsck {

// The reason that stands beside a range of missing().
constexpr const char* missing_data_reason = "the store has lost these data";

class DataScan {
 public:
  // `store` describes the disk below all views. `observer` may be null.
  DataScan(Executor& executor, disk::VirtualDisk& disk, disk::Traits store, Observer* observer)
      : executor_(executor), disk_(disk), store_(store), observer_(observer) {}

  // Adds a block of the region of inodes, if it is an intact file that has a name.
  void see(format::BlockId id, ByteView block);
  // Adds to missing() the host files and objects that are too short, by reading one byte of each.
  // `reader` reads the same disk, and knows what the logs add to it.
  Task<Status> find_short_segments(StoreReader& reader);
  // Likewise the small blocks that have become holes.
  Task<Status> find_lost_small_blocks(StoreReader& reader);
  // Returns the bytes that were read. It also finds small blocks that have become zeros.
  Task<Result<std::uint64_t>> read_all(StoreReader& reader);
  // Reads only the small blocks, and passes over errors of the medium. Afterwards files_of() knows
  // no large file.
  Task<Status> read_small_blocks(StoreReader& reader);
  // In no order. Each range of a data segment ends with the last expected byte of its place.
  const std::vector<disk::SegmentRange>& missing() const { return missing_; }
  // The files of missing() and of `failures`, by inode, and without their paths.
  std::map<std::uint64_t, UnreadableFile> files_of(disk::ReadFailures failures);

 private:
  struct SmallBlock {
    std::uint64_t number = 0, inode = 0;
    std::uint32_t offset = 0, length = 0;   // bytes of the file
    std::optional<std::uint16_t> sentinel;  // within the block
  };
  struct LargeFile {
    disk::Segment segment{};
    std::uint64_t inode = 0, size = 0;
  };
  void add_range(disk::SegmentRange range);
  // Runs `work` several times at once. Those calls share what is to be done.
  Task<Status> side_by_side(std::function<Task<Status>()> work);
  Task<Status> check_expected(StoreReader& reader);
  Task<Status> check_place(StoreReader& reader, disk::SegmentRange place);
  Task<Status> check_sentinels(StoreReader& reader, std::vector<SmallBlock> suspects);
  Task<Status> find_extents();
  Task<Status> read_ranges();
  void note_suspects(std::uint64_t offset, ByteView bytes);

  Executor& executor_;
  disk::VirtualDisk& disk_;
  const disk::Traits store_;
  Observer* const observer_;
  std::vector<SmallBlock> small_blocks_;
  std::vector<LargeFile> large_files_;
  std::vector<disk::SegmentRange> expected_;  // to be checked
  std::vector<disk::SegmentRange> ranges_;    // to be read
  std::vector<SmallBlock> suspects_;          // whose sentinel has been read as zero
  std::vector<disk::SegmentRange> missing_;
  std::size_t next_file_ = 0, next_range_ = 0;
  std::uint64_t total_ = 0, done_ = 0;  // bytes
  bool skips_unreadable_ = false;
};

}  // namespace plumeria::fsck
