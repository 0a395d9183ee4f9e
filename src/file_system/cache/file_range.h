// The bytes [begin, end) of one file.
#pragma once

#include <cstdint>

namespace plumeria::cache {

struct FileRange {
  static constexpr std::uint64_t no_end = ~std::uint64_t{0};

  std::uint64_t file = 0;  // its inode number
  std::uint64_t begin = 0, end = no_end;

  std::uint64_t size() const { return end - begin; }
  bool empty() const { return begin == end; }
  bool overlaps(const FileRange& other) const {
    return file == other.file && begin < other.end && other.begin < end;
  }
  friend bool operator==(const FileRange&, const FileRange&) = default;
};

}  // namespace plumeria::cache
