// Opens stores for the commands. open_when_free() and open_store() run the runtime's executor until
// they are done, so they must not be called from a task.
#pragma once

#include <memory>
#include <string>

#include "access/runtime.h"
#include "format/superblock.h"
#include "store/directory/directory_store.h"

namespace plumeria::cli {

struct OpenStore {
  std::unique_ptr<stores::DirectoryStore> disk;
  format::Superblock superblock;
};

// Opens the store. If its holder is exiting, waits up to 60 s for it, because umount(8) and kill(1)
// return before a daemon has written everything back.
Result<std::unique_ptr<stores::DirectoryStore>> open_when_free(
    Runtime& runtime, const std::string& path, const stores::DirectoryStore::Options& options);
// Opens the store as open_when_free() does, and reads its superblock. Errors name the path, and the
// holder if the store is in use.
Result<OpenStore> open_store(Runtime& runtime, const std::string& path, bool read_only,
                             bool had_broken = false);

// Errc::corrupt if the store has had leases but its view is missing. `disk` cannot be used then.
Task<Status> check_view(stores::DirectoryStore& disk);

}  // namespace plumeria::cli
