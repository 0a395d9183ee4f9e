// The changes of a file that travel with its lock instead of being written back first
// (docs/design/file-data.md, "Dirty transfer"). Plain values. Lock servers look only at `base` and
// `serial`.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <vector>

#include "runtime/base/bytes.h"
#include "runtime/base/time.h"
#include "schema/lock/images.h"
#include "schema/lock/name.h"

namespace plumeria::lock {

constexpr std::size_t delta_bytes_max = 48u << 10;  // in all runs together
constexpr std::size_t delta_runs_max = 64;
constexpr std::uint64_t delta_end_max = (std::uint64_t{1} << 63) - 1;  // the longest file

// All that has changed in a regular file since one version of its inode. A later delta of the same
// base contains the earlier ones. Every delta is void once the inode has another version.
struct Delta {
  // New bytes of the file, at a byte offset.
  struct Run {
    std::uint64_t offset = 0;
    SharedBytes bytes;
    void fields(auto& wire) {
      wire(offset);
      wire.blob(bytes);
      wire.require(!bytes.empty() && offset <= delta_end_max - bytes.size());
    }
    friend bool operator==(const Run& a, const Run& b) {
      return a.offset == b.offset && std::ranges::equal(a.bytes.view(), b.bytes.view());
    }
  };

  std::uint64_t generation = 0;  // of the inode
  std::uint64_t base = 0;        // the version of the inode's block
  // The fence number of the grant under which it was made. Of two deltas of one lock, only the one
  // with the higher serial can be valid.
  std::uint64_t serial = 0;
  Duration age{};                     // of its oldest change, when it was sent
  std::uint64_t size = 0;             // of the file with these changes, in bytes
  std::int64_t mtime = 0, ctime = 0;  // ns since 1970-01-01 UTC
  bool has_holes = false;             // the file may have holes that the inode does not show
  std::vector<Run> runs;              // ascending and disjoint; none is empty

  std::size_t bytes() const {
    std::size_t sum = 0;
    for (const Run& run : runs) sum += run.bytes.size();
    return sum;
  }
  void fields(auto& wire) {
    wire(generation, base, serial, age, size, mtime, ctime, has_holes, runs);
    wire.require(base != ~std::uint64_t{0} && size <= delta_end_max);
    wire.require(runs.size() <= delta_runs_max && bytes() <= delta_bytes_max);
    std::uint64_t end = 0;
    for (const Run& run : runs) {
      wire.require(run.offset >= end);
      end = run.offset + run.bytes.size();
    }
    constexpr std::uint64_t page = 4096;  // Zeros may fill up the last one.
    wire.require(end <= (size + page - 1) / page * page);
  }
  friend bool operator==(const Delta&, const Delta&) = default;
};

// What the sender of a delta knows about the disk, so that the receiver need not ask it. This is
// true only until somebody else has had the lock.
struct InodeImage {
  std::uint64_t fence = 0;  // of the grant that the sender releases
  Bytes block;              // the inode's block, without the zeros at its end
  // With the delta's runs, the file has only zeros behind its end (docs/design/log.md, "The tail").
  bool has_clean_tail = false;
  void fields(auto& wire) {
    wire(fence);
    wire.blob(block);
    wire(has_clean_tail);
    wire.require(fence != 0 && block.size() <= image_size_max);
  }
  friend bool operator==(const InodeImage&, const InodeImage&) = default;
};

// A clerk's copy of a delta, in its report to a server that rebuilds its table.
struct KeptDelta {
  LockName name;
  Delta delta;
  void fields(auto& wire) {
    wire(name, delta);
    wire.require(name.lock_class == LockClass::inode);
  }
  friend bool operator==(const KeptDelta&, const KeptDelta&) = default;
};

// An upper bound of the bytes that a delta takes in a message, with the name of its lock.
constexpr std::size_t encoded_delta_bound(std::size_t runs, std::size_t bytes) {
  return 72 + 12 * runs + bytes;
}

}  // namespace plumeria::lock
