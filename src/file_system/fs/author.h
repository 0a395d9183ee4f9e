// Who has made a change, and of what kind it was, so that its loss can be reported to the right
// process (docs/design/leases.md, "Who hears of a loss").
#pragma once

#include <compare>
#include <cstdint>

namespace plumeria::fs {

// The kernel layer fills this in, and the file system only compares it. The fields are frozen,
// because a take-over passes them on.
struct Author {
  std::uint32_t process = 0;  // 0: the daemon cannot see the caller
  // Only for a caller that cannot be seen: its user, and the kernel's name for its table of file
  // descriptors, which is 0 unless the request has it.
  std::uint32_t uid = 0;
  std::uint64_t lock_owner = 0;

  void fields(auto& wire) { wire(process, uid, lock_owner); }
  friend auto operator<=>(const Author&, const Author&) = default;
};

enum class ChangeKind : std::uint8_t {
  names,
  attributes,  // mode, owner, times and extended attributes
  write,
  durable_write,  // with O_SYNC or O_DSYNC
  truncation,
  allocation,  // fallocate(2)
};

}  // namespace plumeria::fs
