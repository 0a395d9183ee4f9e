// The bytes of one file that were written and are not on the disk yet. They are kept as disjoint
// *runs* in the order of their offsets. A run is one buffer of consecutive bytes, and two runs may
// be adjacent. A copy shares the buffers. This is a plain container; it does no I/O.
#pragma once

#include <cstdint>
#include <map>
#include <utility>
#include <vector>

#include "runtime/base/bytes.h"

namespace plumeria::cache {

class DirtyData {
 public:
  using Runs = std::map<std::uint64_t, SharedBytes>;  // by offset

  // Newer bytes replace older ones. Requires: data is not empty, offset + size does not overflow.
  void insert(std::uint64_t offset, SharedBytes data);
  // As insert(), but fills only the gaps: bytes that are already here are newer, and stay.
  void insert_below(std::uint64_t offset, SharedBytes data);
  // Removes everything in [from, to).
  void erase(std::uint64_t from, std::uint64_t to);
  // Removes the runs that are unchanged since `earlier` was copied from this.
  void erase_unchanged(const DirtyData& earlier);
  void truncate(std::uint64_t size) { erase(size, ~std::uint64_t{0}); }
  void clear() {
    runs_.clear();
    bytes_ = 0;
  }

  // Copies what is here of [offset, offset + to.size()) over `to`.
  void overlay(std::uint64_t offset, MutableByteView to) const;
  // The range as bytes, with zeros in the gaps. Makes no copy if one run covers it.
  SharedBytes over_zeros(std::uint64_t offset, std::size_t length) const;
  // The runs that overlap [from, to), whole.
  DirtyData overlapping(std::uint64_t from, std::uint64_t to) const;
  // Returns the runs to write next: the first ones that overlap nothing of `busy`, each of them
  // whole. It takes runs until it has at least `size` bytes, or none is left. It stops earlier if
  // the runs are adjacent and end at a multiple of `size`, so that the next batch is aligned.
  DirtyData next_batch(const DirtyData& busy, std::uint64_t size) const;
  // Returns all bytes as pairs of offset and data. Adjacent runs are joined up to about `size_max`
  // bytes, so that what came in little fragments costs few writes. A run of 256 KiB or more is not
  // copied for that, except for a page that it shares with a neighbour.
  std::vector<std::pair<std::uint64_t, SharedBytes>> joined(std::uint64_t size_max) const;
  // Whether all of [from, to) is here.
  bool covers(std::uint64_t from, std::uint64_t to) const;

  bool empty() const { return runs_.empty(); }
  std::uint64_t bytes() const { return bytes_; }
  // The end of the last run; 0 if there is none.
  std::uint64_t end() const {
    return empty() ? 0 : runs_.rbegin()->first + runs_.rbegin()->second.size();
  }
  const Runs& runs() const { return runs_; }
  // The first run that ends after `offset`.
  Runs::const_iterator first_beyond(std::uint64_t offset) const;

 private:
  Runs runs_;
  std::uint64_t bytes_ = 0;
};

}  // namespace plumeria::cache
