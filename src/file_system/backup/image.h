// One state of a virtual disk, a snapshot or the present, for reading.
//
// A snapshot of a store in use has changes that are only in its logs. recover() replays them in
// memory, as a mount of the snapshot would. The image then shows a file system that needs no logs,
// no leases and no recovery, and so can be put into any store.
//
// Memory      4 KiB for each block that the replay changes.
// Ownership   Borrows the disk, and never writes to it.
// Threads     Every call comes from the executor's thread.
// Errors      Those of disk::SnapshotView and recovery::replay().
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "file_system/backup/change.h"
#include "runtime/base/rights.h"
#include "runtime/base/world.h"
#include "schema/format/superblock.h"
#include "virtual_disk/disk/snapshot_view.h"
#include "virtual_disk/disk/unreadable.h"

namespace plumeria::backup {

// Errc::no_entry: the disk has no snapshot of that name.
Task<Result<disk::Snapshot>> snapshot_named(disk::VirtualDisk& disk, std::string name);

class Image {
 public:
  // SnapshotId::none is the live disk. Until recover() the image ignores the logs.
  Image(disk::VirtualDisk& disk, disk::SnapshotId id, Activity activity = {});

  Task<Status> recover(World world);
  const format::Superblock& superblock() const { return superblock_; }    // Requires: recover().
  const std::vector<CertificateId>& revoked() const { return revoked_; }  // Requires: recover().

  disk::VirtualDisk& disk() const { return disk_; }
  disk::VirtualDisk& recovered() { return recovered_; }
  disk::SnapshotId id() const { return id_; }
  bool is_live() const { return id_ == disk::SnapshotId::none; }
  // Where the replay or spoil_inode() has changed the image, in ascending order.
  const std::vector<disk::SegmentRange>& replayed() const { return replayed_; }

  // Returns what the disk lists as changed between this snapshot and a newer one, or the live disk.
  // The disk is asked only once, so forget_changes() must follow each change of the live disk.
  Task<Result<std::vector<disk::SegmentRange>>> changes_until(disk::SnapshotId newer);
  void forget_changes() { changes_.clear(); }

  // How the image treats a request that the disk fails with Errc::io. tolerate() sets it for all
  // later calls.
  enum class Tolerance : std::uint8_t {
    none,   // The call fails.
    pages,  // An unreadable page reads as disk::filler(), and is added to failures().
    // Like `pages`. In addition, if the extents of a data segment cannot be listed, the segment
    // seems to end there, and its rest is added to failures().
    segments,
  };
  void tolerate(Tolerance tolerance) { tolerance_ = tolerance; }
  const disk::ReadFailures& failures() const { return failures_; }
  void add_failure(disk::SegmentRange range, std::string why) { failures_.emplace(range, why); }
  // Overwrites the inode with bytes that fail its checksum, in memory only. In a copy that is made
  // of this image, the file then gives EIO instead of wrong data. Requires: recover() has
  // succeeded.
  Task<Status> spoil_inode(std::uint64_t inode);

  // Requires: the range is not empty, and not longer than disk::transfer_max.
  Task<Result<Bytes>> read(disk::SegmentRange range);
  // Returns the parts of `range` that may hold data, joined. The rest reads as zeros.
  Task<Result<std::vector<disk::SegmentRange>>> extents(Executor& executor,
                                                        disk::SegmentRange range);
  Task<Result<bool>> has_extents(disk::Segment segment);
  // Whether the segment exists, if only as a host file with nothing but a hole. `changed` is the
  // first place in it that the disk has listed as changed. A pool lists only objects that exist in
  // one of the two images, so there the answer is always yes.
  Task<Result<bool>> may_have_segment(disk::Address changed);
  // Returns a range for each segment that may hold data, in no order.
  Task<Result<std::vector<disk::SegmentRange>>> whole_segments();

 private:
  Task<bool> is_damage(Error error);
  Task<Result<std::optional<disk::Extent>>> next_extent(disk::Segment segment, std::uint64_t from);

  disk::VirtualDisk& disk_;
  const disk::SnapshotId id_;
  // The first stays empty. The second would report each replayed block as an extent of its own, and
  // ask the disk each time.
  disk::SnapshotView stored_, recovered_;
  format::Superblock superblock_;
  std::vector<CertificateId> revoked_;
  std::vector<disk::SegmentRange> replayed_;
  std::map<disk::SnapshotId, std::vector<disk::SegmentRange>> changes_;
  Tolerance tolerance_ = Tolerance::none;
  disk::ReadFailures failures_;
};

// Rounds the ranges out to whole blocks, sorts them, and merges those that overlap or touch.
std::vector<disk::SegmentRange> joined(std::vector<disk::SegmentRange> ranges);
// Returns what lies within `range` of `ranges`, which came from joined().
std::vector<disk::SegmentRange> clipped(const std::vector<disk::SegmentRange>& ranges,
                                        disk::SegmentRange range);

}  // namespace plumeria::backup
