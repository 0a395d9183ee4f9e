// Keeps writes of less than a block, which are called fragments here, from overloading an OSD.
//
// For each fragment an OSD reads, changes and writes a whole block. A file with 30,000 separate
// dirty bytes would keep it busy for a minute, and every other mount would wait. So the fragments
// of one block are merged: the bytes between them are read, and are written back with them as one
// write. Other leases may be writing those bytes, so the change applies only if they are unchanged.
#pragma once

#include "virtual_disk/disk/object/object_store.h"

namespace plumeria::disk::object {

// Whether `change` has so many fragments that it should be merged, and wait for its turn.
bool is_fragmented(const ObjectChange& change);

// Returns a change with the same effect as `change`, in which no block has more than a few
// fragments. Applying it fails with Errc::mismatch if the bytes that were read have changed since.
// Errors: those of ObjectStore::read(), except that a missing object reads as zeros.
Task<Result<ObjectChange>> merge_fragments(ObjectStore& store, ObjectName object,
                                           ObjectChange change);

}  // namespace plumeria::disk::object
