// What the daemon knows of its kernel, and the means to reach it. Every part of fuse/cache that
// acts borrows this one object.
//
// Threads  The executor's.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string_view>

#include "file_system/fs/operations.h"
#include "node/fuse/cache/policy/contended_files.h"
#include "node/fuse/cache/policy/inode_names.h"
#include "node/fuse/cache/policy/known_inodes.h"
#include "node/fuse/cache/policy/old_files.h"
#include "node/fuse/cache/policy/open_handles.h"
#include "node/fuse/cache/policy/recent_names.h"
#include "node/fuse/cache/policy/replies_in_flight.h"
#include "node/fuse/cache/policy/retained_pages.h"
#include "node/fuse/connection/connection.h"
#include "node/fuse/connection/self_calls.h"

namespace plumeria::fuse {

struct CacheOptions {
  // Of dentries and attributes. It is for_ever if no other mount can change the files.
  Duration timeout{};
  bool direct_may_map = false;    // The kernel is Linux 6.6 or later.
  bool caches_absence = true;     // It can invalidate negative dentries.
  bool allows_idmap = false;      // The ids in requests are unknown, or are those of a mapping.
  bool expires_dentries = false;  // The kernel knows FUSE_EXPIRE_ONLY.
  bool opens_by_handle = false;   // See may_open_by_handle().

  // Whether old files get long_timeout.
  bool keeps_old_files() const {
    return timeout != for_ever && expires_dentries && opens_by_handle;
  }
};

struct CacheStatistics {
  std::uint64_t failed_invalidations = 0;  // The kernel has refused them.
  std::uint64_t expired_waits = 0;         // Bounded waits that have run out.
  std::uint64_t page_drops = 0, page_rounds = 0;
  std::uint64_t invalidated_dentries = 0;
  std::uint64_t placeholders = 0;
  Duration longest_drop{};
};

// Whether the inode's lock is among the pins, so that what it covers may be cached.
inline bool covers(const std::vector<clerk::Pin>& pins, fs::InodeNumber inode) {
  const lock::LockName name{lock::LockClass::inode, raw(inode)};
  return std::ranges::any_of(
      pins, [&](const clerk::Pin& pin) { return pin.holds() && pin.name() == name; });
}

class KernelState {
 public:
  KernelState(Connection& its_connection, fs::Operations& its_operations, CacheOptions its_options);

  bool is_alone() const;
  TimePoint now() const { return connection.now(); }
  // Whether a reply whose pins cover the file may give it long_timeout.
  bool is_old(const fs::Attributes& file) const;

  // Invalidates the attributes at once. A reply to GETATTR or LOOKUP that the kernel has not taken
  // yet is then passed on to its caller, but not cached. Returns false if the kernel does not have
  // the inode. It would wait for an inode that is evicted with dirty pages, so the file must be
  // open, be held by an unanswered request, or have no pages.
  bool invalidate_attributes(fs::InodeNumber inode);
  // A reply in flight may be about to make the inode, with old attributes. If those can have a long
  // timeout, they are invalidated as soon as the kernel has it.
  void invalidate_when_made(fs::InodeNumber inode);
  // Invalidates these dentries on a thread, and removes them from `names` afterwards. The kernel
  // locks each parent for that, so the call is also a barrier; with an empty text it is only that.
  // With FUSE_EXPIRE_ONLY in `flags` the dentries stay, and only lose their timeouts.
  std::shared_ptr<BlockingCall> invalidate_dentries(std::vector<Name> dentries,
                                                    std::uint32_t flags = 0);
  // Counts what can make the kernel ignore the attributes in a reply about the inode. Some inodes
  // share their counter.
  std::uint32_t& invalidations_of(fs::InodeNumber inode) {
    return invalidations_[raw(inode) % invalidations_.size()];
  }
  // A caller that has the inode locked in the kernel is waiting for its reply.
  void passed_barrier(fs::InodeNumber inode);
  // Answers a LOOKUP or GETATTR of the daemon's own thread without the inode's lock, which may be
  // at a mount that is busy or dead. The kernel is made to ignore the attributes. Returns false,
  // without a reply, if the kernel does not have the inode.
  bool reply_without_lock(const Request& request, fs::InodeNumber inode);
  // How a thread of the daemon gets to an inode that the kernel has. Only a directory has a path.
  Route route_to(fs::InodeNumber inode) const;

  // Whether there is such a reply in flight.
  bool is_in_flight(Effect effect, fs::InodeNumber inode, Range pages = Range()) {
    return in_flight.any(now(), effect, inode, pages);
  }
  // Waits until there is none. Returns false, and reports it, if reply_timeout passes first.
  Task<bool> wait_until_taken(Effect effect, fs::InodeNumber inode);

  std::string path_of(fs::InodeNumber inode) const { return names.path_of(inode, &recent_names); }
  // These count the event, and log it with the file's path. `what` completes "cannot …".
  void report_failure(fs::InodeNumber inode, std::string_view what, int error);
  // `what` completes "gave up waiting for …".
  void report_expired_wait(fs::InodeNumber inode, std::string_view what);
  // Only logs. `what` completes "still waiting for …".
  void report_slow(fs::InodeNumber inode, std::string_view what);

  Connection& connection;
  fs::Operations& operations;
  const CacheOptions options;
  KnownInodes inodes;
  InodeNames names;  // of directories only, if the mount is alone
  OldFiles old_files;
  // The files whose attributes have had long_timeout since the kernel got them.
  NumberSet<fs::InodeNumber> once_old;
  RecentNames recent_names;
  OpenHandles handles;
  ContendedFiles contended;
  RetainedPages retained;
  RepliesInFlight in_flight{state_of};
  CacheStatistics statistics;
  TaskScope tasks;        // the background work of all parts
  std::size_t drops = 0;  // the running calls of KernelCache::drop()
  // Another daemon is about to take over. No attributes are cached, and no inodes are pruned.
  bool is_leaving = false;

 private:
  void warn(fs::InodeNumber inode, const std::string& text);
  Task<void> record_invalidation(std::shared_ptr<BlockingCall> call, std::vector<Name> dentries,
                                 std::uint32_t flags);
  Task<void> invalidate_unmade();

  std::vector<fs::InodeNumber> unmade_;  // invalidate_unmade() runs while there are any.
  std::array<std::uint32_t, 4093> invalidations_{};
  ThrottledLog log_;
};

}  // namespace plumeria::fuse
