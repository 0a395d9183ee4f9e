// Finds the changes that turn one image of a disk into another. A stream, a rollback and the test
// whether a store has been written to are all made of these.
//
// The disk tells where the two may differ (VirtualDisk::list_changes), and only that is read. It is
// then compared block by block, because the disk's answer may be as coarse as an object of a pool.
// So the time follows what the disk lists, and the result is no larger than what has changed. A
// block of zeros counts as a hole.
//
// Memory      24 bytes for each listed range and each extent of a segment, and 64 MiB of data.
// Threads     The executor's.
// Errors      Those of the images, and the first one of the consumer, which ends the comparison.
#pragma once

#include <functional>
#include <vector>

#include "file_system/backup/change.h"
#include "file_system/backup/image.h"

namespace plumeria::backup {

// Gets the changes in ascending order, some at a time.
using ChangeConsumer = std::function<Task<Status>(std::vector<Change>)>;

// A null `from` is an empty disk. Requires: otherwise the two are different states of one disk.
Task<Status> compare(Executor& executor, Image* from, Image& to, ChangeConsumer consumer);

// A change without its data, so that all of them can be known before the first one is applied.
struct Difference {
  disk::SegmentRange range;
  bool is_hole = false;
};
// What compare() finds, in its order.
Task<Result<std::vector<Difference>>> list_differences(Executor& executor, Image& from, Image& to);
Task<Result<Change>> read_change(Image& to, Difference difference);

// Where the disk says that two images may differ, in no order. Reads no data.
Task<Result<std::vector<disk::SegmentRange>>> list_all_changes(Image& one, Image& other);
// The parts of `ranges` that may hold data, in the same order. Reads no data.
Task<Result<std::vector<disk::SegmentRange>>> list_extents(Executor& executor, Image& image,
                                                           std::vector<disk::SegmentRange> ranges);

// Gives the consumer the blocks within `ranges` that are not zeros.
Task<Status> read_data(Executor& executor, Image& image, std::vector<disk::SegmentRange> ranges,
                       ChangeConsumer consumer);
// Cuts the contents of `range` into runs of blocks with data, and holes for the blocks of zeros.
std::vector<Change> data_and_holes(disk::SegmentRange range, const SharedBytes& bytes);

constexpr disk::SegmentRange all_inodes{disk::Segment{format::inode_segment}, 0,
                                        disk::segment_limit};
using InodeVisitor = std::function<void(format::BlockId, ByteView)>;
// Calls `visit` for the inode blocks that the image has within `ranges`, which are ranges of the
// segment of inodes. It may be called for blocks of zeros too.
Task<Status> visit_inodes(World world, Image& image, format::Geometry geometry,
                          std::vector<disk::SegmentRange> ranges, InodeVisitor visit);

}  // namespace plumeria::backup
