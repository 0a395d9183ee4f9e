// Opening and making stores, for the commands.
#pragma once

#include <memory>
#include <string>

#include "cli/runtime.h"
#include "format/superblock.h"
#include "store/directory/directory_store.h"

namespace plumeria::cli {

struct OpenStore {
  std::unique_ptr<stores::DirectoryStore> disk;
  format::Superblock superblock;
};

// Waits for a daemon that ends: umount(8) and a signal return before it has written everything
// back.
Result<std::unique_ptr<stores::DirectoryStore>> open_when_free(
    Runtime& runtime, const std::string& path, const stores::DirectoryStore::Options& options);
// The same, and its superblock. Errors name the path, and for a store in use its holder.
Result<OpenStore> open_store(Runtime& runtime, const std::string& path, bool read_only,
                             bool had_broken = false);

// Errc::corrupt if the store has had leases, and its view is missing; then it is of no more use.
Task<Status> check_view(stores::DirectoryStore& disk);

}  // namespace plumeria::cli
