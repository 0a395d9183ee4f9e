// The space of a store as users see it: the disk's usage, with the reserve for metadata taken out
// of what is available. The total still includes that reserve.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>

#include "virtual_disk/disk/disk.h"

namespace plumeria::disk {

// Bytes that files may not use: they are for metadata in place, logs of new mounts, and registers.
constexpr std::uint64_t metadata_reserve = 16u << 20;
// After a snapshot, overwriting logs and metadata takes space, because their old contents must be
// copied first. So while a directory store has snapshots, it subtracts the space of all segments
// other than data segments from Usage::available, but at most this many bytes.
constexpr std::uint64_t snapshot_reserve_max = 512u << 20;

struct Space {
  std::uint64_t total = 0;      // bytes
  std::uint64_t available = 0;  // bytes that files can still take
  std::optional<HostInodes> inodes = std::nullopt;

  // Whether less than the `part`th part is available.
  bool lacks_bytes(std::uint64_t part = 10) const { return available < total / part; }
  bool lacks_inodes(std::uint64_t part = 10) const {
    return inodes && inodes->available < inodes->total / part;
  }
  bool is_nearly_full() const { return lacks_bytes() || lacks_inodes(); }
};

inline Space space_of(const Usage& usage) {
  return {usage.total, usage.available - std::min(usage.available, metadata_reserve), usage.inodes};
}

}  // namespace plumeria::disk
