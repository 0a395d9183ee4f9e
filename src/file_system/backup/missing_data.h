// Checks an image (backup/image.h) against the expected data of its files (format/expected_data.h).
// Backups need that at two points:
//
// - A send must not hide a loss. Lost data read as zeros, and the copy would take those for the
//   file's contents. So a send looks for missing data before it writes the stream.
// - A restore must not make sound files look damaged. A receive or a rollback turns blocks of zeros
//   into holes. If a file ends in zeros, its host file or object is then shorter than its inode
//   expects. So a restore ends by writing one zero byte at each such end.
//
// Time     If there is an older image to compare with, only the files that differ from it are
// examined. find_missing_data() reads their small blocks, so a send reads those twice.
// Threads  The executor's.
// Errors   Those of the images.
#pragma once

#include <vector>

#include "file_system/backup/change.h"
#include "file_system/backup/image.h"

namespace plumeria::backup {

// Returns the ranges of the disk that files of `image` expect, but that the image has lost. `base`
// is the older image of an incremental stream, or null. Requires: recover() has been called on both
// images.
Task<Result<std::vector<disk::SegmentRange>>> find_missing_data(World world, Image* base,
                                                                Image& image);

// Returns the segments of `image` that have data which a pool's index lacks (disk/keeps_index.h).
// With `other`, it looks only where the two images differ, and at the files whose inodes do.
Task<Result<std::vector<disk::Segment>>> find_unindexed(World world, Image& image, Image* other,
                                                        format::Geometry geometry);
// Errc::corrupt if find_unindexed() finds any. Requires: recover() has been called on `image`.
Task<Status> check_index(World world, Image& image, Image* other);

// For an incremental stream, which has `inodes` for the segment of inodes. Errc::corrupt, with the
// way out, if one of those files keeps data that `base`, the receiver's snapshot, has lost.
Task<Status> check_nothing_lost(World world, Image& base, Change inodes);

// For a rollback to `snapshot`. Returns the ranges of data segments that the snapshot has lost.
// Only the files whose inodes differ between the snapshot and the live disk are examined.
Task<Result<std::vector<disk::SegmentRange>>> find_short_files(World world, disk::VirtualDisk& disk,
                                                               Image& snapshot);

// Returns the changes that complete a restore of the live disk. `origin` is the snapshot of a
// rollback, or the one on which a stream builds, or null after a full stream. There are two kinds
// of changes:
//
// - A write of one zero byte lengthens a host file or object that is too short only because the
//   restore has left out zeros.
// - A hole removes a whole host file or object. It is for data that were already missing in
//   `origin`. Those are really lost, and must go on giving EIO. If the restore has written behind
//   them, they would read as zeros instead.
//
// Requires: recover() has been called on `origin`. Without its logs, a snapshot can have an inode
// that expects a segment which is gone, and a file that equals it would pass for sound.
Task<Result<std::vector<Change>>> find_missing_ends(World world, disk::VirtualDisk& disk,
                                                    Image* origin);

}  // namespace plumeria::backup
