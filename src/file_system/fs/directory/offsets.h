// The offsets that readdir hands out (docs/reference/format.md, "Offsets"). They fit into 31 bits,
// because no request tells whether the caller is a 32-bit program. They follow from the cookies
// alone, so they are valid for every handle and every mount. Does no I/O.
//
// The upper 31 bits of a cookie would not do: in a directory of 100,000 entries two have the same,
// and a listing that is resumed between them would skip or repeat one. So cookies are grouped into
// buckets by their upper bits. A bucket is listed in the first of several orders in which its
// entries have different ranks, and an offset names bucket, order and rank:
//
//   30         11 10    8 7      0
//   |   bucket   | order |  rank  |
//
// A resumed listing keeps to the offset's order for the rest of that bucket. An entry's rank does
// not depend on the other entries, so no change of the directory makes it skip or repeat one. If
// ranks are equal all the same, which takes millions of entries, the offset gets more bits.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <vector>

namespace plumeria::fs {

// Offsets up to this one are not given to entries, and lie before all of them.
constexpr std::uint64_t reserved_offset_max = 255;

std::uint64_t bucket_of_cookie(std::uint64_t cookie);
// The lowest cookie of the bucket in which a listing resumes after `offset`.
std::uint64_t first_cookie_at(std::uint64_t offset);

struct PlacedEntry {
  std::size_t index = 0;  // in `cookies`
  std::uint64_t offset = 0;
};
// Returns the entries that come after `offset`, in the order of the listing. Requires: `cookies`
// ascend from first_cookie_at(offset) on, and end with a whole bucket.
std::vector<PlacedEntry> place_entries(std::span<const std::uint64_t> cookies,
                                       std::uint64_t offset);

}  // namespace plumeria::fs
