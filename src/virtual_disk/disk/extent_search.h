// Finds all extents of a range. A pool tells them only for one object at a time, so there the
// search asks for many objects at once, for as long as they keep having data.
//
// Threads    The executor's.
// Errors     The first one of `next`, in the order of offsets.
#pragma once

#include <functional>
#include <optional>
#include <vector>

#include "virtual_disk/disk/disk.h"

namespace plumeria::disk {

// As VirtualDisk::next_extent(), for one segment.
using NextExtent = std::function<Task<Result<std::optional<Extent>>>(std::uint64_t from)>;

// Returns the parts of `range` that may hold data, in ascending order. They may touch.
Task<Result<std::vector<SegmentRange>>> search_extents(Executor& executor, Traits traits,
                                                       SegmentRange range, NextExtent next);

}  // namespace plumeria::disk
