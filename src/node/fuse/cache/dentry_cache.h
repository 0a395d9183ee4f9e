// The kernel's dentries: what the handlers of names, the file system and a revoke have to tell
// about them and to ask (docs/design/kernel.md, "Dentries" and "Two renames").
//
// Invariant  While a directory may have stale dentries or a former parent, the kernel has not
//            cached its attributes. Whoever replies with attributes sees to that, by
//            lets_paths_pass().
//            No LOOKUP gives the kernel an inode of which it has an active former name.
//            Thread ids and timeouts decide only how long a caller waits, and whether it fails.
// Threads    The executor's.
// Ownership  Borrows the KernelState.
#pragma once

#include <deque>

#include "node/fuse/cache/directory_checks.h"
#include "node/fuse/cache/directory_moves.h"
#include "node/fuse/cache/former_names.h"
#include "node/fuse/cache/kernel_state.h"
#include "node/fuse/cache/policy/dentry_table.h"

namespace plumeria::fuse {

class DentryCache {
 public:
  DentryCache(KernelState& kernel, Reloader& reloader);

  // For every request, when it arrives.
  void heard_from(const Request& request);
  void lists(const Request& request);  // A READDIR is answered with at least one entry.

  // For a GETATTR: waits until its caller may walk through the inode, if that is a directory.
  // Requires: nothing is pinned.
  Task<Status> wait_until_passable(const Request& request);
  // Whether the GETATTR must not be answered with these attributes yet. Its handler then drops its
  // pins, calls wait_until_placed(), and gets them again.
  bool holds_back(const Request& request, const fs::Attributes& attributes, bool is_repeated);
  // Errc::stale: the directory cannot be moved to its place, at least while this caller waits.
  Task<Status> wait_until_placed(Request request);
  // Whether these attributes may be cached, as far as paths are concerned.
  bool lets_paths_pass(const fs::Attributes& attributes) const;

  // Whether the request comes from a thread of the daemon, which others wait for.
  bool is_own(const Request& request) const;
  // Whether the LOOKUP must be answered with what the kernel has, and without a timeout.
  bool is_revalidation(const Request& request) const {
    return checks_.revalidated_by(request.thread) == request.inode;
  }
  // Whether a reply may give the kernel this file under this name. If not, the work begins that
  // settle() waits for. `is_covered`: the file's lock is pinned.
  bool may_give(const Request& request, fs::Dentry dentry, const fs::Attributes& file,
                bool is_covered);
  // Returns false once that work has waited so long for a lock of the kernel. Requires: nothing is
  // pinned.
  Task<bool> settle(fs::InodeNumber inode, Duration blocked_max);
  // The directory that the kernel has under this name, unless that is `found`; else no_inode. It
  // should move before a reply contradicts the name, which would detach the mounts inside it.
  fs::InodeNumber displaced(fs::Dentry dentry, fs::InodeNumber found);
  // Before a request for a placeholder of this name gets ESTALE. The kernel starts a call over only
  // once, so the second try should find the name settled.
  Task<void> prepare_restart(Request request, Name name, fs::InodeNumber inode,
                             fs::InodeNumber former_parent);
  // A reply is about to tell the kernel what a name leads to (null: nothing). Returns the name's
  // timeout. `is_covered`: the directory's lock is pinned. `is_old`: so is that of an old file.
  Duration replied(const Request& request, fs::Dentry dentry, const fs::Attributes* file,
                   bool is_covered, bool is_old = false);
  // Its caller may put a dentry with a timeout into the directory, as after a RENAME.
  void will_cache_name(const Request& request, fs::InodeNumber directory);

  // Changes by this mount, before their replies.
  //
  // The name that is removed or renamed leads to this inode, whichever the kernel has there.
  void changes(fs::Dentry dentry, fs::InodeNumber inode);
  void removed(fs::Dentry dentry);
  // Whether a RENAME may move this file away from the dentry. The kernel moves whatever it has
  // there, with its timeout.
  bool may_rename(fs::Dentry dentry, fs::InodeNumber file) const;
  void rename_refused(const Request& request, fs::Dentry target);
  void renamed(fs::Dentry from, fs::Dentry to, fs::InodeNumber moved, fs::InodeNumber exchanged);

  // The caller invalidates the attributes of the inode, or of all, next.
  void revoked(fs::InodeNumber inode);
  void revoke_all();
  // A revoke has had to expire names of the file. Until their timeout would have passed, none of
  // its names is cached, so that further revokes cost nothing.
  void names_expire(fs::InodeNumber file);
  // See fs::Upcalls.
  Task<void> follow_directory(fs::InodeNumber directory);
  void forget(fs::InodeNumber inode);

  // For a take-over.
  bool is_any_move_blocked() { return moves_.is_any_blocked(); }
  void names_are_durable(TimePoint until) { table_.names_are_durable(until); }
  std::vector<SavedDentry> save() const { return table_.save(kernel_.now()); }
  void restore(const SavedDentry& saved) { table_.restore(kernel_.now(), saved); }

 private:
  // A call that has got ESTALE. The locks of `inodes` are kept for its second try.
  struct Restart {
    fs::InodeNumber file{};
    std::set<fs::InodeNumber> inodes;
    TimePoint ends{};
    bool has_begun = false;
    bool has_found = false;  // the file that it was about
  };

  void place(fs::InodeNumber inode, fs::Dentry dentry, bool is_cached);
  bool is_moving(fs::InodeNumber file);
  void locked(fs::InodeNumber directory, fs::InodeNumber other);
  Task<Status> make_way_and_check(Request request);
  Task<void> pass_barrier(fs::InodeNumber directory);
  Task<void> keep_locks(std::uint32_t thread, fs::InodeNumber file, fs::InodeNumber parent,
                        fs::InodeNumber former_parent);
  void restart_ends(std::uint32_t thread);

  KernelState& kernel_;
  Event settled_;
  DentryTable table_;
  FormerNames former_names_;
  DirectoryMoves moves_;
  DirectoryChecks checks_;
  // The files of names_expire(), and when each may have cached names again, in that order.
  NumberSet<fs::InodeNumber> moving_files_;
  std::deque<std::pair<TimePoint, fs::InodeNumber>> moving_until_;
  std::set<fs::InodeNumber> barriers_;  // the directories for which pass_barrier() runs
  std::map<std::uint32_t, fs::InodeNumber> listings_;  // by thread, until its next request
  std::map<std::uint32_t, Restart> restarts_;          // by thread
};

}  // namespace plumeria::fuse
