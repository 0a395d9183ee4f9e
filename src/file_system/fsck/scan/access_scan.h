// Finds the damaged pages of the table of access times (lockd/accesses/access_table.h).
//
// Threads  The executor's.
// Errors   Those of the disk.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "file_system/fsck/scan/store_reader.h"

namespace plumeria::fsck {

// Returns their numbers, in ascending order. `reader` is one of `disk`.
Task<Result<std::vector<std::uint64_t>>> damaged_access_pages(World world, disk::VirtualDisk& disk,
                                                              StoreReader& reader);
std::string access_page_name(std::uint64_t page);  // "access times of inodes 0 to 255"

}  // namespace plumeria::fsck
