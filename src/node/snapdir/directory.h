// The directory .snapshots in the root of a mount, which shows each snapshot of the store as a
// read-only subdirectory. This class reads it and everything below it, by the inode numbers of
// snapdir/snapshot_tree.h. The calls are those of fs::Operations.
//
// Caching    No reply has pins. A snapshot never changes, so all of it may be cached for ever. Only
//            the names `.snapshots` and `.snapshots/NAME` can come to mean something else.
// Threads    The executor's.
// Ownership  Borrows the clock, the executor and the store. Keeps nothing for an inode or a handle.
// Errors     Errc::stale if the file's snapshot has been deleted; never Errc::again.
#pragma once

#include <algorithm>
#include <functional>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "node/snapdir/open_snapshots.h"
#include "node/snapdir/snapshot_names.h"
#include "node/snapdir/snapshot_tree.h"

namespace plumeria::snapdir {

class Directory {
 public:
  using LookupReply = fs::Operations::LookupReply;
  using Listing = fs::Covered<std::vector<fs::DirectoryEntry>>;
  struct Options {
    fs::InodeNumber parent = fs::root_inode;  // the live directory that has .snapshots
    // Returns the generation of `parent`. Each entry of .snapshots shows the directory with that
    // number and generation, whatever its path was in the snapshot. The generation tells it from
    // other files that have had the same number. Not called if `parent` is the root of the store.
    std::function<std::uint64_t()> parent_generation;
    std::uint32_t uid = 0, gid = 0;  // the owner of .snapshots
  };

  Directory(const Clock& clock, Executor& executor, SnapshotStore& store, Options options)
      : clock_(clock),
        options_(std::move(options)),
        names_(store),
        snapshots_(store, clock, executor) {}

  // Whether this is the name .snapshots in Options::parent.
  bool is_its_name(fs::Dentry dentry) const {
    return dentry.parent == options_.parent && dentry.name == snapshot_directory_name;
  }
  // Whether the handle is from open() of this class, and not that of a live file.
  static bool is_its_handle(fs::HandleId handle) { return raw(handle) >= first_handle; }
  std::size_t open_snapshots() const { return snapshots_.size(); }
  // A daemon that takes the mount over must not give out the handles of its predecessor again.
  std::uint64_t next_handle() const { return next_handle_; }
  void continue_with(std::uint64_t next) { next_handle_ = std::max(next_handle_, next); }

  // Finds .snapshots, unless the store has not had a snapshot yet.
  Task<Result<LookupReply>> lookup_self();

  // These require is_in_snapshots() of their inode.
  Task<Result<LookupReply>> lookup(fs::InodeNumber parent, std::string name);
  Task<Result<fs::Covered<fs::Attributes>>> getattr(fs::InodeNumber inode);
  Task<Result<Listing>> readdir(fs::InodeNumber inode, std::uint64_t cookie, std::size_t max,
                                bool plus);
  Task<Result<std::string>> readlink(fs::InodeNumber inode);
  // The handle serves only to own file locks, and need not be released. Errc::access: the file is
  // opened for execution, and would raise its caller's privileges.
  Task<Result<fs::HandleId>> open(fs::InodeNumber inode, std::uint32_t flags);
  Task<Result<Bytes>> read(fs::InodeNumber inode, std::uint64_t offset, std::uint32_t size);
  Task<Result<std::uint64_t>> seek(fs::InodeNumber inode, std::uint64_t offset, bool hole);
  Task<Result<std::optional<Bytes>>> getxattr(fs::InodeNumber inode, std::string name);
  Task<Result<std::vector<std::string>>> listxattr(fs::InodeNumber inode);

 private:
  static constexpr std::uint64_t first_handle = 1ull << 62;  // Those of live files count from 1.

  // Runs an operation in the inode's snapshot, on the number that the file has there.
  template <class Reply, class... Parameters, class... Arguments>
  Task<Reply> in_snapshot(Task<Reply> (fs::Operations::*operation)(fs::InodeNumber, Parameters...),
                          fs::InodeNumber inode, Arguments... arguments);
  Task<Result<LookupReply>> lookup_snapshot(std::string name);
  Task<Result<LookupReply>> find_parent_in(OpenSnapshot& snapshot) const;
  fs::Attributes own_attributes() const;

  const Clock& clock_;
  const Options options_;
  SnapshotNames names_;
  OpenSnapshots snapshots_;
  std::uint64_t next_handle_ = first_handle;
};

}  // namespace plumeria::snapdir
