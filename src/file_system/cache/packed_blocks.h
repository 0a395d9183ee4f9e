// Clean metadata blocks without their zero bytes. The inode of an empty file takes about 90 bytes
// here, so that a mount can cache as many inodes as it keeps locks. Does no I/O.
//
// Blocks of about the same packed size lie side by side in a *slab*, whose last block fills the gap
// that another one leaves. Slabs consist of pages of the size of a block, so they share one pool
// with the whole blocks, and no memory is lost to fragmentation.
//
// Invariant  A block comes out as it went in, except for its checksum, which counts only on disk.
// Ownership  Borrows the pool, which outlives it.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/btree_set.h>

#include <cstdint>
#include <memory_resource>
#include <optional>
#include <utility>
#include <vector>

#include "runtime/base/bytes.h"
#include "schema/format/block.h"
#include "schema/lock/name.h"

namespace plumeria::cache {

class PackedBlocks {
 public:
  explicit PackedBlocks(std::pmr::memory_resource& pool) : pool_(pool) {}
  ~PackedBlocks();
  PackedBlocks(const PackedBlocks&) = delete;
  PackedBlocks& operator=(const PackedBlocks&) = delete;

  // Requires: the block is not here.
  void put(format::BlockId id, lock::LockName lock, ByteView block);
  // Removes the block, and writes it into `zeroed`. Requires: it is here.
  void take(format::BlockId id, MutableByteView zeroed);
  // Removes all blocks under `lock`.
  void drop(lock::LockName lock);
  // Removes an arbitrary block, and a large one sooner than a small one. Unlike the order of use,
  // that needs no memory, and still gives hits to a repeated walk of a tree that does not fit.
  // Requires: pages() > 0.
  void evict();

  // The lock under which the block is here, if it is.
  std::optional<lock::LockName> lock_of(format::BlockId id) const;
  std::size_t count(lock::LockName lock) const;
  // The memory in use, in units of format::block_size: from the pool, and from the heap.
  std::uint64_t pages() const { return pages_; }
  std::uint64_t index_pages() const;

 private:
  using Key = std::pair<lock::LockName, format::BlockId>;
  struct Slab {
    std::vector<std::byte*> pages;
    std::uint32_t slots = 0;
  };
  struct Slot {
    std::uint32_t size = 0;  // bytes; names the slab
    std::uint32_t number = 0;
  };

  Slot slot_of(format::BlockId id) const { return index_.at(id.segment).at(id.number); }
  Key key_in(Slot slot) const;
  std::vector<format::BlockId> blocks_of(lock::LockName lock) const;
  void remove(Slot slot);
  void resize(std::uint32_t slot_size, std::uint32_t slots);
  MutableByteView part_of(Slot slot, std::size_t offset) const;
  void read(Slot slot, std::byte* to) const;
  void write(Slot slot, const std::byte* from);

  std::pmr::memory_resource& pool_;
  absl::btree_map<std::uint32_t, Slab> slabs_;                                  // by slot size
  absl::btree_map<std::uint64_t, absl::btree_map<std::uint64_t, Slot>> index_;  // segment, number
  absl::btree_set<Key> by_lock_;  // all but the inodes, whose locks have their numbers
  std::uint64_t blocks_ = 0, pages_ = 0, evictions_ = 0;
};

}  // namespace plumeria::cache
