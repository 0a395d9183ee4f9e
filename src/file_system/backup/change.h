// What a stream carries and a restore applies: new contents for ranges of the virtual disk.
//
// Only the segments that hold the file system's contents are copied. Logs are not, because a
// snapshot is copied as it is after their replay. Nor are the superblocks, because each store has
// its own.
#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <vector>

#include "runtime/base/bytes.h"
#include "runtime/base/number.h"
#include "runtime/base/rights.h"
#include "schema/format/layout.h"
#include "virtual_disk/disk/disk.h"
#include "virtual_disk/disk/restore_mark.h"

namespace plumeria::backup {

constexpr std::uint64_t change_data_max = 1u << 20;  // bytes

struct Change {
  disk::SegmentRange range;
  SharedBytes data;  // as long as the range; empty: the range becomes a hole
};

// How much is written. The regions count apart, because a store keeps room to copy them.
struct Amount {
  std::uint64_t bytes = 0;
  std::uint64_t region_bytes = 0;  // those of `bytes` that are not in data segments

  void add(disk::Segment segment, std::uint64_t length) {
    bytes += length;
    if (!format::is_data_segment(raw(segment))) region_bytes += length;
  }
};

constexpr bool holds_contents(disk::Segment segment) {
  if (segment == disk::restore_reserve_segment) return false;
  const std::uint64_t number = raw(segment);
  const bool is_region = number >= format::alloc_group_segment && number <= format::small_segment;
  const bool is_orphan_list = number >= format::orphan_segment_base &&
                              number < format::orphan_segment_base + format::slot_limit;
  const bool is_of_quotas = number == format::account_segment || format::is_ledger_segment(number);
  return is_region || is_orphan_list || is_of_quotas || format::is_access_segment(number) ||
         format::is_data_segment(number);
}

// Appends to `revoked` those of `more` that it lacks.
inline void add_revoked(std::vector<CertificateId>& revoked,
                        const std::vector<CertificateId>& more) {
  for (const CertificateId one : more) {
    if (!std::ranges::contains(revoked, one)) revoked.push_back(one);
  }
}

// Is told now and then how many bytes have been dealt with so far. May be empty.
using Progress = std::function<void(std::uint64_t bytes)>;
// Is told of each answer of the store, which shows progress before any bytes flow. May be empty.
using Activity = std::function<void()>;

}  // namespace plumeria::backup
