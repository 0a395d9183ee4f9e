// Finds the data objects in which two snapshots of a disk on a pool differ.
//
// A pool keeps no list of what has changed. So this walks the index of both snapshots, and asks
// each data object once whether it was cloned in between. It reads no data.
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
  ChangeFinder(Executor& executor, ObjectStore& store, SnapshotIds older, SnapshotIds newer)
      : executor_(executor), store_(store), older_(older), newer_(newer) {}

  // Implements VirtualDisk::list_changes(). Each range is one data object, or the part of it from
  // `from` on.
  Task<Result<std::vector<SegmentRange>>> list_changes(Address from, std::size_t limit) const;

 private:
  using Spans = std::map<ObjectId, bool>;  // → whether both snapshots have it

  Task<Result<Spans>> next_spans(ObjectId first) const;
  // Returns the data objects that either snapshot lists, in ascending order.
  Task<Result<std::vector<ObjectId>>> objects_in(Spans spans, Address from) const;
  Task<Result<bool>> may_differ(ObjectId object, const Spans& spans) const;

  Executor& executor_;
  ObjectStore& store_;
  const SnapshotIds older_, newer_;
  const SegmentReader before_{executor_, store_, older_}, after_{executor_, store_, newer_};
};

}  // namespace plumeria::disk::object
