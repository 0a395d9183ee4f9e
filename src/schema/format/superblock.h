// The superblock: the parameters of a store, written by mkfs (docs/reference/format.md,
// "Superblock").
//
//  32  u32 format_version        readers refuse another one
//  36  u32 inode_size            bytes; 0 without feature_small_inodes
//  40  u64 features              bits; a reader refuses those that it does not know
//  48  u64 log_size              bytes of each slot's log
//  56  u64 lease_milliseconds
//  64  u64 hash_seed             of directory cookies
//  72  i64 created               ns since 1970-01-01 UTC
//  80  u8[16] uuid
//  96  u8 label length, then up to 63 bytes of label
// 160  u8 has_spare              1: these very bytes are also at spare_superblock_id
// 161  u8 upgrades_on_demand     only for version 1.2, and otherwise kept as it is
// 162  u8 is_redacted            1: of a stream that leaves unused bytes out, or of its receiver
#pragma once

#include <array>
#include <cstdint>
#include <string>

#include "runtime/base/bytes.h"
#include "runtime/base/result.h"
#include "schema/format/block.h"
#include "schema/format/geometry.h"

namespace plumeria::format {

constexpr std::uint32_t format_version = 1;
// Symbolic links may have targets that do not fit into their inode.
constexpr std::uint64_t feature_long_links = 1;
// Log records may hold data of small files.
constexpr std::uint64_t feature_logged_data = 2;
// Inodes take less than a block.
constexpr std::uint64_t feature_small_inodes = 4;
// Extended attributes may take more than one block.
constexpr std::uint64_t feature_xattr_chains = 8;
// Log records may hold any bytes of files.
constexpr std::uint64_t feature_data_ranges = 16;
// Inodes may be charged to the accounts of quotas.
constexpr std::uint64_t feature_accounts = 32;
// Inodes may have expected data (format/expected_data.h). A program that changed files without
// updating those would make sound files look damaged.
constexpr std::uint64_t feature_expected_data = 64;
// Inodes may be charged for their blocks of metadata, the sums of quotas may exceed 64 bits, and
// orphan lists may name tails. Without it, inodes may lack what an offline upgrade adds.
constexpr std::uint64_t feature_charged_blocks = 128;
// The table of access times is not empty. Only a stream and what is restored say so.
constexpr std::uint64_t feature_access_times = 256;
// What this program may write into any store that it accepts, whatever the superblock says.
constexpr std::uint64_t basic_features =
    feature_long_links | feature_logged_data | feature_xattr_chains | feature_data_ranges |
    feature_accounts | feature_expected_data | feature_charged_blocks;
constexpr std::uint64_t known_features =
    basic_features | feature_small_inodes | feature_access_times;
constexpr std::size_t label_max = 63;

struct Superblock {
  std::uint64_t features = 0;
  std::uint64_t log_size = 0;  // bytes
  std::uint64_t lease_milliseconds = 0;
  std::uint64_t hash_seed = 0;
  std::int64_t created = 0;
  std::array<std::uint64_t, 2> uuid{};
  std::string label;
  Geometry geometry;
  bool has_spare = false;
  bool upgrades_on_demand = false;
  bool is_redacted = false;
};

constexpr BlockId superblock_id{superblock_segment, 0};
constexpr BlockId spare_superblock_id{spare_superblock_segment, 0};

Bytes encode_superblock(const Superblock& superblock);  // sealed
// Errc::not_a_store for a block of zeros, Errc::corrupt for a damaged one, and Errc::version for a
// format version or a feature that this program does not know.
Result<Superblock> decode_superblock(ByteView block);

}  // namespace plumeria::format
