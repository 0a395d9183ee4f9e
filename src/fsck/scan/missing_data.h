// Finds files whose data the disk seems to have lost, together with a host file or an object.
//
// Nothing tells lost data from a hole, so the result is a doubt and no proof. A sparse copy of a
// store has holes for zeros, and a crash can come between punching a hole and its record. To keep
// false doubts rare, a hole counts only if it is as large as an object, or covers the whole file.
//
// Memory     About 50 bytes for each file that is not inline, and 8 for each small block.
// Ownership  Borrows the disk and the reader.
// Threads    The executor's.
// Errors     Those of the disk.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "format/inode.h"
#include "fsck/scan/store_reader.h"

namespace plumeria::fsck {

// A restore turns zeros into holes, and exempts the files that would be doubted for that
// (docs/reference/format.md, "Exemptions"). Returns the place of an inode's entry.
constexpr disk::Address exemption_of(std::uint64_t inode) { return {disk::Segment{8}, 8 * inode}; }
// Whether the snapshot, or the live disk, has had a restore that has exempted nothing. Its doubts
// then mean little.
Task<Result<bool>> lacks_exemptions(disk::VirtualDisk& store, disk::SnapshotId id);

class MissingData {
 public:
  using Doubts = std::map<std::uint64_t, std::string>;  // by inode: what is missing

  // `reader` reads `disk`. If that is the view of a snapshot, `store` describes the disk below it.
  MissingData(Executor& executor, disk::VirtualDisk& disk, StoreReader& reader, disk::Traits store)
      : executor_(executor), disk_(disk), reserves_space_(store.reserves_space), reader_(reader) {}

  // Adds a block of the region of inodes to the search, if it is an intact file.
  void see(format::BlockId id, ByteView block);
  Task<Result<Doubts>> find();  // without the files that are exempted
  // The entry that exempts the file which has this inode now.
  Task<Result<Bytes>> exemption_for(std::uint64_t inode);

 private:
  struct SmallFile {
    std::uint64_t inode = 0;
    std::vector<std::uint64_t> blocks;
  };
  struct LargeFile {
    std::uint64_t inode = 0, segment = 0;
    std::uint64_t size = 0, space = 0;  // bytes, as the inode has them
  };
  Task<Status> check_small_files();
  Task<Status> check_large_file(LargeFile file);

  Executor& executor_;
  disk::VirtualDisk& disk_;
  const bool reserves_space_;
  StoreReader& reader_;
  std::vector<SmallFile> small_files_;
  std::vector<LargeFile> large_files_;
  Doubts doubts_;
};

}  // namespace plumeria::fsck
