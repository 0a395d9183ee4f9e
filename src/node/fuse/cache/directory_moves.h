// Makes the kernel move a directory that another mount has renamed to its new place in the kernel's
// tree (docs/design/kernel.md, "Renamed directories"). FUSE has no notification for that, and
// invalidating the old name would detach the mounts and working directories inside. So a thread of
// the daemon, the *mover*, looks the new path up. When a LOOKUP returns a directory that the kernel
// has elsewhere, the kernel moves it.
//
// The kernel refuses the move while the old parent is locked, or while any rename between two
// directories holds its rename mutex. So the move is repeated until it succeeds, and other calls
// are delayed to make way for it.
//
// Invariant  InodeNames::last_name() of a directory is where the kernel has it, except while a
//            mover is at work on it. Only a mover learns whether the kernel has really made a move.
//            So no other thread is given a directory under a new parent.
// Threads    The executor's. Movers run in the thread pool.
// Ownership  Borrows the arguments of its constructor.
// Errors     If the daemon cannot walk a directory's new path, it moves the directory into the
//            private directory of Reloader. If that fails too, the failure is logged, and the
//            directory stays under its former parent.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <set>
#include <vector>

#include "node/fuse/cache/kernel_state.h"
#include "node/fuse/cache/policy/dentry_table.h"
#include "node/fuse/cache/reloader.h"

namespace plumeria::fuse {

class DirectoryMoves {
 public:
  // `ended` is notified whenever a move ends.
  DirectoryMoves(KernelState& kernel, const DentryTable& table, Reloader& reloader, Event& ended)
      : kernel_(kernel), table_(table), reloader_(reloader), ended_(ended) {}

  // Begins to *follow* the directory, which means to find its present path and move it there. Does
  // nothing for other inodes, for the root, or if the mount is alone. `hint` has as much as is
  // known of the new name: nothing, the parent, or both parts.
  void start(fs::InodeNumber directory, fs::Dentry hint = {});
  bool is_following(fs::InodeNumber directory) const { return moves_.contains(directory); }
  // The parent to which the directory is being moved, or no_inode if that is not known.
  fs::InodeNumber new_parent_of(fs::InodeNumber directory) const {
    return is_following(directory) ? moves_.at(directory).target.parent : no_inode;
  }
  // Whether the kernel may have the directory under another parent than its attributes name.
  bool is_misplaced(const fs::Attributes& directory) const;
  // Whether a reply to this thread may give the kernel the directory under the name `dentry`.
  bool may_give(std::uint32_t thread, fs::Dentry dentry, fs::InodeNumber directory) const;
  // To be called before such a reply. Returns true if it goes to the mover, and attempts the move.
  // The caller must then not record the new name; this class does so once the move has succeeded.
  bool is_moved_by_reply(std::uint32_t thread, fs::InodeNumber directory);
  bool is_mover(std::uint32_t thread) const;
  // Whether the directory is being moved, or is the old or the new parent of one that is.
  bool is_part_of_a_move(fs::InodeNumber directory) const;
  // Whether a directory is being moved to this name, and `thread` is not its mover.
  bool is_target_of_another(std::uint32_t thread, fs::Dentry dentry) const;

  // Sets a way of moving that is tried before the new path is looked up. It is an echoed rename(2),
  // of which inotify watchers hear (fuse/events/events.h). It sets `*call` to its thread, which
  // then counts as the mover, and returns whether the kernel has made the move.
  using MoveByRename = std::function<Task<bool>(fs::InodeNumber directory, Name target,
                                                std::shared_ptr<BlockingCall>* call)>;
  void set_move_by_rename(MoveByRename move) { move_by_rename_ = std::move(move); }
  bool moves_by_rename() const { return move_by_rename_ != nullptr; }
  // Whether this GETATTR of a directory is answered at once, although such a rename(2) is moving
  // that directory. Its caller may hold the lock that the rename(2) waits for. So it is let go if
  // its system call has no path, and thus cannot use the directory's "..".
  bool lets_go(const Request& request) const;

  // For how long locks in the kernel have been preventing the move of this directory.
  Duration blocked_for(fs::InodeNumber directory);
  bool is_any_blocked();
  // Waits until the move has ended or is blocked, for follow_timeout at most. Requires: nothing is
  // pinned.
  Task<void> wait_unless_blocked(fs::InodeNumber directory);
  // Waits until the move has ended. Returns false instead if the request's own caller seems to hold
  // the lock that prevents the move. Requires: nothing is pinned.
  Task<bool> wait_unless_in_the_way(Request request, fs::InodeNumber directory);

  // Whether callers that pass through this directory may be in the way of a move. Its attributes
  // must then not be cached, and each GETATTR of it must call make_way().
  bool concerns(fs::InodeNumber directory) const;
  // Delays such a GETATTR, so that the mover gets its turn at the kernel's locks. `begins_anew`:
  // it is the caller's first request after ESTALE, which waits until the move has ended, for
  // cache_timeout_max at most. Requires: nothing is pinned.
  Task<void> make_way(Request request, bool begins_anew);
  // To be called when a call of this thread is about to get ESTALE, and so to start over.
  void restarts(std::uint32_t thread);
  // Whether this LOOKUP may belong to the second try of a caller that the daemon cannot see, on its
  // way to a directory that a move needs unlocked. It must then call hold_second_try() first, which
  // waits until that move has ended, for cache_timeout_max at most. Requires: nothing is pinned.
  bool may_be_second_try(const Request& request, fs::Dentry dentry) const;
  Task<void> hold_second_try(Request request, fs::Dentry dentry);
  // To be called when a GETATTR of a directory is answered. Its caller may lock that directory
  // next.
  void passes(const Request& request);
  // To be called for a request whose caller has locked these directories exclusively. They are the
  // same unless it is a rename between two directories.
  void locked(fs::InodeNumber directory, fs::InodeNumber other);
  // To be called for every RENAME when it arrives.
  void renamed(const Request& request);
  // To be called before a rename from this name is recorded. A LOOKUP that revalidates the name
  // needs no lock, so it may have displaced a directory after the rename had resolved the name. The
  // kernel then moves that directory, and not the one that InodeNames has. Both count as misplaced
  // until a mover has put them at their paths, also for a successor after a crash.
  void doubt_sources(fs::Dentry from, fs::Dentry to);

 private:
  struct Move {
    fs::InodeNumber old_parent{};
    Name target, hint;
    std::shared_ptr<BlockingCall> call;
    std::optional<TimePoint> refused_since;
    TimePoint last_refused{};    // the start of the last attempt that the kernel refused
    bool is_outdated = false;    // The directory may have been renamed again.
    bool is_renaming = false;    // MoveByRename is running.
    bool is_uncertain = false;   // The kernel may have moved it since its last name was recorded.
    bool may_be_source = false;  // A caller's rename may have moved it, see doubt_sources().
    // The threads that may have locked the old parent, and the number of other calls that were
    // failed because they seemed to be in the way. Both only decide how long a caller waits.
    std::set<std::uint32_t> suspects;
    std::uint32_t failed_calls = 0;
  };

  // The last rename between two directories by one thread. Callers that the daemon cannot see share
  // the entry of thread 0.
  struct Renamer {
    TimePoint at{};
    fs::InodeNumber from{}, to{};
    std::optional<Duration> cpu_time;  // of the thread, when it was first looked at afterwards
  };

  bool is_parent_in_a_move(fs::InodeNumber directory) const;
  bool has_bystander(std::uint32_t caller) const;
  bool is_a_renamer_starved();
  Task<void> follow(fs::InodeNumber directory);
  Task<int> try_to_move(fs::InodeNumber directory, Move* move);
  Task<int> take_out_of_the_tree(fs::InodeNumber directory);
  void set_target(Move& move, fs::Dentry target);
  // The directory's present path from the mount's root. It is empty if the directory has been
  // removed, or lies outside the mount. Errc::stale: something was renamed during the search.
  Task<Result<std::vector<PathStep>>> path_to(fs::InodeNumber directory, std::string hint);
  Task<Result<std::string>> name_in_parent(fs::InodeNumber directory, fs::InodeNumber parent,
                                           std::string hint);

  KernelState& kernel_;
  const DentryTable& table_;
  Reloader& reloader_;
  Event& ended_;
  MoveByRename move_by_rename_;
  std::map<fs::InodeNumber, Move> moves_;
  // These two are updated only while there are moves. They tell when each directory was last seen
  // locked, and when a rename between two directories was last seen to hold the rename mutex.
  std::map<fs::InodeNumber, TimePoint> locked_;
  TimePoint renamed_across_{};
  std::map<std::uint32_t, Renamer> renamers_;
  std::optional<TimePoint> unseen_restart_;  // when a call of thread 0 was last told to start over
  std::set<std::uint64_t> held_;             // the requests that wait in hold_second_try()
};

}  // namespace plumeria::fuse
