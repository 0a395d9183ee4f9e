#include "schema/stats/activity.h"

#include <numeric>

namespace plumeria::stats {
namespace {

constexpr std::array operation_names = {
    "lookup",    "getattr", "setattr", "readlink", "readdir", "create", "mkdir",  "symlink",
    "link",      "unlink",  "rmdir",   "rename",   "open",    "close",  "read",   "write",
    "fallocate", "seek",    "fsync",   "xattr",    "lock",    "statfs", "syncfs", "other"};
static_assert(operation_names.size() == operation_count);

// Histograms come from other machines too, so their sums wrap instead of overflowing.
Duration wrapping_sum(Duration a, Duration b) {
  return Duration(static_cast<std::int64_t>(static_cast<std::uint64_t>(a.count()) +
                                            static_cast<std::uint64_t>(b.count())));
}

}  // namespace

const char* operation_name(Operation operation) { return operation_names[raw(operation)]; }

std::uint64_t Histogram::count() const {
  return std::accumulate(buckets.begin(), buckets.end(), std::uint64_t{0});
}

Duration Histogram::mean() const {
  const std::uint64_t calls = count();
  return calls == 0 ? Duration() : Duration(static_cast<std::uint64_t>(sum.count()) / calls);
}

Duration Histogram::quantile(double fraction) const {
  if (count() == 0) return {};
  double rank = fraction * static_cast<double>(count());
  Duration lower{};
  for (std::size_t i = 0; i + 1 < bucket_count; ++i) {
    const auto here = static_cast<double>(buckets[i]);
    if (here > 0 && rank <= here) {
      return lower + std::chrono::duration_cast<Duration>((upper_bound(i) - lower) * (rank / here));
    }
    rank -= here;
    lower = upper_bound(i);
  }
  return lower;
}

Histogram& Histogram::operator+=(const Histogram& other) {
  for (std::size_t i = 0; i < bucket_count; ++i) buckets[i] += other.buckets[i];
  sum = wrapping_sum(sum, other.sum);
  return *this;
}

Histogram& Histogram::operator-=(const Histogram& earlier) {
  for (std::size_t i = 0; i < bucket_count; ++i) buckets[i] -= earlier.buckets[i];
  sum -= earlier.sum;
  return *this;
}

OperationStats Activity::of_all() const {
  OperationStats all;
  for (const OperationStats& one : operations) {
    all.latency += one.latency;
    all.errors += one.errors;
  }
  return all;
}

Activity& Activity::operator+=(const Activity& other) {
  for (std::size_t i = 0; i < operation_count; ++i) {
    operations[i].latency += other.operations[i].latency;
    operations[i].errors += other.operations[i].errors;
  }
  bytes_read += other.bytes_read;
  bytes_written += other.bytes_written;
  io_errors += other.io_errors;
  no_space_errors += other.no_space_errors;
  return *this;
}

Activity& Activity::operator-=(const Activity& earlier) {
  for (std::size_t i = 0; i < operation_count; ++i) {
    operations[i].latency -= earlier.operations[i].latency;
    operations[i].errors -= earlier.operations[i].errors;
  }
  bytes_read -= earlier.bytes_read;
  bytes_written -= earlier.bytes_written;
  io_errors -= earlier.io_errors;
  no_space_errors -= earlier.no_space_errors;
  return *this;
}

}  // namespace plumeria::stats
