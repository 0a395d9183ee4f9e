// Replies about names whose threads may not have taken them: the kernel puts what they say into its
// caches when the thread runs again, without asking whether it was invalidated meanwhile
// (docs/kernel.md, "Attributes" and "Names"). So an invalidation waits for them.
//
// Threads: one. Reads /proc, briefly. Ownership: borrows the executor. Calls may overlap.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <vector>

#include "base/task.h"
#include "fs/operations.h"
#include "fuse/thread_state.h"
#include "os/loop/real_world.h"

namespace plumeria::fuse {

// Attributes of new inodes that were told for ever.
class UntakenCreations {
 public:
  static constexpr std::size_t limit = 256;

  explicit UntakenCreations(os::RealExecutor& executor,
                            std::function<Taken(std::uint32_t thread)> look = has_taken_reply)
      : executor_(executor), look_(std::move(look)) {}

  // Whether the thread can be watched; else it is to be told nothing for ever.
  bool may_send(std::uint32_t thread);
  void sent(std::uint32_t thread, fs::InodeNumber inode) { creations_[thread] = inode; }
  // A thread sends a request, so it has taken all replies of before.
  void heard_from(std::uint32_t thread) {
    if (!creations_.empty()) creations_.erase(thread);
  }
  bool any(fs::InodeNumber inode) const;
  // Whether all have been taken; not, if it takes longer. Looks at the threads in this interval.
  Task<bool> wait(fs::InodeNumber inode, TimePoint longest, Duration interval = 50us);
  void stop() { creations_.clear(); }

 private:
  os::RealExecutor& executor_;
  std::function<Taken(std::uint32_t)> look_;
  std::map<std::uint32_t, fs::InodeNumber> creations_;  // by thread
};

// Listings of directories.
class UntakenListings {
 public:
  static constexpr Duration patience = 200ms;
  // Who has had a processor for so long is done with the longest listing.
  static constexpr Duration work_max = 10ms;
  using Entries = std::vector<fs::DirectoryEntry>;
  using Unblock = std::function<void(fs::InodeNumber directory, const Entries& entries)>;

  explicit UntakenListings(os::RealExecutor& executor,
                           std::function<Lister(std::uint32_t thread)> look = look_at_lister,
                           std::function<Duration(std::uint32_t thread)> ran = time_run)
      : executor_(executor), look_(std::move(look)), ran_(std::move(ran)) {}

  // What to do when a listing waits for a LOOKUP, which waits for the lock that goes. The entries
  // are still those of the directory: the kernel lets nobody change it during a listing.
  void on_blocked(Unblock unblock) { unblock_ = std::move(unblock); }
  void sent(std::uint32_t thread, fs::InodeNumber directory, Entries entries);
  void heard_from(std::uint32_t thread) {
    if (!listings_.empty()) listings_.erase(thread);
  }
  // Until all of this directory, or of any, have been taken. False: some are late.
  Task<bool> wait(std::optional<fs::InodeNumber> directory);
  Task<void> wait_for_late(fs::InodeNumber directory);
  // How many are left of those for which a wait for any has given up; it waits for them no more.
  std::size_t overdue() const;
  void look_at_overdue();
  // Of those that are not known to have been taken.
  std::vector<fs::InodeNumber> directories() const;
  // For who waits for an inode that some listing may be about to bring.
  void unblock_all() { (void)any_untaken({}, false); }
  void stop() { listings_.clear(); }

 private:
  struct Listing {
    fs::InodeNumber directory{};
    Entries entries;
    std::optional<Duration> ran;  // at the first look
    bool is_late = false, is_overdue = false;
  };
  static constexpr std::size_t sweep_least = 64;

  bool is_taken(std::uint32_t thread, Listing& listing);
  // Forgets those that have been taken; whether some are left.
  bool any_untaken(std::optional<fs::InodeNumber> directory, bool late);

  os::RealExecutor& executor_;
  std::function<Lister(std::uint32_t)> look_;
  std::function<Duration(std::uint32_t)> ran_;
  Unblock unblock_;
  std::map<std::uint32_t, Listing> listings_;  // by thread
  std::size_t sweep_at_ = sweep_least;
};

}  // namespace plumeria::fuse
