// Reads the data of all files in the order in which the disk has them, and tells to which files the
// reads that have failed belong.
//
// Memory     24 bytes for each small block, data segment and extent.
// Ownership  Borrows the disk and the observer.
// Threads    The executor's.
// Errors     Those of the disk, which is a ScrubDisk or a view of one.
#pragma once

#include <cstdint>
#include <map>
#include <vector>

#include "format/block.h"
#include "fsck/scan/check.h"
#include "fsck/scan/scrub_disk.h"

namespace plumeria::fsck {

class DataScan {
 public:
  // `store` describes the disk below all views. `observer` may be null.
  DataScan(Executor& executor, disk::VirtualDisk& disk, disk::Traits store, Observer* observer)
      : executor_(executor), disk_(disk), store_(store), observer_(observer) {}

  // Adds a block of the region of inodes, if it is an intact file that has a name.
  void see(format::BlockId id, ByteView block);
  // Returns the bytes that were read.
  Task<Result<std::uint64_t>> read_all();
  // By inode, and without their paths.
  std::map<std::uint64_t, UnreadableFile> files_of(const disk::ReadFailures& failures);

 private:
  struct SmallBlock {
    std::uint64_t number = 0, inode = 0;
    std::uint32_t offset = 0, length = 0;  // bytes of the file
  };
  struct LargeFile {
    disk::Segment segment{};
    std::uint64_t inode = 0, size = 0;
  };
  void add_range(disk::SegmentRange range);
  // Several of each of the next two run at once, and share the work.
  Task<Status> side_by_side(Task<Status> (DataScan::*work)());
  Task<Status> find_extents();
  Task<Status> read_ranges();

  Executor& executor_;
  disk::VirtualDisk& disk_;
  const disk::Traits store_;
  Observer* const observer_;
  std::vector<SmallBlock> small_blocks_;
  std::vector<LargeFile> large_files_;
  std::vector<disk::SegmentRange> ranges_;  // to be read
  std::size_t next_file_ = 0, next_range_ = 0;
  std::uint64_t total_ = 0, done_ = 0;  // bytes
};

}  // namespace plumeria::fsck
