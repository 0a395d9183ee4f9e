// The disk as a scrub reads it: at a limited rate, and past what cannot be read.
//
// An unreadable page is added to failures(), and is returned as bytes that pass no checksum
// (disk/unreadable.h). The check therefore treats it as damaged, and goes on. If the disk cannot
// list the extents of a data segment, the whole rest of that segment is added to failures().
//
// Ownership  Borrows the disk below.
// Threads    The executor's.
// Errors     The other errors of the disk below.
#pragma once

#include <cstdint>
#include <optional>
#include <utility>

#include "runtime/base/world.h"
#include "virtual_disk/disk/forwarding_disk.h"
#include "virtual_disk/disk/unreadable.h"

namespace plumeria::fsck {

class ScrubDisk final : public disk::ForwardingDisk {
 public:
  // `rate` is in bytes a second, and 0 means no limit. failures() begins with `known`, the ranges
  // that the caller has already failed to read.
  ScrubDisk(World world, disk::VirtualDisk& disk, std::uint64_t rate, disk::ReadFailures known)
      : ForwardingDisk(disk),
        world_(world),
        rate_(rate),
        paid_until_(world.clock.now()),
        failures_(std::move(known)) {}

  const disk::ReadFailures& failures() const { return failures_; }

  Task<Result<Bytes>> read(disk::Address from, std::uint64_t length) override {
    return read_snapshot(live, from, length);
  }
  Task<Result<std::optional<disk::Extent>>> next_extent(disk::Segment segment,
                                                        std::uint64_t from) override {
    return next_snapshot_extent(live, segment, from);
  }
  // This read is limited by the rate too, but returns its errors instead of recording them.
  Task<Result<Bytes>> read_stored(disk::SnapshotId id, disk::Address from,
                                  std::uint64_t length) override;
  Task<Result<Bytes>> read_snapshot(disk::SnapshotId id, disk::Address from,
                                    std::uint64_t length) override;
  Task<Result<std::optional<disk::Extent>>> next_snapshot_extent(disk::SnapshotId id,
                                                                 disk::Segment segment,
                                                                 std::uint64_t from) override;

 private:
  static constexpr disk::SnapshotId live = disk::SnapshotId::none;

  Task<void> pace(std::uint64_t bytes);

  const World world_;
  const std::uint64_t rate_;
  TimePoint paid_until_;  // when the reads so far are within the rate
  disk::ReadFailures failures_;
};

}  // namespace plumeria::fsck
