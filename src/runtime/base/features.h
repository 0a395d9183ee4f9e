// The feature bits by which programs of different versions work together (docs/design/versions.md).
// Each connection's handshake tells the peer's bits. A bit never changes its meaning.
#pragma once

#include <cstdint>

namespace plumeria {

using FeatureBits = std::uint64_t;

// Delegations, images, retained data and batches of writes. Clients require it of their servers.
constexpr FeatureBits feature_base = 1;
// Store features, and the take-over of mounts. Clients require it of their servers too.
constexpr FeatureBits feature_1_0 = 2;
// Quotas: ids in inodes, accounts, ledgers, and their locks.
constexpr FeatureBits feature_quotas = 4;
// A fence on a pool raises the snapshot sequence, and lock messages count the recoveries.
constexpr FeatureBits feature_fence_sequence = 8;

// Missing data are noticed: inodes have expected data, and the disk has read_stored().
constexpr FeatureBits feature_missing_data = 16;
// Quotas charge the blocks of directories and extended attributes, their sums may exceed 64 bits,
// and orphan lists name the tails of files.
constexpr FeatureBits feature_full_charges = 32;
// The coordinator understands the item lock::Waiting.
constexpr FeatureBits feature_waiting = 64;
// The disk server has the operation write_in_order.
constexpr FeatureBits feature_ordered_batch = 128;
// The coordinator counts the inodes for statfs(2): the items lock::CountInodes and InodesCounted.
constexpr FeatureBits feature_inode_count = 256;
// Mounts send change records, and the coordinator forwards them (lock/change_record.h).
constexpr FeatureBits feature_change_records = 512;

constexpr FeatureBits own_features =
    feature_base | feature_1_0 | feature_quotas | feature_fence_sequence | feature_missing_data |
    feature_full_charges | feature_waiting | feature_ordered_batch | feature_inode_count |
    feature_change_records;
// The bits that `plumeria upgrade` makes a store require of its mounts and lock servers.
constexpr FeatureBits store_features =
    feature_1_0 | feature_quotas | feature_missing_data | feature_full_charges;

constexpr bool has_all(FeatureBits bits, FeatureBits wanted) { return (bits & wanted) == wanted; }
static_assert(has_all(own_features, store_features));

}  // namespace plumeria
