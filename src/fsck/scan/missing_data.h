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

class MissingData {
 public:
  using Doubts = std::map<std::uint64_t, std::string>;  // by inode: what is missing

  // `reader` reads `disk`. If that is the view of a snapshot, `store` describes the disk below it.
  MissingData(Executor& executor, disk::VirtualDisk& disk, StoreReader& reader, disk::Traits store)
      : executor_(executor), disk_(disk), reserves_space_(store.reserves_space), reader_(reader) {}

  // Adds a block of the region of inodes to the search, if it is an intact file.
  void see(format::BlockId id, ByteView block);
  Task<Result<Doubts>> find();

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
