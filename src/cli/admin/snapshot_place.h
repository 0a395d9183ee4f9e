// Finds the process that has a store's snapshots, whether the user has named the store, a mount of
// it, or the address of its server.
#pragma once

#include <string>

#include "base/result.h"

namespace plumeria::cli {

struct SnapshotPlace {
  enum class Kind {
    mount_of_store,  // an embedded mount, whose daemon makes the snapshots
    server,
    unused_store,  // a directory that nobody holds
  };
  Kind kind{};
  std::string text;     // the store's path, or the server's address
  std::string address;  // where snapshots are read; empty for an unused store
};

// Errc::invalid for a mounted snapshot, or a directory within a mount.
Result<SnapshotPlace> find_snapshot_place(const std::string& text);

}  // namespace plumeria::cli
