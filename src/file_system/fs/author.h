// Identifies the author of a change, which is the process that made it, and the kind of the change.
// If the change is lost before it is durable, the mount uses them to report the loss to that
// process (docs/design/leases.md, "Who hears of a loss").
#pragma once

#include <compare>
#include <cstdint>

namespace plumeria::fs {

// The kernel layer (node/fuse) fills in an Author. The file system only stores and compares
// authors. A take-over sends them to the next daemon, which may be of another version, so the
// fields must never change.
struct Author {
  // The process id, or 0 if the daemon cannot see the caller, as from another PID namespace.
  std::uint32_t process = 0;
  // These two are set only if `process` is 0, and then stand in for it. `uid` is the caller's user.
  // `lock_owner` is the number by which FUSE identifies the caller's table of file descriptors.
  // Only some requests carry that number, and for the others it is 0.
  std::uint32_t uid = 0;
  std::uint64_t lock_owner = 0;
  // The id of the process group, if `process` is set. It is 0 if the daemon cannot see the group.
  std::uint64_t group = 0;

  void fields(auto& wire) {
    wire(process, uid);
    wire(process != 0 ? group : lock_owner);
  }
  friend auto operator<=>(const Author&, const Author&) = default;
};

enum class ChangeKind : std::uint8_t {
  names,       // of directory entries: create, link, unlink, rename and the like
  attributes,  // mode, owner, times and extended attributes
  write,
  durable_write,  // with O_SYNC or O_DSYNC
  truncation,
  allocation,  // fallocate(2)
};

}  // namespace plumeria::fs
