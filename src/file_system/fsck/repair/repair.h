// Makes a damaged store mountable again: `plumeria fsck --repair`.
//
// A repair keeps everything that can be read, and reports each change and each loss. It trusts the
// blocks themselves, not the allocation bitmaps: an intact inode is in use, and a directory has the
// entries that its leaves hold. Allocation groups, link counts and parents are derived from those,
// so damage to them loses nothing. A lost directory loses its names even if its leaves survive: its
// owner and mode are unknown, and exposing a private directory would be worse.
//
//   1. End all leases, then replay and empty all logs (exclusive_access.h).
//   2. Read all metadata (salvage_table.h). Correct blocks with one flipped bit; any other damaged
//      inode is lost. If two inodes name a block, the one that was changed last keeps it.
//   3. Choose each directory's parent (tree_plan.h), remove dangling entries, and rebuild damaged
//      indexes from the surviving leaves.
//   4. Link unreachable inodes into /lost+found as #NUMBER. If an inode was lost, also put data
//      segments without an owner there, as new files.
//   5. Derive link counts, parents and entry counts from the entries. Free the lost inodes.
//   6. Derive the usage of quotas, the orphan lists and the allocation groups from what is in use.
//   7. Discard the remaining data segments that have no owner.
//
// Crash       An interrupted repair can be run again. Each step makes its changes durable before
//             the next begins, and reads the disk instead of relying on memory. Blocks are marked
//             as used before anything refers to them, and freed only when nothing does, because a
//             half-repaired store may get mounted. A torn write never loses an intact block
//             (block_writer.h).
// Limits      It cannot repair the registers, or file data, which have no checksums. Metadata that
//             the disk refuses to read count as damaged (unreadable_pages.h). A superblock with
//             more than one flipped bit needs an intact spare.
// Ownership   Borrows the disk, which no other process has open unless RepairOptions::is_shared.
// Memory      That of salvage_table.h, plus twice the entries of the largest directory, or about
//             three times if it is rebuilt.
// Errors      Errc::corrupt, not_a_store and version mean that the store cannot be repaired. After
//             Errc::interrupted (the observer asked to stop) or an error of the disk, run the
//             repair again.
#pragma once

#include <cstdint>

#include "file_system/fsck/repair/repair_report.h"
#include "file_system/fsck/scan/observer.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/result.h"
#include "runtime/base/world.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::fsck {

struct RepairOptions {
  ReportWriter::Tell tell;       // one line for each thing that was changed or lost
  Observer* observer = nullptr;  // sees the progress, and may end it
  // Other processes can open the store meanwhile, as on a pool. The repair then makes sure by
  // itself that the store is not in use, or fails with Errc::in_use, and keeps others out while it
  // runs (store_claim.h). If one takes the store over, it fails with Errc::fenced or lost.
  bool is_shared = false;
  std::uint32_t uid = 0, gid = 0;  // of the inodes that the repair makes, such as lost+found
};

struct RepairReport {
  std::uint64_t repairs = 0, losses = 0;  // lines reported
  std::uint64_t replayed_blocks = 0;      // that the logs brought up to date
  std::uint64_t found = 0;                // inodes that are in lost+found now
  bool has_changed() const { return repairs + losses > 0; }
};

Task<Result<RepairReport>> repair(World world, disk::VirtualDisk& disk, RepairOptions options);

}  // namespace plumeria::fsck
