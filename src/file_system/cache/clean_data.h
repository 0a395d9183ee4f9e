// File data of which the disk has the same bytes: disjoint extents of all files, in the order of
// their last use. It does no I/O, and fs/data/file/data_cache.h decides what is kept.
//
// An extent shares the buffer that a write or a read of the disk has left, so keeping data costs no
// copy. Data that are still on their way from the disk are announced as a *fill*.
//
// Invariant  A fill stores nothing if any part of its range was inserted or erased after it began,
//            because the disk may have answered with the older bytes.
// Memory     bytes() counts the whole buffer of each extent, its bookkeeping, and the ranges of all
//            fills. Nothing is evicted before shrink_to().
#pragma once

#include <absl/container/btree_map.h>

#include <cstdint>
#include <list>
#include <map>
#include <utility>
#include <vector>

#include "file_system/cache/file_range.h"
#include "runtime/base/bytes.h"

namespace plumeria::cache {

// Where the bytes of a read go. The page cache keeps its own copy, and does not ask again.
enum class Destination : std::uint8_t { application, page_cache };

class CleanData {
 public:
  enum class FillId : std::uint64_t {};
  // The memory for the bookkeeping of one extent, in bytes.
  static constexpr std::uint64_t extent_overhead = 192;

  // Replaces what is here of the range. Requires: data is not empty.
  void insert(std::uint64_t file, std::uint64_t offset, SharedBytes data);
  void erase(FileRange range);
  void clear();
  // Evicts the least recently used extents until bytes() is at most `bytes_max`, or none is left.
  void shrink_to(std::uint64_t bytes_max);

  bool has_any(FileRange range) const { return first_overlap(range) != index_.end(); }
  // The parts of the range that are not here, in order.
  std::vector<FileRange> gaps(FileRange range) const;
  // Copies what is here of the range to its place in `to`, which has the size of the range. An
  // extent that was filled for the page cache is dropped when the page cache has read to its end.
  void read(FileRange range, MutableByteView to, Destination destination);
  // Like read(), with zeros in the gaps. An extent that is read whole and dropped is not copied.
  Bytes over_zeros(FileRange range, Destination destination);

  // Announces that the range is being read from the disk. end_fill() must follow, once.
  FillId begin_fill(FileRange range, Destination destination);
  // `data` has the size of the fill's range, or is empty if the read has failed.
  void end_fill(FillId id, SharedBytes data);
  // Whether the fill has not ended and would still store its data.
  bool is_filling(FillId id) const;
  // The fills that overlap the range, and for which is_filling() is true.
  std::vector<FillId> fills_of(FileRange range) const;

  std::uint64_t bytes() const { return extent_bytes_ + fill_bytes_; }
  std::uint64_t fill_bytes() const { return fill_bytes_; }

 private:
  struct Extent {
    FileRange range;
    SharedBytes data;
    std::uint64_t buffer_size = 0;  // of the buffer that `data` is a part of
    Destination destination{};
  };
  struct Fill {
    FileRange range;
    Destination destination{};
    bool is_outdated = false;
  };
  using Extents = std::list<Extent>;
  // By file and end, so that the upper bound of an offset is the first extent that reaches past it.
  using Index = absl::btree_map<std::pair<std::uint64_t, std::uint64_t>, Extents::iterator>;

  Index::const_iterator first_overlap(FileRange range) const;  // index_.end() if there is none
  void add(Extents::iterator before, Extent extent);
  void remove(Extents::iterator extent);
  void remove_range(FileRange range);
  static Extent part_of(const Extent& extent, std::uint64_t begin, std::uint64_t end);

  Extents extents_;  // the least recently used first
  Index index_;
  std::map<FillId, Fill> fills_;
  std::uint64_t last_fill_ = 0;
  std::uint64_t extent_bytes_ = 0, fill_bytes_ = 0;
};

}  // namespace plumeria::cache
