// Reads a range of a disk even if some of its pages are unreadable, so that one bad page does not
// cost the caller the pages around it. A failing device reports such a page with EIO, and so does
// storage with checksums when it finds damage.
//
// read_past_errors() returns *filler* in place of each unreadable page, and tells the caller which
// pages those are. A read error may be temporary, and the page may still hold valid data. So the
// caller may skip a page that it does not need, or report it, but must not treat the filler as the
// page's contents.
//
// Threads  The executor's.
// Errors   Those of the disk, except for Errc::io.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "virtual_disk/disk/disk.h"

namespace plumeria::disk {

// The size of a page, which is the unit in which reads fail, in bytes. Writing a whole page makes
// it readable again.
constexpr std::uint64_t failing_unit = 4096;

// The ranges that could not be read, each with the disk's error message. Ranges may touch or
// overlap.
using ReadFailures = std::map<SegmentRange, std::string>;

// Adds `range` to `failures`. If the range before it ends where `range` begins, the two are joined,
// so that a long run of bad pages takes one entry.
void note_failure(ReadFailures& failures, SegmentRange range, const Error& error);
// Fails with Errc::io, and with the disk's message, if one of the failures overlaps `range`.
Status check_readable(const ReadFailures& failures, SegmentRange range);

// Returns `length` bytes of filler: the line "Plumeria could not read this.", repeated. Filler is
// never a valid block of metadata, and a person can search for it in a salvaged file.
Bytes filler(std::uint64_t length);

// Reads like VirtualDisk::read(), or from `snapshot` if that is not none. A page that fails three
// times with Errc::io is added to `failures`, and the result has filler() in its place. Borrows
// `failures` until the task completes.
Task<Result<Bytes>> read_past_errors(VirtualDisk& disk, Address from, std::uint64_t length,
                                     ReadFailures& failures,
                                     SnapshotId snapshot = SnapshotId::none);

}  // namespace plumeria::disk
