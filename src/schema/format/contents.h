// What a block of each region must look like inside, beyond its checksum.
#pragma once

#include "runtime/base/bytes.h"
#include "runtime/base/result.h"
#include "schema/format/block.h"

namespace plumeria::format {

// Returns Errc::corrupt, naming the block, if its contents are impossible for its region. Blocks
// that were never written pass. Looks at no other block. Requires: it passed verify().
Status check_contents(ByteView block, BlockId id);

}  // namespace plumeria::format
