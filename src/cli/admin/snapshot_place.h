// Finds where a store's snapshots are, whether the user has named the store, a mount of it,
// or the address of its server.
#pragma once

#include <string>

#include "access/runtime.h"
#include "base/result.h"

namespace plumeria::cli {

struct SnapshotPlace {
  enum class Kind {
    mount_of_store,  // an embedded mount, whose daemon makes the snapshots
    server,
    unused_store,  // a directory that nobody holds
    pool,
  };
  // Where a command gets the store's disk and a lease from.
  Target target() const;

  Kind kind{};
  std::string text;     // the store's path or URL, or the server's address
  std::string address;  // where snapshots are read; empty for an unused store and a pool
};

// Errc::invalid for a mounted snapshot, or a directory within a mount. For the mount of a pool,
// this process adopts the mount's way to the cluster (access/pool/ceph_access.h), and for the mount of
// a server its certificate (access/identity.h).
Result<SnapshotPlace> find_snapshot_place(const std::string& text);

}  // namespace plumeria::cli
