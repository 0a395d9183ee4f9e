// The length table of a file: the expected ranges for which its inode has no room
// (format/expected_data.h; docs/reference/format.md, "Length tables"), and the search for lost
// bytes that uses both.
//
// The table is a segment of its own, format::length_table_of() the file's data segment. It has one
// entry for each unit, which says how many bytes of that unit are stored at least. Only a file with
// more than expected_ranges_max islands of data has a table.
//
// Invariant  A table may expect less than a sound disk has, but never more. It is written only
//            after the inode durably says that it has one, and only for data that are durable.
//            Entries beyond the file's size are ignored, and withdrawn before the tail goes.
// Locks      Those of the file's data. Writers of byte ranges may add to the table side by side.
// Threads    The executor's.
// Errors     Those of the disk.
#pragma once

#include <cstdint>
#include <optional>

#include "schema/format/expected_data.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::disk {

// In all these calls the segment is the file's data segment, and offsets are those of the file.

// Returns `expected`, with the ranges that its table, if it has one, adds within `range`. They may
// begin before `range`.
Task<Result<format::ExpectedData>> with_length_table(VirtualDisk& disk,
                                                     format::ExpectedData expected,
                                                     SegmentRange range);

// Returns the first expected bytes within `range` whose host file or object does not reach their
// end, or nothing if none is lost. `expected` is that of the inode.
Task<Result<std::optional<Extent>>> find_lost_bytes(VirtualDisk& disk,
                                                    format::ExpectedData expected,
                                                    SegmentRange range);

// Enters the ranges of `more` into the table. The caller must flush before it releases its lock.
Task<Status> add_to_length_table(Executor& executor, VirtualDisk& disk, Segment segment,
                                 format::ExpectedData more, LeaseNumber lease);

// Durably withdraws what a discard of `range` could contradict. It works on a full disk.
Task<Status> withdraw_from_length_table(VirtualDisk& disk, SegmentRange range, LeaseNumber lease);

}  // namespace plumeria::disk
