// What a scrub has found. The store keeps that of its last scrub, as JSON in a register.
//
// Threads  The executor's.
// Errors   Those of the disk.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "runtime/base/time.h"
#include "runtime/json/json.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::admin {

// Where a scrub is that has not come to its end. The next one goes on from there.
struct UnfinishedScrub {
  WallTime updated{};
  Duration duration{};  // that the scrubs so far have taken
  bool reads_data = false;
  std::uint64_t inode = 0, offset = 0, bytes = 0;  // as in fsck::ScrubPosition
  std::vector<std::uint64_t> unreadable;           // likewise
  std::uint64_t bytes_total = 0;                   // about; 0 if it reads no data
  void json_fields(json::Coder coder);
};

struct ScrubResult {
  WallTime finished{};  // 0: none has finished, and only `unfinished` counts
  Duration duration{};
  std::uint64_t files = 0;
  std::optional<std::uint64_t> bytes;  // of file data; nothing if it has read only metadata
  std::uint64_t unreadable = 0, damaged = 0;
  std::uint64_t doubtful = 0;  // Ignored; no key is ever taken out of the JSON.
  std::optional<UnfinishedScrub> unfinished = std::nullopt;  // a later one
  bool has_checksums = false;  // The storage below the store would refuse to read a changed bit.

  // "clean", "readable, not verified", or "2 unreadable, 1 damaged".
  std::string verdict() const;
  void json_fields(json::Coder coder);
};

// Returns nothing if the store was never scrubbed.
Task<Result<std::optional<ScrubResult>>> read_scrub_result(disk::VirtualDisk& disk);
// Durable on return. It takes ScrubResult::has_checksums from `disk`.
Task<Status> write_scrub_result(disk::VirtualDisk& disk, ScrubResult result,
                                lock::LeaseNumber lease);

}  // namespace plumeria::admin
