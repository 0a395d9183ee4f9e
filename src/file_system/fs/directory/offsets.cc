#include "file_system/fs/directory/offsets.h"

#include <algorithm>

namespace plumeria::fs {
namespace {

// An entry's position is its bucket, order and rank, followed by a tail of further hash bits. A
// short offset leaves the tail out, and stands for the last position that begins like it. A long
// offset is a whole position with a flag.
constexpr int cookie_bits = 63, bucket_bits = 20, order_bits = 3, rank_bits = 8, tail_bits = 31;
constexpr int hash_bits = rank_bits + tail_bits;
constexpr std::uint64_t long_offset_flag = 1ull << (bucket_bits + order_bits + hash_bits);
constexpr std::uint64_t short_offset_max = INT32_MAX;
// The first order is that of the cookies. No entry has order 0, which leaves the reserved offsets.
constexpr std::uint64_t order_first = 1, order_last = (1 << order_bits) - 1;
static_assert((long_offset_flag - 1) >> tail_bits == short_offset_max);
static_assert(reserved_offset_max == (order_first << rank_bits) - 1);

constexpr std::uint64_t low_bits(std::uint64_t value, int bits) {
  return value & ((1ull << bits) - 1);
}

// The finalizer of SplitMix64. All mounts must compute the same.
constexpr std::uint64_t scramble(std::uint64_t value) {
  value = (value ^ (value >> 30)) * 0xbf58476d1ce4e5b9;
  value = (value ^ (value >> 27)) * 0x94d049bb133111eb;
  return value ^ (value >> 31);
}

std::uint64_t position_of(std::uint64_t cookie, std::uint64_t order) {
  const std::uint64_t hash = order == order_first
                                 ? cookie >> (cookie_bits - bucket_bits - hash_bits)
                                 : scramble(cookie + scramble(order));
  return (bucket_of_cookie(cookie) << order_bits | order) << hash_bits | low_bits(hash, hash_bits);
}

// An offset that no listing has handed out may lie behind the end.
std::uint64_t position_at(std::uint64_t offset) {
  if (offset <= short_offset_max) return ((offset + 1) << tail_bits) - 1;
  return std::min(offset - long_offset_flag, long_offset_flag - 1);
}

std::uint64_t bucket_at(std::uint64_t position) { return position >> (order_bits + hash_bits); }
std::uint64_t order_at(std::uint64_t position) {
  return low_bits(position >> hash_bits, order_bits);
}

// Sorts the entries of one bucket. Each gets its position in `offset`.
void sort_bucket(std::span<PlacedEntry> bucket, std::span<const std::uint64_t> cookies,
                 std::uint64_t order) {
  for (PlacedEntry& entry : bucket) entry.offset = position_of(cookies[entry.index], order);
  std::ranges::sort(bucket, {}, &PlacedEntry::offset);
}

bool have_same_rank(const PlacedEntry& a, const PlacedEntry& b) {
  return a.offset >> tail_bits == b.offset >> tail_bits;
}

void sort_in_best_order(std::span<PlacedEntry> bucket, std::span<const std::uint64_t> cookies) {
  for (std::uint64_t order = order_first; order <= order_last; ++order) {
    sort_bucket(bucket, cookies, order);
    if (std::ranges::adjacent_find(bucket, have_same_rank) == bucket.end()) return;
  }
}

}  // namespace

std::uint64_t bucket_of_cookie(std::uint64_t cookie) {
  return cookie >> (cookie_bits - bucket_bits);
}

std::uint64_t first_cookie_at(std::uint64_t offset) {
  return bucket_at(position_at(offset)) << (cookie_bits - bucket_bits);
}

std::vector<PlacedEntry> place_entries(std::span<const std::uint64_t> cookies,
                                       std::uint64_t offset) {
  const std::uint64_t after = position_at(offset);
  std::vector<PlacedEntry> entries(cookies.size());
  for (std::size_t begin = 0, end = 0; begin < cookies.size(); begin = end) {
    const std::uint64_t number = bucket_of_cookie(cookies[begin]);
    for (; end < cookies.size() && bucket_of_cookie(cookies[end]) == number; ++end) {
      entries[end].index = end;
    }
    const std::span<PlacedEntry> bucket = std::span(entries).subspan(begin, end - begin);
    if (number == bucket_at(after) && order_at(after) >= order_first) {
      sort_bucket(bucket, cookies, order_at(after));
    } else {
      sort_in_best_order(bucket, cookies);
    }
  }
  std::erase_if(entries, [after](const PlacedEntry& entry) { return entry.offset <= after; });
  for (std::size_t i = 0; i < entries.size(); ++i) {
    const bool is_tied = i + 1 < entries.size() && have_same_rank(entries[i], entries[i + 1]);
    std::uint64_t& position = entries[i].offset;
    position = is_tied ? position | long_offset_flag : position >> tail_bits;
  }
  return entries;
}

}  // namespace plumeria::fs
