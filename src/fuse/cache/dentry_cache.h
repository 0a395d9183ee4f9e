// The kernel's dentries: what the handlers of names, the file system and a revoke have to tell
// about them and to ask (docs/kernel.md, "Dentries", "Two renames").
//
// Invariant  While a directory may have stale dentries, the kernel has not cached its attributes.
//            Whoever replies with attributes sees to that, by lets_paths_pass().
// Threads    The executor's.
// Ownership  Borrows the KernelState.
#pragma once

#include "fuse/cache/directory_checks.h"
#include "fuse/cache/directory_moves.h"
#include "fuse/cache/kernel_state.h"
#include "fuse/cache/policy/dentry_table.h"
#include "fuse/cache/policy/rename_races.h"

namespace plumeria::fuse {

class DentryCache {
 public:
  explicit DentryCache(KernelState& kernel);

  // For every request, when it arrives.
  void heard_from(const Request& request);

  // For a GETATTR: waits until its caller may walk through the inode, if that is a directory.
  // Requires: nothing is pinned.
  Task<Status> wait_until_passable(const Request& request);
  // Whether that has to be repeated, because these attributes show that the directory has moved.
  bool notices_move(const Request& request, const fs::Attributes& attributes);
  // Whether these attributes may be cached, as far as paths are concerned.
  bool lets_paths_pass(const fs::Attributes& attributes) const;

  void lookup_arrives(const Request& request, fs::Dentry dentry);
  // Before judge(): tries to invalidate the former names of a file that a LOOKUP has found, so that
  // it need not be refused. Never waits for a caller, so pins may be held.
  Task<void> drop_aliases(fs::Dentry dentry, const fs::Attributes& file);
  // What to do with a LOOKUP that has found this file.
  RenameRaces::Decision judge(const Request& request, fs::Dentry dentry, const fs::Attributes& file,
                              bool is_parent_cached);
  // Whether a listing may give the kernel this file under this name.
  bool may_list(fs::Dentry dentry, const fs::Attributes& file) const;
  // A reply is about to tell the kernel what a name leads to (null: nothing). Returns the name's
  // timeout. `is_covered`: the directory's lock is pinned.
  Duration replied(const Request& request, fs::Dentry dentry, const fs::Attributes* file,
                   bool is_covered);

  // Changes by this mount, before their replies.
  void removed(fs::Dentry dentry);
  // Whether a RENAME may move this file away from the dentry. The kernel moves whatever it has
  // there, with its timeout.
  bool may_rename(fs::Dentry dentry, fs::InodeNumber file) const;
  void rename_refused(const Request& request, fs::Dentry target);
  void renamed(fs::Dentry from, fs::Dentry to, fs::InodeNumber moved, fs::InodeNumber exchanged);

  // The caller invalidates the attributes of the directory, or of all, next.
  void revoked(fs::InodeNumber directory);
  void revoke_all() { table_.revoke_all(); }
  // See fs::Upcalls.
  Task<void> follow_rename(fs::InodeNumber directory);
  void forget(fs::InodeNumber inode);

 private:
  std::vector<Name> cached_aliases(fs::Dentry dentry, const fs::Attributes& file) const;
  bool has_cached_alias(fs::Dentry dentry, const fs::Attributes& file) const {
    return !cached_aliases(dentry, file).empty();
  }
  Task<void> invalidate_aliases(fs::InodeNumber inode, std::vector<Name> aliases);
  void place(fs::InodeNumber inode, fs::Dentry dentry);
  Task<Status> wait_for_moves_and_check(Request request);

  KernelState& kernel_;
  DentryTable table_;
  RenameRaces races_;
  DirectoryMoves moves_;
  DirectoryChecks checks_;
};

}  // namespace plumeria::fuse
