// Where a file has space: holes made, filled and found (fallocate(2), lseek(2)).
//
// Every function requires what fs/data/blocks/data_writer.h says of its own; seek_data() is content with a shared
// lock.
#pragma once

#include <cstdint>
#include <optional>

#include "fs/core.h"

namespace plumeria::fs {

// Zeroes [offset, end) of the file and gives back what space whole pages of it have. What is behind
// the file's end has its space given back, too.
Task<Status> punch_data(Core& core, InodeNumber inode, std::uint64_t offset, std::uint64_t end);

// Allocates [offset, end), so that writes there need no further space, and extends the file to
// `end` unless `keep_size` is set. Errc::no_space leaves the size unchanged. A disk without
// Traits::reserves_space allocates nothing, so later writes may still fail there.
Task<Status> reserve_data(Core& core, InodeNumber inode, std::uint64_t offset, std::uint64_t end,
                          bool keep_size);

// Whether all bytes of [begin, end), at least one, have a place on the disk already, or were
// promised one. What is only reserved counts if the file has as much space as it is long, wherever
// that is. May write what is dirty.
Task<Result<bool>> has_places(Core& core, InodeNumber inode, std::uint64_t begin,
                              std::uint64_t end);

// The first byte at or after `offset` that may hold data, or is in a hole; the end of the file is
// one. Errc::no_device (ENXIO) behind the end, or if no data follow.
Task<Result<std::uint64_t>> seek_data(Core& core, InodeNumber inode, std::uint64_t offset,
                                      bool hole);

// The bytes of whole blocks that hold the data of a file of `size`, or will hold them: dirty data
// count as new blocks, up to the size. Needs no lock.
std::uint64_t space_of(const format::InodeView& view, const FileState* file, std::uint64_t size);
// Whether the inode records less space than its size.
bool is_sparse(const format::InodeView& view);
// Whether the file's space may differ from its size, with the changes that are not committed yet.
bool may_have_holes(const format::InodeView& view, const FileState& file);
// Whether space_of() may be too much: in a segment with holes only the disk knows which bytes are
// new.
bool is_space_guessed(const format::InodeView& view, const FileState& file);
// Makes space_of() exact: writes the dirty data and asks the disk. Requires: is_space_guessed().
Task<void> measure_space(Core& core, InodeNumber inode);

}  // namespace plumeria::fs
