// Counters and latency histograms of the calls that a mount has answered. These are plain values,
// which can be added up over mounts and subtracted over time.
//
// A call is one request of the kernel. What the kernel answers from its own caches is not counted.
#pragma once

#include <algorithm>
#include <array>
#include <bit>
#include <cstddef>
#include <cstdint>

#include "runtime/base/number.h"
#include "runtime/base/time.h"

namespace plumeria::stats {

enum class Operation : std::uint8_t {
  lookup,
  getattr,
  setattr,
  readlink,
  readdir,
  create,  // also mknod
  mkdir,
  symlink,
  link,
  unlink,
  rmdir,
  rename,
  open,
  close,  // both FLUSH and RELEASE
  read,
  write,
  fallocate,
  seek,
  fsync,
  xattr,
  lock,  // flock and fcntl locks; the latency includes the wait for another owner
  statfs,
  syncfs,
  other,
};
constexpr std::size_t operation_count = raw(Operation::other) + 1;

const char* operation_name(Operation operation);  // as the enumerator is spelt

// Latencies in buckets whose bounds double, from 1 us to 34 s. The last bucket has no bound.
struct Histogram {
  static constexpr std::size_t bucket_count = 27;
  // A bucket counts the latencies up to its bound, and above that of the bucket before it.
  static constexpr Duration upper_bound(std::size_t bucket) {
    return bucket + 1 < bucket_count ? Duration(std::int64_t{1000} << bucket) : Duration::max();
  }

  void add(Duration latency) {
    const auto below = static_cast<std::uint64_t>(std::max<std::int64_t>(latency.count() - 1, 0));
    ++buckets[std::min<std::size_t>(std::bit_width(below / 1000), bucket_count - 1)];
    sum += latency;
  }
  std::uint64_t count() const;
  // Both are zero if the histogram is empty. A quantile is interpolated within its bucket.
  Duration mean() const;
  Duration quantile(double fraction) const;

  Histogram& operator+=(const Histogram& other);
  Histogram& operator-=(const Histogram& earlier);
  friend bool operator==(const Histogram&, const Histogram&) = default;

  std::array<std::uint64_t, bucket_count> buckets{};
  Duration sum{};
};

struct OperationStats {
  Histogram latency;         // of all calls, including those that failed
  std::uint64_t errors = 0;  // replies with an errno, except for lookups of missing names

  friend bool operator==(const OperationStats&, const OperationStats&) = default;
};

struct Activity {
  OperationStats& of(Operation operation) { return operations[raw(operation)]; }
  const OperationStats& of(Operation operation) const { return operations[raw(operation)]; }
  OperationStats of_all() const;

  Activity& operator+=(const Activity& other);
  Activity& operator-=(const Activity& earlier);
  friend bool operator==(const Activity&, const Activity&) = default;

  std::array<OperationStats, operation_count> operations{};
  std::uint64_t bytes_read = 0, bytes_written = 0;
  // The errors that concern an administrator: EIO, and ENOSPC.
  std::uint64_t io_errors = 0, no_space_errors = 0;
};

}  // namespace plumeria::stats
