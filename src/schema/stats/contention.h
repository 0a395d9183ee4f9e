// Finds the files for which mounts compete. It counts, for each inode, this mount's *conflicts*
// (revokes of its lock, and file locks that were refused or delayed), and how long calls waited for
// it. Does no I/O and reads no clock.
//
// Memory     Bounded. When a scan by another mount revokes more locks than the table holds, the
//            inodes with a single conflict are dropped first.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <cstddef>
#include <cstdint>
#include <vector>

#include "runtime/base/time.h"
#include "schema/stats/mount_figures.h"

namespace plumeria::stats {

// Orders by the time that was waited, then by conflicts.
bool is_more_contended(const ContendedPath& a, const ContendedPath& b);

class Contention {
 public:
  static constexpr Duration period = 30s;
  static constexpr std::size_t inodes_max = 4096;  // of one period
  // A shorter wait may be the mere round trip to the lock server.
  static constexpr Duration wait_of_a_conflict = 10ms;

  void conflict(std::uint64_t inode) { ++entry(inode).conflicts; }
  // Adds the wait of one call. A wait shorter than wait_of_a_conflict counts only for an inode that
  // is in the table already.
  void waited(std::uint64_t inode, Duration duration);
  // Forgets what is older than two periods. To be called every few seconds.
  void age(TimePoint now);
  // The worst inodes first, without their paths.
  std::vector<ContendedPath> worst(std::size_t count) const;

 private:
  struct Counts {
    std::uint64_t conflicts = 0;
    Duration waited{};
  };
  using Table = absl::flat_hash_map<std::uint64_t, Counts>;
  Counts& entry(std::uint64_t inode);

  Table present_, previous_;
  TimePoint period_ends_{};
};

}  // namespace plumeria::stats
