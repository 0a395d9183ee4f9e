// The images that wait at one lock server for the next grant of their lock (docs/design/locks.md,
// "Images"). This is a part of the lock table, which decides whose messages count. It does no I/O.
//
// A holder that releases a lock may send copies of metadata blocks along, so that the next holder
// need not read them from the disk.
//
// Invariant   The lock has not been granted since its images came, and their sender's lease lives.
// Memory      At most 8 MiB. The oldest images make way, which only costs a read of the disk.
#pragma once

#include <absl/container/btree_map.h>

#include <cstddef>
#include <cstdint>
#include <vector>

#include "schema/lock/images.h"
#include "schema/lock/layout.h"
#include "schema/lock/lease.h"

namespace plumeria::lockd {

class AttachedImages {
 public:
  static constexpr std::size_t locks_max = 256;

  // Replaces any images that the lock has already.
  void attach(lock::LeaseNumber from, const lock::Images& images);
  // Removes and returns the images of the lock, if any. To be called for every grant, also of a
  // range.
  std::vector<lock::BlockImage> detach(lock::LockName name);
  void forget(lock::LeaseNumber sender);
  void forget(const lock::GroupSet& groups);

 private:
  struct Attached {
    lock::LeaseNumber sender{};
    std::uint64_t arrival = 0;
    std::vector<lock::BlockImage> blocks;
  };

  absl::btree_map<lock::LockName, Attached> all_;
  std::uint64_t arrivals_ = 0;
};

}  // namespace plumeria::lockd
