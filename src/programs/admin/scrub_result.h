// What a scrub has found. The store keeps that of its last scrub, as JSON in a register.
//
// Threads  The executor's.
// Errors   Those of the disk.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "runtime/base/time.h"
#include "runtime/json/json.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::admin {

struct ScrubResult {
  WallTime finished{};
  Duration duration{};
  std::uint64_t files = 0;
  std::optional<std::uint64_t> bytes;  // of file data; nothing if it has read only metadata
  std::uint64_t unreadable = 0, damaged = 0;
  std::uint64_t doubtful = 0;  // Ignored; no key is ever taken out of the JSON.

  // "clean", or "2 unreadable, 1 damaged".
  std::string verdict() const;
  void json_fields(json::Coder coder);
};

// Returns nothing if the store was never scrubbed.
Task<Result<std::optional<ScrubResult>>> read_scrub_result(disk::VirtualDisk& disk);
// Durable on return.
Task<Status> write_scrub_result(disk::VirtualDisk& disk, ScrubResult result,
                                lock::LeaseNumber lease);

}  // namespace plumeria::admin
