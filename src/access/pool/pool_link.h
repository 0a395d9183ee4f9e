// A store on a pool as the commands see any store: as the source of a mount, or as a disk to read.
//
// Ownership  Both borrow the runtime, and are destroyed only when its executor runs no more.
// Threads    Every call comes from the runtime's executor.
#pragma once

#include <memory>
#include <string>

#include "access/pool/candidate_starter.h"
#include "cli/mount_source.h"
#include "cli/store_reader.h"

namespace plumeria::cli {

// Its lock server is whoever coordinates the store. It starts a candidate whenever nobody does, so
// start() fails with Errc::access if the Ceph user could not act as a coordinator.
std::unique_ptr<MountSource> make_pool_source(Runtime& runtime, std::string url,
                                              StarterOptions options);

// It needs no coordinator, and writes nothing.
std::unique_ptr<StoreReader> make_pool_reader(Runtime& runtime, std::string url, Reads reads);

}  // namespace plumeria::cli
