// Makes the kernel move a directory that another mount has renamed, by looking up its new path
// (docs/design/kernel.md, "Renamed directories").
//
// The kernel refuses the move while the old parent is locked, or while any rename between
// directories runs. It is repeated until it succeeds, and other calls make way for it.
//
// Invariant  The last name of a directory in InodeNames is where the kernel has it, unless a thread
//            of this class is just moving it. Only that thread learns whether the kernel has made
//            a move, so no other is given a directory in a new parent.
// Threads    The executor's. The lookups run on threads of the pool.
// Ownership  Borrows everything that it is made with.
// Errors     A directory whose new path the daemon cannot walk is moved into the private directory
//            of Reloader. If even that fails, it is reported, and stays misplaced.
#pragma once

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

  // Starts to follow the inode, if it is a directory. `hint`: as much as is known of its new name.
  void start(fs::InodeNumber directory, fs::Dentry hint = {});
  bool is_following(fs::InodeNumber directory) const { return moves_.contains(directory); }
  fs::InodeNumber new_parent_of(fs::InodeNumber directory) const {  // no_inode: not known
    return is_following(directory) ? moves_.at(directory).target.parent : no_inode;
  }
  // Whether the kernel may have the directory in another parent than these attributes say.
  bool is_misplaced(const fs::Attributes& directory) const;
  // Whether a reply to this thread may give the directory under its present name.
  bool may_give(std::uint32_t thread, fs::Dentry dentry, fs::InodeNumber directory) const;
  // For such a reply. Returns whether it is part of a move, which then records the name itself.
  bool is_moved_by_reply(std::uint32_t thread, fs::InodeNumber directory);
  bool is_mover(std::uint32_t thread) const;

  // For how long the move has been kept back by locks of the kernel.
  Duration blocked_for(fs::InodeNumber directory);
  bool is_any_blocked();
  // Both require that nothing is pinned. The first waits for follow_timeout at most. The second
  // returns false if the request's own caller seems to be in the way.
  Task<void> wait_unless_blocked(fs::InodeNumber directory);
  Task<bool> wait_unless_in_the_way(Request request, fs::InodeNumber directory);

  // Whether GETATTRs of the directory make_way(). Its attributes must not be cached then.
  bool concerns(fs::InodeNumber directory) const;
  // Delays such a GETATTR as long as that helps a move or the caller. Requires: nothing is pinned.
  Task<void> make_way(Request request, bool has_no_lock);
  // A GETATTR of a directory is being answered.
  void passes(const Request& request);
  // A request is being answered whose caller has locked these directories exclusively.
  void locked(fs::InodeNumber directory, fs::InodeNumber other);
  void renamed(const Request& request);  // any rename, when it arrives

 private:
  struct Move {
    fs::InodeNumber old_parent{};
    Name target, hint;
    std::shared_ptr<BlockingCall> call;
    std::optional<TimePoint> refused_since;
    TimePoint last_refused{};   // when the last attempt that was refused began
    bool is_outdated = false;   // The directory may have been renamed again.
    bool is_uncertain = false;  // The kernel may have moved it since its last name was recorded.
    // Only for the length of waits: the threads that may have locked the old parent, and how many
    // other calls have been failed as being in the way.
    std::set<std::uint32_t> suspects;
    std::uint32_t failed_calls = 0;
  };

  // The last rename between directories of one thread, or of all that cannot be seen.
  struct Renamer {
    TimePoint at{};
    fs::InodeNumber from{}, to{};
    std::optional<Duration> cpu_time;  // at the first look since then
  };

  bool has_bystander(std::uint32_t caller) const;
  bool is_a_renamer_starved();
  Task<void> follow(fs::InodeNumber directory);
  Task<int> try_to_move(fs::InodeNumber directory, Move* move);
  Task<int> take_out_of_the_tree(fs::InodeNumber directory);
  void set_target(Move& move, fs::Dentry target);
  bool is_part_of_a_move(fs::InodeNumber directory) const;
  // Empty if the directory has no path in this mount. Errc::stale: it was renamed meanwhile.
  Task<Result<std::vector<PathStep>>> path_to(fs::InodeNumber directory, std::string hint);
  Task<Result<std::string>> name_in_parent(fs::InodeNumber directory, fs::InodeNumber parent,
                                           std::string hint);

  KernelState& kernel_;
  const DentryTable& table_;
  Reloader& reloader_;
  Event& ended_;
  std::map<fs::InodeNumber, Move> moves_;
  // While there are moves: when each directory was last seen locked, and the rename mutex held.
  std::map<fs::InodeNumber, TimePoint> locked_;
  TimePoint renamed_across_{};
  std::map<std::uint32_t, Renamer> renamers_;
};

}  // namespace plumeria::fuse
