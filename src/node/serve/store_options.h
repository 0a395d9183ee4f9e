// The options of a server that its store's superblock decides. A pure function.
#pragma once

#include <chrono>

#include "node/serve/server.h"
#include "schema/format/superblock.h"

namespace plumeria::serve {

inline ServerOptions options_for(const format::Superblock& superblock) {
  return {.lease_duration = std::chrono::milliseconds(superblock.lease_milliseconds),
          .log_size = superblock.log_size,
          .geometry = superblock.geometry};
}

}  // namespace plumeria::serve
