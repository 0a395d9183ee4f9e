// The version table, which exposes lost writes (docs/reference/format.md, "Version table").
//
// A disk that drops a write leaves an older block with a good checksum. So the version of each
// metadata block is recorded a second time, in another segment. For a log, log_version() of its
// header is recorded as the version of its block 0.
//
// Invariant  An entry is a lower bound: a version is recorded only when no crash can take it back.
//            An entry that is missing, old, damaged or unreadable therefore never makes a good
//            block look bad, and the table needs neither a lock nor a log.
// Threads    The executor's.
// Errors     Those of the disk.
#pragma once

#include <absl/container/btree_map.h>

#include <cstdint>
#include <vector>

#include "runtime/base/world.h"
#include "schema/format/block.h"
#include "virtual_disk/disk/disk.h"
#include "virtual_disk/disk/write_and_flush.h"

namespace plumeria::wal {

constexpr disk::Segment version_table_segment{format::version_segment};
// The number of entries in one page of the table. A page is for consecutive blocks, from a multiple
// of this number on.
constexpr std::uint64_t versions_per_page = 512;

using Versions = absl::btree_map<format::BlockId, std::uint64_t>;

// Returns the entries of `count` consecutive blocks, with 0 where there is none, or where the disk
// refuses to read it.
Task<Result<std::vector<std::uint64_t>>> read_versions(disk::VirtualDisk& disk,
                                                       format::BlockId first, std::uint64_t count);

// Reads the whole table, in the order of its pages. Borrows the disk.
class VersionTableReader {
 public:
  explicit VersionTableReader(disk::VirtualDisk& disk) : disk_(disk) {}
  // Returns the next entries, which may be none. Requires: !has_ended().
  Task<Result<Versions>> next();
  bool has_ended() const { return has_ended_; }
  // Whether next() has returned this block's entry, if there is one.
  bool has_passed(format::BlockId id) const;

 private:
  disk::VirtualDisk& disk_;
  std::uint64_t offset_ = 0;
  bool has_ended_ = false;
};

// Returns the writes that write_versions() would make, for a caller that sends them itself.
std::vector<disk::Write> version_writes(const Versions& versions);
// Sets entries, without a flush. Blocks that have no place in the table are ignored.
Task<Status> write_versions(Executor& executor, disk::VirtualDisk& disk, Versions versions,
                            lock::LeaseNumber lease);
// Like write_versions(), but leaves higher entries alone. It is for callers that do not hold the
// blocks' locks.
Task<Status> raise_versions(Executor& executor, disk::VirtualDisk& disk, Versions versions,
                            lock::LeaseNumber lease);

// Errc::corrupt if the block has lost a write. `found` is the version in the block, and `recorded`
// its entry in the table.
Status check_version(format::BlockId id, std::uint64_t found, std::uint64_t recorded);

}  // namespace plumeria::wal
