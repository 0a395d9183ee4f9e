// One object of the simulated pool with its clones: what an OSD does, without time or faults.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <vector>

#include "virtual_disk/disk/object/object_store.h"

namespace plumeria::sim {

// The bytes and keys of an object at one moment. Copies share the blocks that neither has changed.
class ObjectState {
 public:
  static constexpr std::uint64_t block_size = 4096;

  disk::ObjectKeys keys;

  std::uint64_t size() const { return size_; }
  std::uint64_t used_bytes() const { return blocks_.size() * block_size; }
  disk::ObjectContent read(const disk::ObjectRead& question) const;
  std::vector<disk::Extent> extents(disk::Extent range, bool reports_holes) const;

  void write(std::uint64_t offset, ByteView data);
  void zero(disk::Extent range);
  void truncate(std::uint64_t size);
  // Marks a block as unreadable until all of it is written or freed. read() ignores the mark, so
  // its callers have to ask has_decayed().
  void decay(std::uint64_t offset) { decayed_.insert(offset / block_size); }
  bool has_decayed(disk::Extent range) const;

 private:
  MutableByteView own_block(std::uint64_t number);

  std::uint64_t size_ = 0;
  std::map<std::uint64_t, std::shared_ptr<Bytes>> blocks_;
  std::set<std::uint64_t> decayed_;
};

class StoredObject {
 public:
  // Null if the object did not exist in that snapshot.
  const ObjectState* at(disk::PoolSnapshot snapshot) const;
  ObjectState* head() { return head_ ? &*head_ : nullptr; }
  std::size_t clones() const { return clones_.size(); }
  std::uint64_t used_bytes() const { return head_ ? head_->used_bytes() : 0; }
  bool is_gone() const { return !head_ && clones_.empty(); }

  // Applies all of `change` or nothing.
  Status apply(const disk::ObjectChange& change, bool pool_is_full);
  // Drops the clone that only this snapshot needed.
  void trim(disk::PoolSnapshot removed);

 private:
  struct Clone {
    std::set<disk::PoolSnapshot> snapshots;
    ObjectState state;
  };
  Status check(const disk::ObjectChange& change, bool pool_is_full) const;
  void clone_for(const disk::SnapshotContext& context);
  void apply_step(const disk::ObjectChange::Step& step);

  std::optional<ObjectState> head_;
  disk::PoolSnapshot sequence_{};  // the highest of the contexts of its changes
  std::vector<Clone> clones_;
};

}  // namespace plumeria::sim
