// Makes the change records of a mount's calls (docs/design/events.md, "Records"). A call is
// described before it runs, while the kernel still has the former names, and its records are passed
// on when it has succeeded.
//
// Ownership  Borrows the kernel cache, the feed and the queue.
// Threads    The executor's.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "file_system/fs/operations.h"
#include "node/mount/kernel_cache.h"
#include "schema/lock/change_record.h"

namespace plumeria::mount {

class ChangeQueue;

class ChangeRecorder {
 public:
  // The list is empty for a call that raises no event. There is none while nobody subscribes.
  using Records = std::optional<std::vector<lock::ChangeRecord>>;

  explicit ChangeRecorder(const KernelCache& kernel) : kernel_(kernel) {}
  // Sets the feed of the present lease, or null.
  void set_feed(clerk::ChangeFeed* feed) { feed_ = feed; }
  // Sets the queue of this mount's own subscription, which has to know of wider access too.
  void set_queue(ChangeQueue* queue) { queue_ = queue; }

  // `linked` is the file that gets a further name, or 0 for a new one.
  Records of_creation(fs::Dentry dentry, bool is_directory, fs::InodeNumber linked = {}) const;
  Records of_removal(fs::Dentry dentry, bool is_directory) const;
  Records of_rename(fs::Dentry from, fs::Dentry to, std::uint32_t flags) const;
  Records of_setattr(fs::InodeNumber inode, const fs::Changes& changes) const;
  Records of_xattr(fs::InodeNumber inode, std::string_view name) const;
  // Requires: the kind changes no name.
  Records of_file(lock::ChangeKind kind, fs::InodeNumber inode, bool widens_access = false) const;

  // To be called when the call has succeeded.
  void made(Records records);

 private:
  bool is_active() const;
  lock::FileId id_of(fs::InodeNumber inode) const;
  lock::ChangedName changed_name(fs::Dentry dentry) const;
  lock::ChangeRecord record_of_move(fs::Dentry from, fs::Dentry to) const;

  const KernelCache& kernel_;
  clerk::ChangeFeed* feed_ = nullptr;
  ChangeQueue* queue_ = nullptr;
};

}  // namespace plumeria::mount
