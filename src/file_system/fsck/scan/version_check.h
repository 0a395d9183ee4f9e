// Compares the metadata blocks of a store with the version table (wal/version_table.h).
//
// Memory   About 30 bytes for each block.
// Threads  The executor's.
// Errors   Those of the disk.
#pragma once

#include <map>
#include <string>

#include "file_system/fsck/scan/store_reader.h"
#include "file_system/wal/version_table.h"

namespace plumeria::fsck {

class VersionCheck {
 public:
  // Reads the table, and compares the logs with it.
  Task<Status> begin(disk::VirtualDisk& disk);
  // To be called once for each block that is not all zeros.
  void see(format::BlockId id, ByteView block);
  // Calls see() for all blocks of the store.
  Task<Status> see_all(StoreReader& reader);

  // The blocks that have lost a write, each with a description.
  std::map<format::BlockId, std::string> lost_writes() const;
  // The entries that would make the table agree with the blocks.
  wal::Versions corrections() const;

 private:
  void compare(format::BlockId id, std::uint64_t version);

  // Blocks that agree with their entry are in neither.
  wal::Versions recorded_, found_;
};

}  // namespace plumeria::fsck
