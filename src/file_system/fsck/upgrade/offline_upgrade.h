// Brings a store that any earlier release has written to this one, while nobody uses it
// (docs/design/versions.md). Old inodes are valid as they are, but may lack two things: expected
// data (format/expected_data.h), and the charge of their blocks of metadata to their quota. Limits
// are ignored, so a tree may end up above its limit. Snapshots stay as they are.
//
// Order       begin(), then finish(), which must follow even after an error.
// Crash       Each inode changes in one log record with its account, and the release is recorded
//             last. So an upgrade that was interrupted is simply repeated.
// Ownership   Borrows the disk. Unless `is_shared`, no other process has it open.
// Threads     Every call comes from the executor's thread.
// Errors      Errc::in_use if a shared store is in use, Errc::corrupt for a damaged log, and those
//             of the disk. A file that is damaged or unreadable is skipped with a warning. An
//             unreadable inode or a full pool ends the walk with a warning, and leaves
//             may_have_old_files() true.
#pragma once

#include <span>
#include <vector>

#include "file_system/fsck/repair/block_writer.h"
#include "file_system/fsck/repair/exclusive_access.h"
#include "file_system/fsck/scan/store_reader.h"
#include "schema/format/superblock.h"

namespace plumeria::fsck {

// Whether inodes may lack what an upgrade adds. A rollback or a stream can bring such inodes back.
inline bool may_have_old_files(const format::Superblock& superblock) {
  return (superblock.features & format::feature_charged_blocks) == 0;
}

class OfflineUpgrade {
 public:
  // `tell` receives a line for each lease of a mount that is ended.
  OfflineUpgrade(World world, disk::VirtualDisk& disk, format::Superblock superblock,
                 bool is_shared, ReportWriter::Tell tell);

  // Takes the store, ends all leases, replays their logs, and brings all inodes up to date.
  Task<Status> begin();
  // Records the release if `outcome`, that of all earlier steps, is a success. Lets the store go.
  Task<Status> finish(Status outcome);

 private:
  Task<Status> put_superblock(BlockWriter& writer);
  Task<Status> upgrade_waiting(BlockWriter& writer);
  Task<Status> upgrade_together(std::span<Bytes> inodes, BlockWriter& writer);

  World world_;
  disk::VirtualDisk& disk_;
  format::Superblock superblock_;
  ReportWriter reporter_;
  ExclusiveAccess owner_;
  StoreReader reader_;
  std::vector<Bytes> waiting_;  // inodes that have been read, and not been upgraded yet
  bool is_writing_ = false;     // It stays set after a write has failed.
};

}  // namespace plumeria::fsck
