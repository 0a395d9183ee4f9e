#include "runtime/base/checksum.h"

#include <xxhash.h>

namespace plumeria {

std::uint64_t checksum(ByteView bytes, std::uint64_t seed) {
  return XXH3_64bits_withSeed(bytes.data(), bytes.size(), seed);
}

}  // namespace plumeria
