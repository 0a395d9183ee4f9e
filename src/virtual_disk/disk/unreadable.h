// Reads past the pages that a disk refuses to read, so that one bad page does not cost the caller
// its neighbours too. That is how damage shows on storage with checksums, and on failing devices.
//
// An error may be temporary. So a caller may skip what it does not need, or report it, but must not
// conclude anything from the bytes that stand in for an unreadable page.
//
// Threads  The executor's.
// Errors   Those of the disk other than Errc::io.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "virtual_disk/disk/disk.h"

namespace plumeria::disk {

// The unit in which a disk fails, in bytes. A write of a whole page makes it readable again.
constexpr std::uint64_t failing_unit = 4096;

// The ranges that could not be read, each with the disk's message. They may touch or overlap.
using ReadFailures = std::map<SegmentRange, std::string>;

// Extends the range before `range` if the two touch, so that a long loss takes little memory.
void note_failure(ReadFailures& failures, SegmentRange range, const Error& error);
// Errc::io, with the disk's message, if one of the failures overlaps `range`.
Status check_readable(const ReadFailures& failures, SegmentRange range);

// Returns `length` bytes that stand in for unreadable ones: a line of text that says so, repeated.
// They pass for no block of metadata, and a person can find them in a salvaged file.
Bytes filler(std::uint64_t length);

// Reads like VirtualDisk::read(), or from `snapshot` if that is not none. A page that fails three
// times with Errc::io is added to `failures`, and the result has filler() in its place. Borrows
// `failures` until the task completes.
Task<Result<Bytes>> read_past_errors(VirtualDisk& disk, Address from, std::uint64_t length,
                                     ReadFailures& failures,
                                     SnapshotId snapshot = SnapshotId::none);

}  // namespace plumeria::disk
