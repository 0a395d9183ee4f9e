// Checks the contents of a metadata block against the rules of its region. A good checksum shows
// only that the block is as it was written, and not that its values are possible.
#pragma once

#include "runtime/base/bytes.h"
#include "runtime/base/result.h"
#include "schema/format/block.h"

namespace plumeria::format {

// Returns Errc::corrupt, naming the block, if its contents are impossible for its region. Blocks
// that were never written pass. Looks at no other block. Requires: it passed verify().
Status check_contents(ByteView block, BlockId id);

}  // namespace plumeria::format
