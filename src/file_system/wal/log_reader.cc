#include "file_system/wal/log_reader.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <optional>
#include <utility>

#include "virtual_disk/disk/unreadable.h"

namespace plumeria::wal {
namespace {

using format::ChunkHeader;
using format::log_header_blocks;
using format::log_ring_start;
using format::log_sector;
using format::LogHeader;

disk::Address address(std::uint32_t slot, std::uint64_t offset) {
  return disk::Address{disk::Segment{format::log_segment(slot)}, offset};
}

// Reads the stream of a log by position, many bytes at a time. An unreadable page is returned as
// disk::filler(), which is no valid chunk. check_readable() tells whether that has happened.
class Window {
 public:
  Window(disk::VirtualDisk& disk, std::uint32_t slot, std::uint64_t ring, std::uint64_t end)
      : disk_(disk), slot_(slot), ring_(ring), end_(end) {}

  // Bytes from `position` on, at least `needed` if the end is not nearer.
  Task<Result<SharedBytes>> at(std::uint64_t position, std::uint64_t needed) {
    needed = std::min(needed, end_ - position);
    if (position < position_ || position + needed > position_ + bytes_.size()) {
      CO_TRY_STATUS(co_await fill(position, needed));
    }
    const std::uint64_t from = position - position_;
    co_return bytes_.slice(from, bytes_.size() - from);
  }
  // The first position in [`position`, `limit`) at which the bytes look like the start of a chunk;
  // if there is none, `limit` or a position beyond it. Holes of the disk are not read.
  Task<Result<std::uint64_t>> find_chunk_start(std::uint64_t position, std::uint64_t limit) {
    while (position < limit) {
      if (position < position_ || position >= position_ + bytes_.size()) {
        CO_TRY(position, co_await skip_hole(position));
        if (position >= limit) break;
      }
      CO_TRY(const SharedBytes bytes, co_await at(position, log_sector));
      for (std::uint64_t from = 0; from < bytes.size(); from += log_sector) {
        if (format::peek_chunk(bytes.view().subspan(from))) co_return position;
        position += log_sector;
      }
    }
    co_return position;
  }
  // Fails with Errc::io if an earlier read has found any of these bytes unreadable.
  Status check_readable(std::uint64_t position, std::uint64_t length) const {
    for (const std::uint64_t end = position + length; position < end; position += log_sector) {
      const disk::Address at = address(slot_, log_ring_start + position % ring_);
      TRY_STATUS(disk::check_readable(failures_, {at.segment, at.offset, at.offset + log_sector}));
    }
    return {};
  }

  std::uint64_t end() const { return end_; }
  std::uint64_t bytes_read() const { return bytes_read_; }

 private:
  static constexpr std::uint64_t first_step = 64u << 10;

  // The next position that may hold data, but no further than the ring's end.
  Task<Result<std::uint64_t>> skip_hole(std::uint64_t position) {
    const disk::Address here = address(slot_, log_ring_start + position % ring_);
    CO_TRY(const auto data, co_await disk_.next_extent(here.segment, here.offset));
    std::uint64_t hole = ring_ - position % ring_;
    if (data) hole = std::min(hole, std::max(data->offset, here.offset) - here.offset);
    co_return position + (hole - hole % log_sector);
  }

  Task<Result<Bytes>> read(std::uint64_t place, std::uint64_t length) {
    return disk::read_past_errors(disk_, address(slot_, log_ring_start + place), length, failures_);
  }

  // Most logs are short, so the first reads are small.
  Task<Status> fill(std::uint64_t position, std::uint64_t needed) {
    const std::uint64_t place = position % ring_;
    const std::uint64_t step =
        std::min(std::max(first_step + bytes_read_, needed), disk::transfer_max);
    const std::uint64_t length = std::min({step, end_ - position, ring_ - place});
    auto head = co_await read(place, length);
    if (!head) co_return fail(std::move(head).error());
    bytes_read_ += length;
    if (length < needed) {  // It goes round the ring's end.
      auto rest = co_await read(0, needed - length);
      if (!rest) co_return fail(std::move(rest).error());
      bytes_read_ += needed - length;
      head->insert(head->end(), rest->begin(), rest->end());
    }
    position_ = position;
    bytes_ = SharedBytes(*std::move(head));
    co_return Status{};
  }

  disk::VirtualDisk& disk_;
  std::uint32_t slot_;
  std::uint64_t ring_, end_;
  std::uint64_t position_ = 0;
  SharedBytes bytes_;
  std::uint64_t bytes_read_ = 0;
  disk::ReadFailures failures_;
};

struct FoundChunk {
  ChunkHeader header;
  SharedBytes bytes;
};

// The whole chunk at `position`, if there is one of this slot.
Task<Result<std::optional<FoundChunk>>> chunk_at(Window& window, std::uint32_t slot,
                                                 std::uint64_t position) {
  std::optional<FoundChunk> none;
  if (position + log_sector > window.end()) co_return none;
  CO_TRY(SharedBytes bytes, co_await window.at(position, log_sector));
  const std::optional<ChunkHeader> unverified = format::peek_chunk(bytes.view());
  if (!unverified || unverified->slot != slot) co_return none;
  if (unverified->size() > bytes.size()) {
    auto whole = co_await window.at(position, unverified->size());
    if (!whole) co_return fail(std::move(whole).error());
    bytes = *std::move(whole);
  }
  const std::optional<ChunkHeader> header = format::decode_chunk(bytes.view());
  if (!header) co_return none;
  std::optional<FoundChunk> chunk = FoundChunk{*header, bytes.slice(0, header->size())};
  co_return chunk;
}

Status visit_records(const FoundChunk& chunk, RecordVisitor& visitor) {
  TRY(const std::vector<ByteView> records, format::chunk_records(chunk.header, chunk.bytes.view()));
  LogRecord record;
  record.number = LogPosition{chunk.header.first};
  record.chunk = chunk.header;
  record.memory = chunk.bytes;
  for (const ByteView bytes : records) {
    record.bytes = bytes;
    TRY_STATUS(visitor(record));
    record.number = next(record.number);
  }
  return {};
}

// Returns whether the log ends in a torn chunk: one that the header's lease began to write at the
// end of the chain, but that is not whole. Fails with Errc::io if the bytes there are unreadable,
// because the log might then go on.
Task<Result<bool>> is_torn_at_end(Window& window, const LogContents& contents) {
  if (contents.end + log_sector > window.end()) co_return false;
  CO_TRY(const SharedBytes bytes, co_await window.at(contents.end, log_sector));
  const std::optional<ChunkHeader> unverified = format::peek_chunk(bytes.view());
  const bool is_torn = unverified && unverified->slot == contents.header.slot &&
                       unverified->lease == contents.header.lease &&
                       unverified->position == contents.end;
  const Status readable =
      window.check_readable(contents.end, is_torn ? unverified->size() : log_sector);
  if (readable) co_return is_torn;
  co_return fail_because(
      Errc::io, absl::StrCat("log of slot ", contents.header.slot, " cannot be read from position ",
                             contents.end, " on (", readable.error().what, ")"));
}

// Follows the chain from the header's start on.
Task<Status> visit_chain(Window& window, LogContents& contents, std::uint64_t ring,
                         RecordVisitor& visitor) {
  const LogHeader& log = contents.header;
  std::uint64_t predecessor = log.predecessor;
  std::uint64_t first = log.first;
  while (true) {
    CO_TRY(const std::optional<FoundChunk> chunk,
           co_await chunk_at(window, log.slot, contents.end));
    if (!chunk) {
      CO_TRY(contents.torn, co_await is_torn_at_end(window, contents));
      break;
    }
    const ChunkHeader& header = chunk->header;
    if (header.lease != log.lease || header.position != contents.end || header.first != first ||
        header.predecessor != predecessor || header.end() > log.start + ring) {
      break;
    }
    CO_TRY_STATUS(visit_records(*chunk, visitor));
    contents.end = header.end();
    contents.records += header.last - header.first + 1;
    ++contents.chunks;
    predecessor = header.checksum;
    first = header.last + 1;
  }
  co_return Status{};
}

// Does this chunk prove that the log is longer than the chain that was found? A crash takes only
// what was not durable yet, and the first header of a lease is durable before its first chunk.
bool proves_damage(const ChunkHeader& chunk, const LogContents& contents) {
  const LogHeader& log = contents.header;
  if (chunk.lease > log.lease) return true;
  return chunk.lease == log.lease && log.state == format::LogState::in_use &&
         chunk.durable > contents.end;
}

Task<Status> look_for_damage(Window& window, const LogContents& contents, std::uint32_t slot,
                             std::uint64_t ring, bool only_near_end) {
  const LogHeader& log = contents.header;
  if (log.state == format::LogState::in_use && log.durable > contents.end) {
    co_return fail(Errc::corrupt,
                   absl::StrCat("log of slot ", slot, " (no valid chunk at position ", contents.end,
                                ", but it was durable to ", log.durable, ")"));
  }
  const std::uint64_t reach = only_near_end ? format::chunk_size_max + log_sector : ring;
  for (std::uint64_t at = contents.end, last_end = at;;) {
    const std::uint64_t limit = std::min(last_end + reach, log.start + ring);
    CO_TRY(at, co_await window.find_chunk_start(at, limit));
    if (at >= limit) break;
    CO_TRY(const std::optional<FoundChunk> chunk, co_await chunk_at(window, slot, at));
    if (!chunk || chunk->header.position % ring != at % ring) {
      at += log_sector;
      continue;
    }
    if (proves_damage(chunk->header, contents)) {
      co_return fail(Errc::corrupt,
                     absl::StrCat("log of slot ", slot, " (no valid chunk at position ",
                                  contents.end, ", but lease ", chunk->header.lease,
                                  " has written on to position ", chunk->header.end(), ")"));
    }
    if (only_near_end && chunk->header.position < at) break;  // It is of an earlier turn.
    at += chunk->header.size();  // What looks like a chunk inside it is a file's data.
    last_end = at;
  }
  co_return Status{};
}

}  // namespace

Task<Result<LogState>> read_log_header(disk::VirtualDisk& disk, std::uint32_t slot) {
  CO_TRY(const Bytes blocks, co_await disk.read(address(slot, 0), log_ring_start));
  LogState state;
  std::optional<Error> first_error;
  bool found = false;
  for (std::uint64_t i = 0; i < log_header_blocks; ++i) {
    const ByteView block = ByteView(blocks).subspan(i * format::block_size, format::block_size);
    auto header = format::decode_log_header(block, format::log_header_block(slot, i));
    if (!header) {
      if (header.error().code != Errc::corrupt || first_error) {
        co_return fail(std::move(header).error());
      }
      first_error = std::move(header).error();
    } else if (!found || header->generation > state.header.generation) {
      if (found && state.header.generation > 0) state.other = state.header;
      state.header = *header;
      found = true;
    } else if (header->generation > 0) {
      state.other = *header;
    }
  }
  if (state.header.generation == 0) {  // never used
    state.header.slot = slot;
  } else if (!first_error && state.header.generation > 1) {
    // The header before was written too, so it cannot be empty.
    const format::BlockId other = format::log_header_block(slot, state.header.generation + 1);
    if (all_zero(ByteView(blocks).subspan(other.offset(), format::block_size))) {
      first_error = Error{Errc::corrupt, absl::StrCat(to_string(other), " (empty)")};
      // If the log's host file or object ends before that header, the ring behind it is lost too.
      // The log would then look empty although it may have had records.
      CO_TRY(const Bytes stored,
             co_await disk.read_stored(disk::SnapshotId::none, address(slot, other.offset()), 1));
      if (stored.empty()) {
        co_return fail(Errc::corrupt, absl::StrCat("log of slot ", slot, " (cut short)"));
      }
    }
  }
  if (state.header.slot != slot) {
    co_return fail(Errc::corrupt, absl::StrCat("log of slot ", slot, " (says that it is of slot ",
                                               state.header.slot, ")"));
  }
  state.other_damaged = first_error.has_value();
  if (first_error) state.damage = first_error->message();
  co_return state;
}

Task<Result<LogContents>> read_log(disk::VirtualDisk& disk, std::uint32_t slot,
                                   std::uint64_t log_size, DamageCheck check,
                                   RecordVisitor visitor) {
  CO_TRY(const LogState state, co_await read_log_header(disk, slot));
  LogContents contents;
  contents.header = state.header;
  contents.end = state.header.start;
  contents.bytes_read = log_ring_start;
  if (state.header.generation != 0 && state.header.log_size != log_size) {
    co_return fail(Errc::corrupt,
                   absl::StrCat("log of slot ", slot, " (made with ", state.header.log_size,
                                " bytes, the store has logs of ", log_size, ")"));
  }
  // A log that was never used has no chunks: if it has, its header is lost.
  const bool in_use = state.header.state == format::LogState::in_use;
  if (!in_use && !state.other_damaged && state.header.generation > 0) co_return contents;

  const std::uint64_t ring = log_size - log_ring_start;
  // No chunk can begin later than one full turn of the ring after the start.
  Window window(disk, slot, ring, state.header.start + ring + format::chunk_size_max);
  if (in_use) CO_TRY_STATUS(co_await visit_chain(window, contents, ring, visitor));
  if (check != DamageCheck::none) {
    const bool only_near_end = check == DamageCheck::near_end && in_use && !state.other_damaged;
    CO_TRY_STATUS(co_await look_for_damage(window, contents, slot, ring, only_near_end));
  }
  contents.bytes_read += window.bytes_read();
  co_return contents;
}

Task<Result<std::optional<LogHeader>>> lost_first_header(disk::VirtualDisk& disk,
                                                         std::uint32_t slot, std::uint64_t log_size,
                                                         lock::LeaseNumber lease) {
  std::optional<LogHeader> header;
  CO_TRY(const LogState state, co_await read_log_header(disk, slot));
  if (!state.other_damaged || state.header.state == format::LogState::in_use) co_return header;
  const std::uint64_t start = state.header.start;
  Window window(disk, slot, log_size - log_ring_start, start + format::chunk_size_max);
  CO_TRY(const std::optional<FoundChunk> chunk, co_await chunk_at(window, slot, start));
  if (!chunk || chunk->header.lease != raw(lease) || chunk->header.position != start ||
      chunk->header.first != 1) {
    co_return header;
  }
  header = state.header;
  ++header->generation;
  header->state = format::LogState::in_use;
  header->lease = raw(lease);
  header->predecessor = chunk->header.predecessor;
  header->first = 1;
  header->log_size = log_size;
  header->durable = start;
  co_return header;
}

Task<Status> rewrite_log_end(disk::VirtualDisk& disk, LogContents read, std::uint32_t slot,
                             std::uint64_t log_size, lock::LeaseNumber lease) {
  const std::uint64_t ring = log_size - log_ring_start;
  const std::uint64_t last = read.end + format::chunk_size_max - log_sector;
  const std::uint64_t offsets[] = {log_ring_start + read.end % ring, log_ring_start + last % ring,
                                   0};
  for (const std::uint64_t offset : offsets) {
    const disk::Address place = address(slot, offset);
    disk::ReadFailures failures;
    CO_TRY(Bytes bytes, co_await disk::read_past_errors(disk, place, log_sector, failures));
    if (!failures.empty()) continue;
    SharedBytes same(std::move(bytes));
    CO_TRY_STATUS(co_await disk.write(place, std::move(same), lease, disk::Durability::retain));
  }
  co_return Status{};
}

Task<Status> mark_empty(disk::VirtualDisk& disk, LogContents read, lock::LeaseNumber lease) {
  LogHeader header = read.header;
  CO_TRY(const LogState now, co_await read_log_header(disk, header.slot));
  if (now.header != header) {
    co_return fail(Errc::mismatch, absl::StrCat("log of slot ", header.slot));
  }
  if (header.state == format::LogState::empty) co_return Status{};
  ++header.generation;
  header.state = format::LogState::empty;
  header.start = read.end;
  header.first = 1;
  const disk::Address to =
      address(header.slot, format::log_header_block(header.slot, header.generation).offset());
  SharedBytes block(format::encode_log_header(header));
  co_return co_await disk.write(to, std::move(block), lease, disk::Durability::retain);
}

}  // namespace plumeria::wal
