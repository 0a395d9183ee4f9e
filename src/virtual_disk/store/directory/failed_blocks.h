// Makes a host file readable again after the host's disk has refused new blocks of it.
//
// If the first write of a block fails, ext4 of recent kernels keeps listing the block as a delayed
// allocation. Once its page has left the cache, every read of it fails with EIO, even when the disk
// works again, until ext4 is mounted anew. A log or a region with such a block cannot be replayed.
//
// Threads  Any; the call blocks.
#pragma once

#include <string>

namespace plumeria::stores {

// Turns those blocks into holes, which is what they would be after a power cut. It touches no block
// that can be read or has ever reached the disk, and no file outside of ext4. After an error the
// blocks stay unreadable. Requires: nobody writes to the file meanwhile.
void discard_failed_blocks(const std::string& path);

}  // namespace plumeria::stores
