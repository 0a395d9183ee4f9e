// Makes and removes a disk on a pool. The three functions implement ObjectDisk::create(),
// begin_removal() and finish_removal(), and object_disk.h has their contracts.
//
// The object `control` is created first and removed last, so a crash leaves no objects without it.
//
// Stores of one name in different main pools could choose the same data pool, and would overwrite
// each other's files. So a store first creates an owner mark there, and removes it after its data.
// The mark is also called `control`, which keeps a store with that main pool out too.
#pragma once

#include <string>

#include "runtime/base/world.h"
#include "virtual_disk/disk/object/control/control_object.h"

namespace plumeria::disk::object {

Task<Result<ControlObject>> create_store(World world, ObjectStore& store, std::string name);
Task<Status> mark_store_removed(const ControlObject& control, LeaseNumber claim);
Task<Status> remove_store(World world, ObjectStore& store, std::string name);

}  // namespace plumeria::disk::object
