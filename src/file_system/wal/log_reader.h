// Reads a log back: for replay, for its next owner, and for people (docs/reference/format.md,
// "Log").
//
// Reading changes nothing and takes no lock. Records that are appended meanwhile may or may not be
// seen.
//
// Threads    The executor's.
// Errors     Errc::corrupt names the damaged log or chunk. Errc::io means that the disk cannot read
//            a header, a chunk, or the place where the next chunk would be. An unreadable page
//            elsewhere in the ring is no error. A torn end, as a crash leaves it, is no error
//            either: the log ends before the torn chunk.
#pragma once

#include <absl/functional/any_invocable.h>

#include <cstdint>
#include <optional>
#include <string>

#include "file_system/wal/log.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/result.h"
#include "schema/format/log_chunk.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::wal {

// A log has two headers, so that one survives if a write of the other is torn. This is the result
// of reading both.
struct LogState {
  format::LogHeader header;  // the one that counts; generation 0: the log was never used
  std::optional<format::LogHeader> other;  // the older one, if it was ever written and is whole
  bool other_damaged = false;  // the other one is not whole: torn by a crash, or damaged
  std::string damage;          // if other_damaged: which block, and what is wrong
};
Task<Result<LogState>> read_log_header(disk::VirtualDisk& disk, std::uint32_t slot);

struct LogRecord {
  LogPosition number{};
  format::ChunkHeader chunk;  // of the chunk that it is in
  ByteView bytes;
  SharedBytes memory;  // owns `bytes`
};
// An error from the visitor ends the reading and becomes its result.
using RecordVisitor = absl::AnyInvocable<Status(const LogRecord&)>;

struct LogContents {
  format::LogHeader header;
  std::uint64_t records = 0, chunks = 0;
  std::uint64_t end = 0;  // byte position after the last chunk; not a LogPosition
  bool torn = false;      // a chunk of this lease was begun there and is not whole
  std::uint64_t bytes_read = 0;
};

// How hard to look for damage. A damaged chunk ends the chain of chunks just as the true end of the
// log does, so only something that was written later can tell the two apart.
enum class DamageCheck : std::uint8_t {
  // Looks through the whole ring for proof that the log went on where the chain of chunks ends.
  // Requires that nobody writes to the log.
  whole_ring,
  // Looks only as far as the chunk after a damaged one could begin, so it misses damage that is
  // longer than a chunk and newer than the header. For snapshots, which are opened again and again.
  near_end,
  none,  // a log in use: what is appended meanwhile would look like proof
};

// Visits the records of one slot's log in their order. `log_size` is that of the store; a log that
// was made with another one is Errc::corrupt.
Task<Result<LogContents>> read_log(disk::VirtualDisk& disk, std::uint32_t slot,
                                   std::uint64_t log_size, DamageCheck check,
                                   RecordVisitor visitor);

// For repair: rebuilds the header with which `lease` took the log over, if that is the damaged one
// of the two. Returns nothing unless the lease's first chunk is there to prove its contents.
Task<Result<std::optional<format::LogHeader>>> lost_first_header(disk::VirtualDisk& disk,
                                                                 std::uint32_t slot,
                                                                 std::uint64_t log_size,
                                                                 lock::LeaseNumber lease);

// Stops the fenced owner of a log on a pool from extending the log, even if Ceph's blocklist is
// cleared (docs/design/pool.md, "If the blocklist is cleared"). `read` is the log's contents. The
// call rewrites three sectors with the bytes that they have: the first one of the header, and those
// where the next chunk would begin and could end. Their objects thereby get the new snapshot
// sequence, and refuse the owner's writes, which carry the old one. Requires: the disk is
// write-through, and the owner has been fenced.
Task<Status> rewrite_log_end(disk::VirtualDisk& disk, LogContents read, std::uint32_t slot,
                             std::uint64_t log_size, lock::LeaseNumber lease);

// Marks the log as empty, which is durable only after a flush. Requires: the records in `read` are
// in place, and a flush has returned since. Errc::mismatch if the log has changed since it was
// read: somebody else has emptied it, and it may have a new owner.
Task<Status> mark_empty(disk::VirtualDisk& disk, LogContents read, lock::LeaseNumber lease);

// What the version table records for a log. The generation alone would not do, because the header
// that empties a log may replace a durable-LSN marker of the same generation.
constexpr std::uint64_t log_version(const format::LogHeader& header) {
  const bool is_emptied = header.generation > 0 && header.state == format::LogState::empty;
  return 2 * header.generation + (is_emptied ? 1 : 0);
}
constexpr bool is_emptied(std::uint64_t log_version) { return log_version % 2 == 1; }

}  // namespace plumeria::wal
