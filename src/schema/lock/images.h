// Copies of the metadata blocks under a lock, which travel with it so that its next holder need not
// read them (docs/design/locks.md, "Images"). Plain values. Lock servers do not look into a block.
#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

#include "runtime/base/bytes.h"
#include "schema/lock/name.h"

namespace plumeria::lock {

constexpr std::size_t image_size_max = 4096;  // bytes
constexpr std::size_t images_max = 8;         // of one lock

struct BlockImage {
  std::uint64_t segment = 0, number = 0;
  Bytes start;  // The rest of the block is zeros.
  void fields(auto& wire) {
    wire(segment, number);
    wire.blob(start);
    wire.require(start.size() <= image_size_max);
  }
  friend bool operator==(const BlockImage&, const BlockImage&) = default;
};

struct Images {
  LockName name;
  std::uint64_t fence = 0;  // of the grant that is being released, or being made
  std::vector<BlockImage> blocks;
  void fields(auto& wire) {
    wire(name, fence, blocks);
    wire.require(fence != 0 && blocks.size() <= images_max);
  }
  friend bool operator==(const Images&, const Images&) = default;
};

}  // namespace plumeria::lock
