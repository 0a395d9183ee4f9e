// The check and the repair of a disk that finds its data through an index of its own, as a pool
// does (disk/object/object_id.h). Data whose entry is lost can still be read, but listings take
// them for holes, so a backup would have zeros in their place.
//
// Threads  The executor's.
// Errors   Those of the disk.
#pragma once

#include <vector>

#include "virtual_disk/disk/disk.h"

namespace plumeria::disk {

// Implemented, beside VirtualDisk, by such disks.
class KeepsIndex {
 public:
  // Returns the segments with data that the index lacks, in ascending order. SnapshotId::none means
  // the live disk, which must not change meanwhile. It goes through all that the disk holds.
  virtual Task<Result<std::vector<Segment>>> find_unindexed(SnapshotId id) = 0;
  // The same within these ranges only. Its cost follows their length.
  virtual Task<Result<std::vector<Segment>>> find_unindexed_in(
      SnapshotId id, std::vector<SegmentRange> ranges) = 0;
  // Enters all such data of the live disk durably, and returns their segments.
  virtual Task<Result<std::vector<Segment>>> repair_index(LeaseNumber lease) = 0;

 protected:
  ~KeepsIndex() = default;
};

// These two return no segments for a disk without an index.
inline Task<Result<std::vector<Segment>>> find_unindexed(VirtualDisk& disk, SnapshotId id) {
  if (auto* index = dynamic_cast<KeepsIndex*>(&disk)) return index->find_unindexed(id);
  return Task<Result<std::vector<Segment>>>::ready();
}
inline Task<Result<std::vector<Segment>>> repair_index(VirtualDisk& disk, LeaseNumber lease) {
  if (auto* index = dynamic_cast<KeepsIndex*>(&disk)) return index->repair_index(lease);
  return Task<Result<std::vector<Segment>>>::ready();
}

}  // namespace plumeria::disk
