// One log record: an atomic metadata change, as a list of changes of single blocks
// (docs/reference/format.md, "Log").
//
//   record  change...                          without a count: a record ends where its bytes end
//   change  0  u64 segment, 8 u64 number       the block
//          16  u64 version                     of the block after the change
//          24  u16 kind                        ChangeKind
//          26  u16 payload length, then the payload
//
// An image is the block in its on-disk form without its zero tail, its checksum field zero. It
// applies to whatever the block was. A delta is a list of {u16 offset, u16 length, bytes}; it
// applies only to the version right before its own, and never touches the version and the checksum
// (bytes 8 to 23): apply_change() sets the version, seal() the checksum.
//
// A "data" change is the whole content of a newly allocated small block, without its zero tail. A
// "data range" is a u16 offset and new bytes for a small block or a page of a data segment. A
// "data in place" change says that the data of earlier records are durable in their blocks
// (docs/design/log.md, "Data in the log").
//
// Ownership  A Change borrows the record's bytes.
// Threads    Any; this header has only values and pure functions.
#pragma once

#include <cstdint>
#include <utility>
#include <vector>

#include "runtime/base/bytes.h"
#include "runtime/base/result.h"
#include "schema/format/block.h"

namespace plumeria::format {

enum class ChangeKind : std::uint16_t {
  image = 1,
  delta = 2,
  data = 3,
  data_in_place = 4,
  data_range = 5
};
constexpr bool is_file_data(ChangeKind kind) {
  return kind == ChangeKind::data || kind == ChangeKind::data_range;
}

constexpr std::size_t change_header_size = 28;
constexpr std::size_t change_size_max = change_header_size + block_size;
// No data range ends beyond this offset. A replay writes whole blocks, and the last block of a
// segment is one byte short.
constexpr std::uint64_t data_range_limit = (std::uint64_t{1} << 63) - block_size;

// What a record of `blocks` changes can need at most: for reservations.
constexpr std::uint64_t record_size_bound(std::uint64_t blocks) { return blocks * change_size_max; }
// What add_data_range() needs at most for so many bytes.
constexpr std::uint64_t data_range_size_bound(std::uint64_t bytes) {
  return bytes + (bytes / block_size + 2) * (change_header_size + sizeof(std::uint16_t));
}

struct Change {
  BlockId block;
  // The block's version after the change. For data it is 0. For "data in place" it is the number of
  // the last record whose data are in place.
  std::uint64_t version = 0;
  ChangeKind kind{};
  ByteView payload;
};

// Collects the changes of one transaction.
class RecordBuilder {
 public:
  // `block` has its new content and version; its checksum does not matter.
  void add_image(BlockId id, ByteView block);
  // Adds the bytes in which `after` differs from `before`, or an image of `after` if that is
  // shorter. Requires: the version of `after` follows that of `before`.
  void add_delta(BlockId id, ByteView before, ByteView after);
  // Adds the content of the small block `number`.
  void add_data(std::uint64_t number, ByteView block);
  // Adds file data at a byte offset of their segment, as one change for each block.
  void add_data_range(std::uint64_t segment, std::uint64_t offset, ByteView data);
  // Adds the declaration that the data of all records up to number `last` are durable in their
  // blocks.
  void add_data_in_place(std::uint64_t last);

  std::size_t size() const { return bytes_.size(); }
  bool empty() const { return bytes_.empty(); }
  ByteView view() const { return bytes_; }
  // The record; the builder is empty again.
  Bytes take() { return std::exchange(bytes_, {}); }
  void clear() { bytes_.clear(); }  // keeps the memory

 private:
  std::size_t begin_change(BlockId id, std::uint64_t version, ChangeKind kind);
  void end_change(std::size_t at);

  Bytes bytes_;
};

// The changes of a record, each checked as far as that is possible without its block:
// apply_change() of them cannot reach beyond a block. Errc::corrupt says what is wrong with the
// record.
Result<std::vector<Change>> decode_record(ByteView record);

// The ranges that a delta replaces, in ascending order. They borrow from the change. Requires: a
// delta of decode_record(), or a data range.
struct DeltaRange {
  std::size_t offset = 0;  // in the block
  ByteView bytes;
};
std::vector<DeltaRange> delta_ranges(const Change& change);

// Makes `block` (block_size bytes) what it was after the change, but for its checksum. Requires: a
// change of decode_record(), not "data in place"; for a delta, a block of the version before.
void apply_change(const Change& change, MutableByteView block);

}  // namespace plumeria::format
