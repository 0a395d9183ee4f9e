// Prints the logs of a store as text or JSON, for `plumeria logdump`.
//
// Requires  Nobody uses the store. Records appended meanwhile would look like damage.
// Memory    The records of one chunk (1 MiB), whatever the size of the log.
// Errors    Those of reading the disk. A damaged log is no error: the damage is part of the
//           output, and the other logs are still printed.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>

#include "runtime/base/coro/task.h"
#include "runtime/base/result.h"
#include "runtime/base/world.h"
#include "schema/format/block.h"
#include "schema/format/superblock.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::cli {

// One block, or all blocks of a segment.
struct BlockFilter {
  std::uint64_t segment = 0;
  std::optional<std::uint64_t> number;

  bool matches(format::BlockId id) const {
    return id.segment == segment && (!number || *number == id.number);
  }
};
// Parses "inode:17", "alloc-group:3", "directory:5", "account:1", or "ledger:2" or "orphans:2" of a
// slot. Anything else is Errc::invalid.
Result<BlockFilter> parse_block_filter(const std::string& text);

struct LogDumpOptions {
  std::string store;                  // its name in the output
  std::optional<std::uint32_t> slot;  // only this log
  std::optional<BlockFilter> block;   // only records that change it, and only that change
  bool json = false;
  bool ranges = false;  // also print the bytes that deltas replace
};

struct LogDumpReport {
  std::uint64_t logs = 0;     // with records or damage
  std::uint64_t damaged = 0;  // logs with damage, of whatever kind
};

// Passes the output to `print`, a part at a time.
Task<Result<LogDumpReport>> dump_logs(World world, disk::VirtualDisk& disk,
                                      format::Superblock superblock, LogDumpOptions options,
                                      std::function<void(std::string_view)> print);

}  // namespace plumeria::cli
