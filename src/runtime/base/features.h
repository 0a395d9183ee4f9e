// The feature bits by which programs of different versions work together (docs/design/versions.md).
// Each connection's handshake tells the peer's bits. A bit never changes its meaning.
//
// A new bit is a constant here, which is added to `own_features`. If all mounts must understand it,
// it is added to `store_features` too.
#pragma once

#include <cstdint>

namespace plumeria {

using FeatureBits = std::uint64_t;

// The ten bits of version 1.2, the oldest one with which this program works. The handshake refuses
// a program that lacks one, so no other code asks for them.
constexpr FeatureBits oldest_features = 0x3ff;
// Those of them that `plumeria upgrade` of version 1.2 records in the view.
constexpr FeatureBits oldest_store_features = 0x36;
// The one of those that a store which version 1.2 has made gets with its first quota.
constexpr FeatureBits feature_quotas = 4;

// A lease that has run out lasts until it is wanted, and its file locks can be reclaimed.
constexpr FeatureBits feature_silent_leases = 0x400;
// The disk's usage includes the inodes of its host.
constexpr FeatureBits feature_host_inodes = 0x800;
// A daemon answers questions about the progress of scrubs and walks. As a store feature, it lets a
// directory's snapshots have the format for many files, and says that a pool's writers set stamps.
constexpr FeatureBits feature_large_stores = 0x1000;

constexpr FeatureBits own_features =
    oldest_features | feature_silent_leases | feature_host_inodes | feature_large_stores;
// The bits that `mkfs` and `plumeria upgrade` make a store require of its mounts and lock servers.
constexpr FeatureBits store_features = oldest_store_features | feature_large_stores;

constexpr bool has_all(FeatureBits bits, FeatureBits wanted) { return (bits & wanted) == wanted; }
static_assert(has_all(own_features, store_features));

}  // namespace plumeria
