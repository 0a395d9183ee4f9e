// Works around a behaviour of ext4 that leaves a host file unreadable after a write error.
//
// If the host's disk fails the first write of a newly allocated block, ext4 of recent kernels goes
// on listing the block as a delayed allocation. Once the block's page has left the page cache,
// every read of the block fails with EIO. That lasts until ext4 is mounted again, even if the disk
// has recovered. If the block is in a log, or in metadata that a log changes, the log cannot be
// replayed.
//
// Threads  Any. The call blocks.
#pragma once

#include <string>

namespace plumeria::stores {

// Punches a hole for each block of the file at `path` that is listed as a delayed allocation and
// fails to read with EIO. A power cut would have left the same holes. Blocks that are readable, or
// have ever reached the disk, are not touched, and neither are files on other file systems. Errors
// are not reported; the blocks then stay unreadable. Requires: nobody writes to the file meanwhile.
void discard_failed_blocks(const std::string& path);

}  // namespace plumeria::stores
