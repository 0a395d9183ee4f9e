// Makes the kernel move a directory that another mount has renamed, by looking up its new path
// (docs/kernel.md, "Renamed directories"). getcwd(2) and ".." send no request, so the kernel has to
// know before they are used.
//
// The kernel refuses the move with ESTALE while the old parent is locked, or while any rename
// between directories runs. So it is repeated, for cache_timeout_max at most, and new calls are
// kept out of the old parent meanwhile.
//
// Threads    The executor's. The lookups run on threads of the pool.
// Ownership  Borrows everything that it is made with.
// Errors     A move that fails is reported. The kernel then makes it when an application looks the
//            new name up.
#pragma once

#include <map>
#include <memory>
#include <set>
#include <vector>

#include "fuse/cache/kernel_state.h"
#include "fuse/cache/policy/dentry_table.h"
#include "fuse/cache/policy/rename_races.h"
#include "fuse/connection/self_calls.h"

namespace plumeria::fuse {

class DirectoryMoves {
 public:
  DirectoryMoves(KernelState& kernel, const DentryTable& table)
      : kernel_(kernel), table_(table), ended_(kernel.connection.executor()) {}

  // Starts to follow the directory. `parent`: where it is now, if that is known.
  void start(fs::InodeNumber directory, fs::InodeNumber parent = no_inode);
  bool is_following(fs::InodeNumber directory) const { return moves_.contains(directory); }
  // Whether the kernel has refused its move so far.
  bool is_refused(fs::InodeNumber directory) const {
    return is_following(directory) && moves_.at(directory).refused_since.has_value();
  }
  // Whether this directory is being followed, or is a parent that a move needs. Its attributes must
  // not be cached then.
  bool concerns(fs::InodeNumber directory) const;
  // Nothing unless the kernel is still to move this directory to another parent.
  std::optional<RenameRaces::Moving> moving(fs::InodeNumber directory) const;
  // For how long the move of `directory` seems to have waited for a caller that has locked
  // `parent`.
  Duration blocked_for(fs::InodeNumber directory, fs::InodeNumber parent);
  // Waits until the directory has been followed, for follow_timeout at most.
  Task<void> wait(fs::InodeNumber directory);
  // A rename of this mount has made the kernel move the directory.
  void moved_here(fs::InodeNumber directory, fs::Dentry to);
  // A LOOKUP of the thread has found the directory. Its next GETATTR waits for the move.
  void met_by(std::uint32_t thread, fs::InodeNumber directory);
  // The thread has sent the last request of a call.
  void call_ends(std::uint32_t thread);
  // For a GETATTR of a directory that concerns() a move: waits as long as that helps the move or
  // the caller. Requires: nothing is pinned.
  Task<void> delay(Request request);
  Event& ended() { return ended_; }  // of any move
  // Whether the kernel has the directory in another parent than these attributes say.
  bool is_misplaced(const fs::Attributes& directory) const;
  // Whether a request of this thread is part of a move.
  bool is_mover(std::uint32_t thread) const;

 private:
  struct Move {
    RenameRaces::Moving old_place;
    fs::InodeNumber parent{};
    std::optional<TimePoint> refused_since;
    std::shared_ptr<BlockingCall> call;
    std::set<std::uint32_t> met_by;
    std::set<std::uint32_t> delayed;  // the threads whose present call has waited in a parent
    bool is_outdated = false;         // The directory may have been renamed again.
  };

  Task<void> follow(fs::InodeNumber directory);
  void set_parent(Move& move, fs::InodeNumber parent);
  Task<void> wait_for_second_try(fs::InodeNumber directory);
  // Empty if the directory has been removed. Errc::stale: it was renamed meanwhile.
  Task<Result<std::vector<PathStep>>> path_to(fs::InodeNumber directory);
  Task<Result<std::string>> name_in_parent(fs::InodeNumber directory, fs::InodeNumber parent);

  KernelState& kernel_;
  const DentryTable& table_;
  std::map<fs::InodeNumber, Move> moves_;
  Event ended_;
  TaskScope tasks_;
};

}  // namespace plumeria::fuse
