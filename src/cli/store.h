// Opening and making stores, for the commands.
#pragma once

#include <memory>
#include <string>

#include "cli/runtime.h"
#include "format/superblock.h"
#include "os/host_store.h"

namespace plumeria::cli {

struct OpenStore {
  std::unique_ptr<os::HostStore> disk;
  format::Superblock superblock;
};

// Errors name the path, and for a store in use its holder.
Result<OpenStore> open_store(Runtime& runtime, const std::string& path, bool read_only,
                             bool had_broken = false);

// Errc::corrupt if the store has had leases, and its view is missing; then it is of no more use.
Task<Status> check_view(os::HostStore& disk);

}  // namespace plumeria::cli
