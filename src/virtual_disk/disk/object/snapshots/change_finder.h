// Finds the data objects in which two snapshots of a disk on a pool differ.
//
// It asks the index of each group whether it was cloned in between. In those that were, the stamps
// (object_id.h) tell which spans may have changed. Each data object of such a span is asked in
// turn, and so is each object of a region. It reads no data.
//
// The objects of a span (object_id.h) that only one of the two snapshots has count as changed
// without being asked. So a rollback also finds the key that a crash has left without its object,
// and removes it.
//
// Ownership  Borrows the instance. A finder outlives its calls.
// Errors     Those of SegmentReader. It does not notice that a snapshot has been deleted.
#pragma once

#include <cstddef>
#include <map>
#include <vector>

#include "virtual_disk/disk/object/read/segment_reader.h"

namespace plumeria::disk::object {

class ChangeFinder {
 public:
  // Without `has_stamps`, some writer since `older` may have set none, and every object is asked.
  ChangeFinder(Executor& executor, ObjectStore& store, SnapshotIds older, SnapshotIds newer,
               bool has_stamps)
      : executor_(executor), store_(store), older_(older), newer_(newer), has_stamps_(has_stamps) {}

  // Implements VirtualDisk::list_changes(). Each range is one data object, or the part of it from
  // `from` on.
  Task<Result<std::vector<SegmentRange>>> list_changes(Address from, std::size_t limit) const;

 private:
  // What the two snapshots say of a key of the index.
  struct Key {
    bool is_in_both = false;
    PoolSnapshot stamp{};  // in the newer one
  };
  using Keys = std::map<ObjectId, Key>;

  // Returns a page of the keys that either snapshot has, from that of `first` on.
  Task<Result<Keys>> next_keys(ObjectId first) const;
  bool relies_on_stamps(ObjectId group) const;
  Task<Result<bool>> may_group_differ(ObjectId group) const;
  // These two add to `ranges` until it has `limit`.
  Task<Status> add_group(ObjectId group, Address from, std::size_t limit,
                         std::vector<SegmentRange>& ranges) const;
  Task<Status> add_spans(Keys spans, Address from, std::size_t limit,
                         std::vector<SegmentRange>& ranges) const;
  // Returns the data objects that either snapshot lists, in ascending order.
  Task<Result<std::vector<ObjectId>>> objects_in(Keys spans, Address from) const;
  Task<Result<bool>> may_differ(ObjectId object, const Keys& spans) const;

  Executor& executor_;
  ObjectStore& store_;
  const SnapshotIds older_, newer_;
  const bool has_stamps_;
  const SegmentReader before_{executor_, store_, older_}, after_{executor_, store_, newer_};
};

}  // namespace plumeria::disk::object
