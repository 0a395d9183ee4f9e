// The space that a restore holds for itself. It is preallocated on the disk, and so is still there
// after a crash, whoever has filled the disk since. On a disk that reserves no space it stays
// empty. disk::drop_restore_reserve() ends it.
//
// Ownership   Borrows the disk.
// Threads     The executor's. Calls of spend() and advance() may overlap.
// Errors      Those of the disk.
#pragma once

#include <cstdint>

#include "virtual_disk/disk/disk.h"

namespace plumeria::backup {

class Reserve {
 public:
  Reserve(disk::VirtualDisk& disk, disk::LeaseNumber lease) : disk_(disk), lease_(lease) {}

  // Takes over what an earlier restore has left, and grows to `wanted` bytes as far as that leaves
  // `spared` bytes of the disk available. Durable on return.
  Task<Status> fill(std::uint64_t wanted, std::uint64_t spared);
  // Shrinks by what a write has taken from the disk. That comes after the write, so that others
  // cannot take the space first.
  Task<Status> spend(std::uint64_t bytes);
  // Frees `bytes` in advance, for a write that has found no space. Later calls of spend() free
  // that much less.
  Task<Status> advance(std::uint64_t bytes);

  std::uint64_t size() const { return size_; }  // bytes

 private:
  Task<Status> shrink_to(std::uint64_t size);

  disk::VirtualDisk& disk_;
  const disk::LeaseNumber lease_;
  std::uint64_t size_ = 0, unspent_ = 0;
};

}  // namespace plumeria::backup
