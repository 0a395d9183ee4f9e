// What a mount passes to the one that takes over its kernel connection. The successor is an
// ordinary second mount, so this has no cache, no log and no lock of an inode.
//
// Invariant  Daemons of different versions exchange it, so its fields never change. They need a
//            dialect of base/codec.h that allows long lists.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "file_system/fs/values.h"
#include "runtime/base/result.h"
#include "schema/lock/file_locks.h"
#include "schema/lock/lease.h"

namespace plumeria::mount {

struct Inheritance {
  lock::LeaseNumber predecessor{};
  lock::LeaseNumber successor{};  // none: each has a lock service of its own, as for a snapshot
  bool is_read_only = false;      // whether the predecessor's lease is read-only
  std::vector<fs::Handle> handles;
  std::vector<fs::Loss> losses;       // for which calls on a file still have to fail
  std::optional<Errc> unsynced_loss;  // for which the next sync has to fail
  std::vector<lock::FileLock> file_locks;
  std::vector<std::string> lost_paths;  // as in MountStatus

  void fields(auto& wire) {
    wire(predecessor, successor, is_read_only, handles, losses, unsynced_loss, file_locks,
         lost_paths);
  }
  friend bool operator==(const Inheritance&, const Inheritance&) = default;
};

}  // namespace plumeria::mount
