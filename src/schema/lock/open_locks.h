// The numbers of the locks of LockClass::open. An inode has two such locks: its open lock and, for
// a directory, its location lock (docs/design/namespace.md, "Held inodes" and "Renamed
// directories"). The number of the open lock is the inode number, and that of the location lock has
// location_lock_bit set as well.
#pragma once

#include <cstdint>

#include "schema/lock/name.h"

namespace plumeria::lock {

constexpr std::uint64_t location_lock_bit = 1ull << 63;

// The lock of the inode to which an open lock or a location lock belongs.
constexpr LockName inode_lock_of(LockName name) {
  return {LockClass::inode, name.number & ~location_lock_bit};
}

}  // namespace plumeria::lock
