// Finds the data that the files of an image expect but the image lacks (format/expected_data.h).
//
// A stream would carry zeros for them, so a send looks for them first. And a stream or a rollback
// turns blocks of zeros into holes, which can leave a host file or object too short for a sound
// file. So a restore ends by lengthening those.
//
// Time     If there is an older image, only the files that differ from it are examined. Their small
//          blocks are read, so a send reads those twice.
// Threads  The executor's.
// Errors   Those of the images.
#pragma once

#include <vector>

#include "file_system/backup/change.h"
#include "file_system/backup/image.h"

namespace plumeria::backup {

// `base` may be null. Requires: both images are recovered.
Task<Result<std::vector<disk::SegmentRange>>> find_missing_data(World world, Image* base,
                                                                Image& image);

// Returns what the data segments of `snapshot` lack, of the files that differ on the live disk.
Task<Result<std::vector<disk::SegmentRange>>> find_short_files(World world, disk::VirtualDisk& disk,
                                                               Image& snapshot);

// Returns the single bytes of zero that the live disk needs, which has just been restored from
// `origin`, or from a stream if that is null. What is missing in `origin`, or in the snapshot on
// which the stream builds, is really lost. If the restore has covered such a loss with zeros, the
// result has a hole that removes the host file or object.
Task<Result<std::vector<Change>>> find_missing_ends(World world, disk::VirtualDisk& disk,
                                                    Image* origin);

}  // namespace plumeria::backup
