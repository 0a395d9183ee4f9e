// What a block of each region must look like inside, beyond its checksum.
#pragma once

#include "base/bytes.h"
#include "base/result.h"
#include "format/block.h"

namespace plumeria::format {

// Returns Errc::corrupt, naming the block, if its contents are impossible for its region. Blocks
// that were never written pass. Looks at no other block. Requires: it passed verify().
Status check_contents(ByteView block, BlockId id);

}  // namespace plumeria::format
