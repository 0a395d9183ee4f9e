// Reads the segments of a disk on a pool, and its index, as they are now or were in one snapshot.
//
// It caches nothing, because other processes change the objects. A key of the index may stand for
// an object that does not exist; such an object is a hole.
//
// Ownership  Borrows the instance. A reader outlives its calls.
// Errors     Those of the instance, and Errc::corrupt for a key that the index cannot have.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "runtime/base/world.h"
#include "virtual_disk/disk/object/object_id.h"
#include "virtual_disk/disk/object/object_store.h"

namespace plumeria::disk::object {

class SegmentReader {
 public:
  SegmentReader(Executor& executor, ObjectStore& store, SnapshotIds snapshot = {})
      : executor_(executor), store_(store), snapshot_(snapshot) {}

  // disk::VirtualDisk describes these five methods. An extent never goes beyond the end of its
  // object.
  Task<Result<Bytes>> read(Address from, std::uint64_t length) const {
    return read_parts(from, length, /*pads=*/true);
  }
  Task<Result<Bytes>> read_stored(Address from, std::uint64_t length) const {
    return read_parts(from, length, /*pads=*/false);
  }
  Task<Result<std::optional<Extent>>> next_extent(Segment segment, std::uint64_t from) const;
  Task<Result<std::uint64_t>> allocated(Segment segment) const;
  Task<Result<std::vector<Segment>>> list_segments(Segment first, std::size_t limit) const;

  // Consecutive entries of one index object.
  struct Page {
    std::vector<ObjectId> entries;     // fewer than the limit only at the end of the index
    bool has_index = false;            // whether the index object exists
    std::vector<PoolSnapshot> stamps;  // from siblings_from(), one for each entry
  };
  // The entries of the index that would list `first`, from its key on.
  Task<Result<Page>> siblings_from(ObjectId first, std::size_t limit) const;
  // The spans of `segment`, from span `first` on.
  Task<Result<Page>> spans(Segment segment, std::uint64_t first, std::size_t limit) const;
  // The data objects of `span`, from number `first` on. They include object 0, which has no key
  // there.
  Task<Result<Page>> objects(ObjectId span, std::uint64_t first, std::size_t limit) const;

  // The data objects that exist although the index does not lead to them, in ascending order. It
  // lists the pools, and needs about 100 bytes of memory for each object of the store.
  Task<Result<std::vector<ObjectId>>> find_unindexed() const;
  // The same among the objects of these ranges. It takes a few requests for each span, and one for
  // each of those objects that has no key.
  Task<Result<std::vector<ObjectId>>> find_unindexed(std::vector<SegmentRange> ranges) const;

 private:
  // Up to `limit` spans of all segments, from the span `first` on.
  Task<Result<std::vector<ObjectId>>> list_spans(ObjectId first, std::size_t limit) const;
  Task<Status> check_span(ObjectId span, std::vector<ObjectId> candidates,
                          std::vector<ObjectId>* found) const;
  Task<Status> add_unindexed(ObjectId span, bool is_listed, std::vector<ObjectId> candidates,
                             std::vector<ObjectId>* found) const;
  Task<Status> add_if_present(ObjectId object, std::vector<ObjectId>* found) const;
  Task<Result<std::vector<ObjectId>>> objects_of(Segment segment, std::uint64_t first,
                                                 std::size_t limit) const;
  Task<Result<Bytes>> read_parts(Address from, std::uint64_t length, bool pads) const;
  Task<Result<Bytes>> read_part(ObjectRange part, bool pads) const;
  Task<Result<std::vector<Extent>>> extents(ObjectId object, std::uint64_t from) const;

  Executor& executor_;
  ObjectStore& store_;
  SnapshotIds snapshot_;
};

}  // namespace plumeria::disk::object
