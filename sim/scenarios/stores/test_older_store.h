// For tests: a store as an older program, which lacked a feature, would have made it.
#pragma once

#include <cstdint>

#include "runtime/base/check.h"
#include "schema/format/layout.h"
#include "schema/format/superblock.h"
#include "sim/cluster/cluster.h"

namespace plumeria::sim {

// Mounts the store anew, without these features. Requires: an embedded mount that is up, and has
// made no use of them.
inline void make_older(Cluster& cluster, std::uint64_t features) {
  CHECK(cluster.stop_mount(0).has_value());
  const disk::Address place{disk::Segment{format::superblock_segment}, 0};
  auto superblock = format::decode_superblock(cluster.disk().peek(place, format::block_size));
  CHECK(superblock.has_value());
  superblock->features &= ~features;
  superblock->has_spare = false;
  cluster.disk().poke(place, format::encode_superblock(*superblock));
  cluster.start();
}

}  // namespace plumeria::sim
