// Merges many tiny writes to one object, so that they do not overload its OSD.
//
// A *fragment* is a write of less than a block. For each fragment an OSD reads, changes and writes
// a whole block. A file with 30,000 separate dirty bytes would keep the OSD busy for a minute, and
// every other mount would wait.
//
// So if a block gets many fragments, they are replaced by one write that spans them all. The bytes
// between the fragments are first read from the object. Another mount may have locked those bytes,
// and may write them between the read and the write. Therefore the merged change carries the bytes
// that were read as a condition, and the OSD applies it only if they are still the same.
//
// Threads  The executor's.
#pragma once

#include "virtual_disk/disk/object/object_store.h"

namespace plumeria::disk::object {

// Whether `change` has so many fragments that the caller should merge them.
bool is_fragmented(const ObjectChange& change);

// Returns a change with the same effect on `object` as `change`, in which no block has more than a
// few fragments. Applying the result fails with Errc::mismatch if the bytes that were read have
// changed since, and the caller can then apply the original change.
// Errors: those of ObjectStore::read(), except that a missing object reads as zeros.
Task<Result<ObjectChange>> merge_fragments(ObjectStore& store, ObjectName object,
                                           ObjectChange change);

}  // namespace plumeria::disk::object
