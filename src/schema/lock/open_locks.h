// The numbers of the locks of LockClass::open. Each inode has an open lock. A directory also has a
// location lock. A regular file also has a listener lock, and two *use locks*: the runner lock and
// the writer lock (docs/design/namespace.md). The number of the open lock is the inode number, and
// those of the others have one of these bits set as well.
#pragma once

#include <cstdint>

#include "schema/lock/name.h"

namespace plumeria::lock {

constexpr std::uint64_t location_lock_bit = 1ull << 63, listener_lock_bit = 1ull << 62;
constexpr std::uint64_t runner_lock_bit = 1ull << 61, writer_lock_bit = 1ull << 60;

// The lock of the inode to which a lock of this class belongs.
constexpr LockName inode_lock_of(LockName name) {
  return {LockClass::inode, name.number & (writer_lock_bit - 1)};
}

constexpr LockName listener_lock_of(std::uint64_t inode) {
  return {LockClass::open, inode | listener_lock_bit};
}
constexpr bool is_listener_lock(LockName name) {
  return name.lock_class == LockClass::open && (name.number & listener_lock_bit) != 0;
}

constexpr LockName runner_lock_of(std::uint64_t inode) {
  return {LockClass::open, inode | runner_lock_bit};
}
constexpr LockName writer_lock_of(std::uint64_t inode) {
  return {LockClass::open, inode | writer_lock_bit};
}
constexpr bool is_runner_lock(LockName name) {
  return name == runner_lock_of(inode_lock_of(name).number);
}
constexpr bool is_writer_lock(LockName name) {
  return name == writer_lock_of(inode_lock_of(name).number);
}
constexpr bool is_use_lock(LockName name) { return is_runner_lock(name) || is_writer_lock(name); }

// Whether other mounts held a use lock when the inode's lock was granted. It is `unknown` while
// some have yet to report to a lock server that rebuilds its table.
enum class Others : std::uint8_t { none = 0, unknown = 1, some = 2 };
constexpr bool is_known(Others others) { return others <= Others::some; }

struct FileUsers {
  Others runners = Others::none, writers = Others::none;

  void fields(auto& wire) { wire(runners, writers); }
  friend bool operator==(const FileUsers&, const FileUsers&) = default;
};

}  // namespace plumeria::lock
