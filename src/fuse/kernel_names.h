// The names that the kernel has cached, and how they are taken back (docs/kernel.md, "Names").
//
// To expire a name the kernel locks its directory, which callers hold while they wait for our lock
// of it. So that lock does not wait for its names. They are out of reach instead: a path leads
// through a directory only after its permissions were checked, for which the kernel asks us, and
// that answer waits. Where this cannot be done, or takes too long, an epoch takes all names.
//
// Invariant   While names of a directory expire, the kernel has no attributes of it that it would
//             use without asking. Whoever tells attributes sees to that, by are_expiring().
// Threads     The executor's; names are expired on threads of its own.
// Ownership   Borrows executor, device and listings, which outlive it.
#pragma once

#include <atomic>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <string_view>

#include "fuse/cached_names.h"
#include "fuse/mount_table.h"
#include "fuse/untaken_names.h"
#include "fuse/untaken_replies.h"
#include "fuse/watch.h"

namespace plumeria::fuse {

class KernelNames {
 public:
  KernelNames(os::RealExecutor& executor, const Device& device, const UntakenListings& listings,
              NameCache policy);

  // At INIT. `minor`: of the kernel's protocol. `is_alone`: nobody else changes the files.
  void begin(std::uint32_t minor, bool is_alone);
  // Tells whether a LOOKUP in a directory is not answered yet.
  void ask_for_lookups(std::function<bool(fs::InodeNumber)> any) { any_lookup_ = std::move(any); }

  // So many names are about to be told under the directory's lock. Whether to have them cached;
  // if so, each is to be given to cached() before the reply.
  bool grant(fs::InodeNumber directory, std::size_t names);
  void cached(fs::InodeNumber directory, std::string_view name) { cached_.add(directory, name); }
  // Before a reply to LOOKUP that has the name of this inode cached; before any that tells it and
  // has not. The kernel may take the first after the second, and after an epoch between them.
  void cached_name_sent(fs::InodeNumber directory, fs::InodeNumber inode, std::uint32_t thread);
  void uncached_name_sent(fs::InodeNumber directory, std::string_view name, fs::InodeNumber inode);
  // Before any that tells of a directory: its one dentry goes there, with what is yet to set its
  // time.
  void may_move(fs::InodeNumber inode, fs::InodeNumber to);
  // Before the reply to RENAME: the kernel moves a name, which stays as valid as it was.
  void moved(fs::InodeNumber from, fs::InodeNumber to, std::string_view new_name);
  void heard_from(std::uint32_t thread);
  void forgotten(fs::InodeNumber inode);

  // The caller invalidates the directory's attributes before its lock goes. `is_occupied`: somebody
  // may keep it locked in the kernel for long.
  void lock_goes(fs::InodeNumber directory, bool is_occupied);
  bool are_expiring(fs::InodeNumber directory) const { return expiring_.contains(directory); }
  bool are_any_expiring() const { return !expiring_.empty(); }
  // The kernel may have this file under a name that is yet to expire, beside the one it was told.
  void named_twice(fs::InodeNumber inode) { named_twice_.insert(inode); }
  bool is_named_twice(fs::InodeNumber inode) const { return named_twice_.contains(inode); }
  // Until this thread, which has sent a request, can get at no old name of the directory.
  // Requires: nothing is pinned.
  Task<void> wait(fs::InodeNumber directory, std::uint32_t thread);

  // Takes all names of the mount back, at once.
  void raise_epoch();
  std::uint64_t epochs() const { return epochs_; }
  void stop();

 private:
  struct Expiry {
    explicit Expiry(Executor& executor) : watch(std::make_shared<Watch>(executor)) {}
    std::shared_ptr<Watch> watch;
    std::string names;  // as CachedNames::take() gives them
    std::atomic<bool> is_wanted = true, has_failed = false;
  };

  void take_back(fs::InodeNumber directory);
  Task<void> expire(fs::InodeNumber directory, std::shared_ptr<Expiry> expiry);
  void tell_kernel(fs::InodeNumber directory, Expiry& expiry) const;  // on any thread
  void expired(fs::InodeNumber directory, const std::shared_ptr<Expiry>& expiry);
  void end_expiries();

  os::RealExecutor& executor_;
  const Device& device_;
  const UntakenListings& listings_;
  std::function<bool(fs::InodeNumber)> any_lookup_;
  CachedNames cached_;
  MountsInside mounts_inside_{device_.connection()};
  // Replies to LOOKUP that have a name cached, by its inode and by its directory.
  UntakenReplies untaken_of_{has_taken_name}, untaken_in_{has_left_lookup, time_run};
  std::multimap<fs::InodeNumber, std::shared_ptr<Expiry>> expiring_;
  // Until no name is left to expire. An epoch does not reach a call that has found one already.
  std::set<fs::InodeNumber> named_twice_;
  std::uint64_t epochs_ = 0;
  bool is_stopped_ = false;
  Notifier notifier_;  // last, so that its threads end first
  TaskScope tasks_;
};

// Whether the kernel of this release (uname(2)) expires names that are cached as absent, too.
bool expires_absent_names(std::string_view release);

}  // namespace plumeria::fuse
