// All that a daemon needs to go on serving a connection that another one has served
// (docs/design/take-over.md). Plain values, which base/sections.h encodes. The fields of each
// record are frozen, because the successor may be of another version.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "node/fuse/cache/policy/saved_records.h"
#include "node/fuse/losses/loss_notices.h"
#include "node/mount/inheritance.h"
#include "schema/lock/file_locks.h"

namespace plumeria::fuse {

// The owner of fcntl locks of a file, and the handle by which it has locked last.
struct SavedLockOwner {
  fs::InodeNumber inode{};
  std::uint64_t owner = 0, handle = 0;
  void fields(auto& wire) { wire(inode, owner, handle); }
};

// For reports: which user has held a file lock for how long.
struct SavedLockUser {
  lock::FileLock lock;
  std::uint32_t uid = 0;
  Duration age{};
  void fields(auto& wire) { wire(lock, uid, age); }
};

struct SavedPlaceholder {
  fs::InodeNumber node{}, former_parent{};
  SavedLink link;
  std::uint64_t generation = 0;
  std::uint32_t mode = 0;
  void fields(auto& wire) { wire(node, former_parent, link, generation, mode); }
};

// A direct write that the kernel may yet undo.
struct SavedFailedWrite {
  std::uint32_t thread = 0;
  std::uint64_t handle = 0;
  Duration age{};
  void fields(auto& wire) { wire(thread, handle, age); }
};

// Who has opened a handle that can be mapped for writing.
struct SavedMapper {
  fs::InodeNumber inode{};
  fs::HandleId handle{};
  fs::Author author;
  void fields(auto& wire) { wire(inode, handle, author); }
};

struct SavedSession {
  mount::Inheritance mount;
  // Those that were read and not answered, as the kernel has sent them, the oldest first.
  std::vector<Bytes> requests;

  fs::Attributes root;  // as the kernel has them, without size and times
  std::string private_directory;
  std::vector<SavedInode> inodes;
  std::vector<SavedPermissions> permissions;
  std::vector<SavedSize> sizes;
  std::vector<fs::InodeNumber> closed_with_pages;  // Open files have none.
  std::vector<SavedName> names;
  std::vector<SavedDentry> dentries;
  std::vector<SavedLink> old_names;  // They may have long_timeout.

  std::vector<SavedHandle> handles;
  std::uint64_t next_snapshot_handle = 0;
  std::vector<SavedLockOwner> lock_owners;
  std::vector<SavedLockUser> lock_users;

  std::vector<SavedPlaceholder> placeholders;
  std::uint64_t placeholders_given = 0;
  std::vector<SavedLink> refused_creates;
  std::vector<SavedFailedWrite> failed_writes;
  // The loss that syncfs(2) reports to all but these users.
  std::optional<Errc> sync_loss;
  std::vector<std::uint32_t> users_told;
  std::vector<LossNotice> loss_notices;
  std::vector<SavedMapper> mappers;

  void sections(auto&& section) {
    section(2, mount);
    section(4, requests);
    section(6, root.inode, root.mode, root.links, root.uid, root.gid, private_directory);
    section(8, inodes, sizes, closed_with_pages);
    section(10, names, dentries, old_names);
    section(12, handles, next_snapshot_handle, lock_owners);
    section(13, lock_users);
    section(14, placeholders, placeholders_given, refused_creates, failed_writes);
    section(16, sync_loss, users_told);
    section(17, permissions);
    section(51, loss_notices, mappers);
  }
};

}  // namespace plumeria::fuse
