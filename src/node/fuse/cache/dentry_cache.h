// Keeps the kernel's dentries coherent (docs/design/kernel.md, "Dentries" and "Two renames"). The
// handlers of requests tell this class about each reply and change that concerns a name, and ask it
// whether a reply may be sent yet. Revokes are reported to it too. It has four parts:
//
//   DentryTable       which dentries the kernel has cached, and with which timeouts
//   DirectoryChecks   invalidates the stale dentries of a directory after a revoke
//   FormerNames       takes a file's former names from the kernel before it gets the new one
//   DirectoryMoves    makes the kernel follow a directory that another mount has renamed
//
// Invariant  While a directory may contain stale dentries, or may be under a former parent in the
//            kernel, its attributes are not cached. Every path through it then sends a GETATTR.
//            Each handler that replies with attributes ensures this by asking lets_paths_pass().
//            No LOOKUP gives the kernel an inode of which it still has an active former name.
//            Guesses from thread ids and timeouts decide only how long a caller waits, and whether
//            it fails. They never make a call succeed with a wrong result.
// Threads    The executor's.
// Ownership  Borrows the KernelState and the Reloader.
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

  // To be called for every request when it arrives.
  void heard_from(const Request& request);
  // To be called when a READDIR is answered with at least one entry. Its caller may keep the
  // directory locked for a while after that reply.
  void lists(const Request& request);

  // For a GETATTR. If the inode is a directory, waits until a path through it can meet no stale
  // dentry. An error is to be passed on to the kernel. Requires: nothing is pinned.
  Task<Status> wait_until_passable(const Request& request);
  // Whether the reply to a GETATTR has to wait, although its handler has these attributes already.
  // That happens if the kernel has the directory under a former parent, or if names in it must
  // first be expired or pass a barrier. The handler then drops its pins, calls wait_until_placed(),
  // and fetches the attributes again, this time with `is_repeated`.
  bool holds_back(const Request& request, const fs::Attributes& attributes, bool is_repeated);
  // Waits until the reason for holds_back() is gone. Errc::stale: the kernel cannot move the
  // directory to its new parent, at least not while this caller is waiting.
  Task<Status> wait_until_placed(Request request);
  // Whether paths may pass through this inode without a GETATTR, so that its attributes may be
  // cached. It is always true for an inode that is not a directory.
  bool lets_paths_pass(const fs::Attributes& attributes) const;

  // Whether the request comes from a thread of the daemon that is moving a directory or
  // revalidating dentries. Other requests wait for such a thread, so it must not wait for them.
  bool is_own(const Request& request) const;
  // Whether this LOOKUP comes from a thread of the daemon that is revalidating dentries in the
  // directory. It must be answered with the inode that the kernel has, and a timeout of zero.
  bool is_revalidation(const Request& request) const {
    return checks_.revalidated_by(request.thread) == request.inode;
  }
  // Whether a reply may give the kernel this file under this name. It may not while the kernel has
  // an active former name of the file, or has the directory in another place. In that case the work
  // to correct this is started, and settle() waits for it. `is_covered`: the file's lock is pinned.
  bool may_give(const Request& request, fs::Dentry dentry, const fs::Attributes& file,
                bool is_covered);
  // Waits for the work that may_give() or displaced() has started. Returns false as soon as that
  // work has been blocked by a lock in the kernel for `blocked_max`, because the waiting caller may
  // be the one that holds it. Requires: nothing is pinned.
  Task<bool> settle(fs::InodeNumber inode, Duration blocked_max);
  // See FormerNames::link_gives_up().
  void link_gives_up(fs::InodeNumber file) { former_names_.link_gives_up(file); }
  // For a LOOKUP that has `found` an inode (or no_inode) under this name. If the kernel has another
  // directory there, starts to move that directory to its new place, and returns it. Otherwise
  // returns no_inode. The reply should wait for the move, because contradicting the name makes the
  // kernel detach whatever is mounted inside that directory.
  fs::InodeNumber displaced(fs::Dentry dentry, fs::InodeNumber found);
  // To be called before a request about a placeholder gets ESTALE. The kernel restarts a call only
  // once, so its second try must not meet a placeholder again. This waits until the real file can
  // be given under `name`, and briefly postpones revokes of the file and its directories.
  Task<void> prepare_restart(Request request, Name name, fs::InodeNumber inode,
                             fs::InodeNumber former_parent);
  // Awaits DirectoryMoves::hold_second_try(), and keeps those revokes postponed meanwhile.
  Task<void> hold_second_try(const Request& request, fs::Dentry dentry);
  // To be called before a reply tells the kernel that a name leads to `file`, which is null if the
  // name does not exist. Records that, and returns the timeout for the dentry.
  // `is_covered`: the directory's lock is pinned.
  // `is_old`: the file is old, and its own lock is pinned too.
  Duration replied(const Request& request, fs::Dentry dentry, const fs::Attributes* file,
                   bool is_covered, bool is_old = false);
  // Records that the caller may put a dentry with a timeout into the directory when it takes its
  // reply, as it does after a RENAME.
  void will_cache_name(const Request& request, fs::InodeNumber directory);

  // ---- Changes by this mount, which are reported before their replies ----
  //
  // The name that is being removed or renamed really leads to `inode`. If the kernel has another
  // inode under it, the attributes of both are invalidated.
  void changes(fs::Dentry dentry, fs::InodeNumber inode);
  void removed(fs::Dentry dentry);
  // Whether a RENAME may move `file` away from this name. It may not if the kernel has cached
  // another inode there, because the kernel would move that stale dentry, with its timeout.
  bool may_rename(fs::Dentry dentry, fs::InodeNumber file) const;
  // To be called before a RENAME gets ESTALE, so that its second try is not refused as well.
  // Requires: nothing is pinned.
  Task<void> rename_refused(Request request);
  void renamed(fs::Dentry from, fs::Dentry to, fs::InodeNumber moved, fs::InodeNumber exchanged);

  // ---- Other events ----
  //
  // The lock of this inode, or every lock, is being revoked. The caller must invalidate the
  // attributes next, so that paths through a revoked directory send a GETATTR.
  void revoked(fs::InodeNumber inode);
  void revoke_all();
  // Records that a revoke has had to expire cached names of the file. For the length of one short
  // timeout no name of the file is cached again, so that further revokes need no expiry.
  void names_expire(fs::InodeNumber file);
  // Makes the kernel move a directory that another mount has renamed. Waits for follow_timeout at
  // most, after which the move goes on in the background.
  Task<void> follow_directory(fs::InodeNumber directory);
  // The kernel has forgotten the inode.
  void forget(fs::InodeNumber inode);

  // Whether the kernel is being made to follow a rename of this directory.
  bool is_following(fs::InodeNumber directory) const { return moves_.is_following(directory); }

  DirectoryMoves& moves() { return moves_; }

  // For a take-over.
  bool is_any_move_blocked() { return moves_.is_any_blocked(); }
  void names_are_durable(TimePoint until) { table_.names_are_durable(until); }
  std::vector<SavedDentry> save() const { return table_.save(kernel_.now()); }
  void restore(const SavedDentry& saved) { table_.restore(kernel_.now(), saved); }

 private:
  // A call that has got ESTALE, and that the kernel is going to try once more. Revokes of `inodes`
  // are postponed until the time `ends`, or until the second try is seen to be over.
  struct Restart {
    fs::InodeNumber file{};
    std::set<fs::InodeNumber> inodes;
    TimePoint ends{};
    bool has_begun = false;
    bool has_found = false;   // A LOOKUP of the second try has found `file`.
    bool has_missed = false;  // Before that, one of its LOOKUPs has found a name absent.
  };

  void place(fs::InodeNumber inode, fs::Dentry dentry, bool is_cached);
  void prolong_stalled_names();
  bool is_moving(fs::InodeNumber file);
  void locked(fs::InodeNumber directory, fs::InodeNumber other);
  Task<Status> make_way_and_check(Request request);
  Task<void> pass_barrier(fs::InodeNumber directory);
  Task<void> keep_locks(std::uint32_t thread, fs::InodeNumber file, fs::InodeNumber parent,
                        fs::InodeNumber former_parent);
  Task<void> delay_restart(std::uint32_t thread, Task<void> delay);
  void prolong_restart(std::uint32_t thread, Duration time);
  void restart_ends(std::uint32_t thread);
  Task<void> restart_ends_with_enoent(std::uint32_t thread, fs::InodeNumber directory);

  KernelState& kernel_;
  Event settled_;
  DentryTable table_;
  FormerNames former_names_;
  DirectoryMoves moves_;
  DirectoryChecks checks_;
  // The files of names_expire(), as a set, and as a queue in the order of the times from which
  // their names may be cached again.
  NumberSet<fs::InodeNumber> moving_files_;
  std::deque<std::pair<TimePoint, fs::InodeNumber>> moving_until_;
  std::set<fs::InodeNumber> barriers_;  // the directories for which pass_barrier() runs
  // The directory that each thread has listed, from lists() until that thread's next request.
  std::map<std::uint32_t, fs::InodeNumber> listings_;
  std::map<std::uint32_t, Restart> restarts_;  // by thread
  Alarm next_look_{kernel_.connection.executor(), [this] { prolong_stalled_names(); }};
};

}  // namespace plumeria::fuse
