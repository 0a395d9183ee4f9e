// The store, of either kind, that `snapshot receive` or `snapshot rollback` rewrites. It is opened
// whatever state it is in, since it may be half restored, and may lack even its superblock.
//
// Ownership  Borrows the runtime, and is destroyed only when its executor runs no more.
// Threads    The calls run the runtime's executor, so they must not come from a task.
// Errors     Each message names the store.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "access/pool/open_pool.h"
#include "access/runtime.h"
#include "backup/restore.h"

namespace plumeria::cli {

class RestoredStore {
 public:
  RestoredStore(Runtime& runtime, std::string name) : runtime_(runtime), name_(std::move(name)) {}

  // Errc::in_use if a daemon holds the directory. The restore itself finds the users of a pool.
  Status open();
  // Like open(), but makes an empty disk if there is no store of that name.
  Status open_or_create();

  // The rest requires that the store is open.
  disk::VirtualDisk& disk();
  backup::RestoreOptions options(const std::string& command) const;
  // Returns the first of `outcome` and its own errors. After an error the message also says if the
  // store is half restored, and a directory store that this object has made is removed.
  Status close(Status outcome);

 private:
  Status check_name() const;
  Status open_directory();
  Status open_pool();
  Error explained(const Error& error);

  Runtime& runtime_;
  const std::string name_;
  std::unique_ptr<stores::DirectoryStore> directory_;
  std::optional<PoolStore> pool_;
  bool is_new_directory_ = false;
};

}  // namespace plumeria::cli
