// Where everything lies on the virtual disk (docs/reference/format.md, "Address space").
//
// Segment numbers have 64 bits. The low ones are regions that all mounts share, in which a block
// lies at its number times 4 KiB (for inodes see format/geometry.h). Each data segment belongs to
// one file and is never reused.
#pragma once

#include <cstdint>

namespace plumeria::format {

constexpr std::uint64_t block_size = 4096;

constexpr std::uint64_t superblock_segment = 0;
constexpr std::uint64_t alloc_group_segment = 1;  // allocation groups
constexpr std::uint64_t inode_segment = 2;        // inodes; number 0 is never used, 1 is the root
constexpr std::uint64_t directory_segment = 3;    // directory and xattr blocks; 0 is never used
constexpr std::uint64_t small_segment = 4;  // data blocks of small files; number 0 is never used
constexpr std::uint64_t spare_superblock_segment = 5;
constexpr std::uint64_t version_segment = 6;  // the version table (wal/version_table.h)
// Segments 7 and 8 belong to src/file_system/backup and src/file_system/fsck.
constexpr std::uint64_t account_segment = 9;  // accounts of quotas; number 0 is never used
// The two copies of the table of access times (lockd/accesses/access_table.h).
constexpr std::uint64_t access_segment = 10, spare_access_segment = 11;
// Slot s of a mount: its log, its orphan list, and its ledger.
constexpr std::uint64_t log_segment_base = 1ull << 32;
constexpr std::uint64_t orphan_segment_base = 2ull << 32;
constexpr std::uint64_t ledger_segment_base = 3ull << 32;
constexpr std::uint64_t slot_limit = 1ull << 32;
// The number of a data segment consists of this bit, the number of the allocation group that handed
// it out, and its running number there.
constexpr std::uint64_t data_segment_bit = 1ull << 63;
// No running number gets this high. A data segment's number with this bit is that of its length
// table (disk/length_table.h), which the disk treats as another data segment.
constexpr std::uint64_t length_table_bit = 1ull << 38;

constexpr std::uint64_t log_segment(std::uint32_t slot) { return log_segment_base + slot; }
constexpr std::uint64_t orphan_segment(std::uint32_t slot) { return orphan_segment_base + slot; }
constexpr std::uint64_t ledger_segment(std::uint32_t slot) { return ledger_segment_base + slot; }
constexpr bool is_log_segment(std::uint64_t segment) {
  return segment >= log_segment_base && segment < log_segment_base + slot_limit;
}
constexpr bool is_ledger_segment(std::uint64_t segment) {
  return segment >= ledger_segment_base && segment < ledger_segment_base + slot_limit;
}
constexpr bool is_access_segment(std::uint64_t segment) {
  return segment == access_segment || segment == spare_access_segment;
}
constexpr bool is_data_segment(std::uint64_t segment) { return (segment & data_segment_bit) != 0; }
constexpr std::uint64_t length_table_of(std::uint64_t segment) {
  return segment | length_table_bit;
}
constexpr bool holds_file_data(std::uint64_t segment) {
  return is_data_segment(segment) || segment == small_segment;
}

}  // namespace plumeria::format
