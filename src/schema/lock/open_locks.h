// The numbers of the locks of LockClass::open. Each inode has an open lock. A directory also has a
// location lock, and a regular file a listener lock (docs/design/namespace.md, "Held inodes",
// "Renamed directories" and "Notices"). The number of the open lock is the inode number, and those
// of the others have one of these bits set as well.
#pragma once

#include <cstdint>

#include "schema/lock/name.h"

namespace plumeria::lock {

constexpr std::uint64_t location_lock_bit = 1ull << 63, listener_lock_bit = 1ull << 62;

// The lock of the inode to which a lock of this class belongs.
constexpr LockName inode_lock_of(LockName name) {
  return {LockClass::inode, name.number & ~(location_lock_bit | listener_lock_bit)};
}

constexpr LockName listener_lock_of(std::uint64_t inode) {
  return {LockClass::open, inode | listener_lock_bit};
}
constexpr bool is_listener_lock(LockName name) {
  return name.lock_class == LockClass::open && (name.number & listener_lock_bit) != 0;
}

}  // namespace plumeria::lock
