// Refuses a caller below .snapshots what the live files would refuse it (docs/design/snapshots.md,
// "Who may read"). The kernel has checked only the permissions of the snapshot's time.
//
// Requires   The kernel caches no name below .snapshots, so that each step of a path is a LOOKUP.
// Threads    The executor's.
// Ownership  One object serves one request. Borrows the operations, which are a snapdir::Router.
// Errors     Errc::access, or the error with which a file could not be read. Errc::stale and
//            Errc::no_entry also mean that a live file was removed during the check.
#pragma once

#include <optional>
#include <string>
#include <utility>

#include "file_system/fs/operations.h"
#include "file_system/fs/xattr/acl.h"
#include "runtime/base/coro/async.h"

namespace plumeria::fuse {

class LivePermissions {
 public:
  // `root` is the mount's.
  LivePermissions(fs::Operations& operations, Executor& executor, fs::InodeNumber root,
                  fs::Caller caller)
      : operations_(operations), executor_(executor), root_(root), caller_(std::move(caller)) {}

  // Both require an inode below .snapshots. `wanted` is R_OK or X_OK.
  Task<Status> check_lookup(fs::InodeNumber parent, std::string name);
  Task<Status> check_access(fs::InodeNumber inode, std::uint32_t wanted);

 private:
  using File = std::optional<fs::Attributes>;

  Task<Status> check_path(fs::Attributes old, std::uint32_t wanted);
  Task<Status> check_live_path(fs::InodeNumber directory);
  Task<Status> check_name(fs::Attributes old_parent, std::string name, fs::Attributes old);
  Task<Result<File>> directory_in_place_of(fs::Attributes old);
  Task<Status> check_file(fs::Attributes live, std::uint32_t wanted, File old);
  Status check_privilege(const fs::Attributes& live) const;
  Task<Status> take_step();

  // These drop their pins, so the order of the locks does not matter.
  Task<Result<fs::Attributes>> attributes_of(fs::InodeNumber inode);
  Task<Result<File>> live_file_of(fs::Attributes old);
  Task<Result<fs::Acl>> acl_of(fs::Attributes file);
  Task<Result<File>> find_in(File directory, std::string name);
  Task<Result<std::string>> name_in(fs::InodeNumber directory, fs::InodeNumber inode);

  fs::Operations& operations_;
  Executor& executor_;
  const fs::InodeNumber root_;
  const fs::Caller caller_;
  std::uint32_t steps_ = 0;
};

}  // namespace plumeria::fuse
