// Compares the metadata blocks of a store with the version table (wal/version_table.h).
//
// Memory   The table is read beside the inodes, so they take none. Any other block takes 30 bytes.
// Threads  The executor's.
// Errors   Those of the disk.
#pragma once

#include <map>
#include <set>
#include <string>

#include "file_system/fsck/scan/store_reader.h"
#include "file_system/wal/version_table.h"

namespace plumeria::fsck {

class VersionCheck {
 public:
  explicit VersionCheck(disk::VirtualDisk& disk) : disk_(disk), table_(disk) {}

  // To be called once for each block that is not all zeros.
  void see(format::BlockId id, ByteView block);
  // Reads the table as far as this block. It saves memory if it is called as the blocks are seen.
  Task<Status> read_table_until(format::BlockId id);
  // Reads the rest of the table, and compares the logs with it. To be called after the last see().
  Task<Status> finish();
  // Calls see() for all blocks of the store, and then finish().
  Task<Status> see_all(StoreReader& reader);

  // These two require finish().
  // The blocks that have lost a write, each with a description.
  std::map<format::BlockId, std::string> lost_writes() const;
  // The entries that would make the table agree with the blocks.
  wal::Versions corrections() const;

 private:
  Task<Status> read_some();
  void compare(format::BlockId id, std::uint64_t version);

  disk::VirtualDisk& disk_;
  wal::VersionTableReader table_;
  std::set<format::BlockId> unchecked_;  // They have a bad checksum, and so no version.
  // Blocks that agree with their entry are in neither.
  wal::Versions recorded_, found_;
};

}  // namespace plumeria::fsck
