// Writes and discards the segments of a disk on a pool under one lease, and keeps the index.
//
// Invariant  An object that exists has its key in the index: the key is written before the object
//            is created, and removed after the object is. That holds after any request, so it holds
//            after a crash and in a snapshot. The same rule applies to index objects themselves.
//            Likewise a span of a data segment is stamped before any of its objects changes.
// Sharing    Other leases may change other ranges at the same time, also of the same object. A key
//            is removed only by a discard that covers all it stands for, so they cannot need it.
//            Their writes must not overlap a discard in flight here; their locks see to that.
// Ownership  Borrows the writer and the counter.
// Errors     Those of the writer. A change that failed may have been applied in part.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/container/flat_hash_set.h>

#include <cstdint>
#include <map>

#include "runtime/base/coro/async.h"
#include "virtual_disk/disk/object/read/segment_reader.h"
#include "virtual_disk/disk/object/write/bound_writer.h"
#include "virtual_disk/disk/object/write/write_joiner.h"

namespace plumeria::disk::object {

class SegmentWriter {
 public:
  // `discard_progress` is raised whenever a discard has removed some objects.
  SegmentWriter(Executor& executor, BoundWriter& writer, std::uint64_t& discard_progress);

  // These two implement the calls of VirtualDisk that have the same names.
  Task<Status> write(Address to, SharedBytes data, Durability durability);
  Task<Status> discard(Address from, std::uint64_t length);
  // A hint that the object at this address exists, which saves its first write a round trip.
  void expect_object(Address at) { remember(split_at_objects(at, 1).front().object); }
  // Writes all keys that lead from the root to these objects.
  Task<Status> index(std::vector<ObjectId> objects);

 private:
  // Writes to a segment and removals of its objects exclude each other. Otherwise a write could
  // create an object between the removal of that object and the removal of its key.
  struct Activity {
    std::size_t writes = 0, removals = 0;
  };
  // Numbers of data objects.
  struct Numbers {
    std::uint64_t first = 0, end = 0;
  };

  Task<Status> send_joined(ObjectId object, ObjectChange change);
  Task<Status> send_fragmented(ObjectId object, ObjectChange change);
  Task<Status> send(ObjectId object, ObjectChange change);
  void remember(ObjectId object);
  Task<Status> write_key(ObjectId object);
  bool lacks_stamp(ObjectId object) const;
  Task<Status> stamp_and_change(ObjectId object, ObjectChange change);
  bool probably_exists(ObjectId object) const;

  Task<Status> clear(ObjectRange part);
  Task<Status> remove_exclusively(Segment segment, Numbers numbers);
  Task<Status> remove_objects(Segment segment, Numbers numbers);
  Task<Status> remove_in_span(ObjectId span, Numbers numbers);
  Task<Status> remove(std::vector<ObjectId> objects);
  Task<Status> remove_keys(std::vector<ObjectId> siblings);
  Task<Status> shrink(ObjectId object, ObjectChange::Step step);
  void end_activity(Segment segment, std::size_t Activity::* kind);

  Executor& executor_;
  BoundWriter& writer_;
  std::uint64_t& discard_progress_;
  const SegmentReader reader_;
  WriteJoiner joiner_;
  Mutex fragmented_turn_{executor_};
  // Objects that existed when they were last written. Another lease may have removed them since,
  // so this only decides what is tried first.
  absl::flat_hash_set<ObjectId> written_;
  absl::flat_hash_map<ObjectId, PoolSnapshot> stamps_;  // of spans, as this writer has set them
  std::map<Segment, Activity> activities_;
  Event activity_ended_;
};

}  // namespace plumeria::disk::object
