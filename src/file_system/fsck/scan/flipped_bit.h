// Corrects a metadata block in which exactly one bit is wrong, by trying all 32768 bits.
//
// The 64-bit checksum identifies the bit almost surely: the probability that a wrong one matches is
// 2^-49. This undoes the most common damage at no cost to writes, unlike an error-correcting code
// or a second copy. Only the superblock, on which everything depends, has a spare.
#pragma once

#include <optional>

#include "runtime/base/bytes.h"
#include "schema/format/block.h"

namespace plumeria::fsck {

// Returns the corrected block, or nothing if flipping one bit does not fix it. Takes about 10 ms.
std::optional<Bytes> without_flipped_bit(ByteView block, format::BlockId id);

}  // namespace plumeria::fsck
