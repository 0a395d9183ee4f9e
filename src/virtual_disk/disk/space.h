// The space of a store as users see it: what the disk has, without the reserve for metadata.
#pragma once

#include <algorithm>
#include <cstdint>

#include "virtual_disk/disk/disk.h"

namespace plumeria::disk {

// Bytes that files may not use: they are for metadata in place, logs of new mounts, and registers.
constexpr std::uint64_t metadata_reserve = 16u << 20;
// A disk that reserves space and has snapshots may leave as many bytes out of Usage::available as
// its logs and regions take, up to this limit. They are for copying those before they change.
constexpr std::uint64_t snapshot_reserve_max = 512u << 20;

struct Space {
  std::uint64_t total = 0;      // bytes
  std::uint64_t available = 0;  // bytes that files can still take

  bool is_nearly_full() const { return available < total / 10; }
};

inline Space space_of(const Usage& usage) {
  return {usage.total, usage.available - std::min(usage.available, metadata_reserve)};
}

}  // namespace plumeria::disk
