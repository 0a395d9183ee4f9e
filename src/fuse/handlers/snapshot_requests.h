// The requests for .snapshots and everything below it (docs/kernel.md, "The snapshot directory").
//
// A snapshot never changes. So the kernel caches what is in it for ever, nothing is invalidated,
// and nothing here uses fuse/cache. Only the names `.snapshots` and `.snapshots/NAME` can come to
// mean something else, and those are never cached.
//
// Threads    The executor's.
// Ownership  Borrows everything that it is made with.
#pragma once

#include <string>

#include "fuse/connection/connection.h"
#include "fuse/handlers/lock_requests.h"
#include "snapdir/open_snapshots.h"
#include "snapdir/snapshot_names.h"
#include "snapdir/snapshot_tree.h"

namespace plumeria::fuse {

using namespace snapdir;

class SnapshotRequests {
 public:
  SnapshotRequests(SnapshotStore& store, Connection& connection, LockRequests& locks,
                   TaskScope& tasks);

  // Whether the request names an inode of the snapshot directory.
  static bool owns(const Request& request, Arguments arguments);
  // Returns false for a request that is answered as for any other file, such as a file lock.
  bool dispatch(const Request& request, Arguments& arguments);

  bool is_its_name(fs::Dentry dentry) const {
    return dentry.parent == root_ && dentry.name == snapshot_directory_name;
  }
  // Answers a LOOKUP of that name for which the root has no entry.
  Task<void> lookup_directory(Request request);

  std::size_t open_snapshots() const { return snapshots_.size(); }

 private:
  bool dispatch_for_directory(const Request& request, Arguments& arguments);
  bool dispatch_for_file(const Request& request, Arguments& arguments);

  Task<void> lookup_snapshot(Request request, std::string name);
  Task<void> list_snapshots(Request request, fuse_read_in in);

  Task<void> lookup(Request request, std::string name);
  Task<void> getattr(Request request);
  Task<void> readdir(Request request, fuse_read_in in);
  Task<void> readlink(Request request);
  Task<void> open(Request request, std::uint32_t flags);
  Task<void> flush(Request request, fuse_flush_in in);
  Task<void> release(Request request, fuse_release_in in);
  Task<void> read(Request request, fuse_read_in in);
  Task<void> seek(Request request, fuse_lseek_in in);
  Task<void> getxattr(Request request, std::uint32_t size, std::string name);
  Task<void> listxattr(Request request, std::uint32_t size);

  // Runs `call(operations, inode)` in the file's snapshot, with the file's number there.
  template <class Call>
  auto in_snapshot(fs::InodeNumber file, Call call);
  Task<Result<fs::Attributes>> attributes_of(fs::InodeNumber file);
  Task<Result<std::optional<Bytes>>> xattr_of(fs::InodeNumber file, std::string name);
  Task<Status> check_executable(fs::InodeNumber file);
  fs::Attributes directory_attributes() const;
  void reply_attributes(const Request& request, const fs::Attributes& attributes, Duration timeout);
  void reply_entries(const Request& request, std::uint32_t size,
                     const std::vector<fs::DirectoryEntry>& entries);

  const fs::InodeNumber root_;
  const std::string root_path_;  // Each snapshot shows the directory that had this path.
  const Clock& clock_;
  Replies& replies_;
  LockRequests& locks_;
  TaskScope& tasks_;
  SnapshotNames names_;
  OpenSnapshots snapshots_;
  std::uint64_t last_handle_ = 0;  // A handle is only the owner of its file locks.
};

}  // namespace plumeria::fuse
