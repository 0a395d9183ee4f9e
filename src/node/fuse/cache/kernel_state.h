// The state that all acting classes of fuse/cache share: the records of what the kernel has cached,
// the connection to the kernel, and the basic operations on it, such as invalidating attributes.
//
// Threads    The executor's.
// Ownership  Borrows the connection and the operations. Owns the background tasks of all parts.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string_view>

#include "file_system/fs/operations.h"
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
  // The timeout of cached dentries and attributes, except those of old files. It is for_ever if the
  // mount is alone, which means that no other mount can change the files.
  Duration timeout{};
  bool direct_may_map = false;    // Direct handles can be mapped shared (Linux 6.6 and later).
  bool has_async_dio = false;     // The caller of a direct request need not wait for it.
  bool caches_absence = true;     // The kernel can invalidate negative dentries.
  bool allows_idmap = false;      // -o idmap: the ids in requests are missing, or are mapped.
  bool expires_dentries = false;  // The kernel knows FUSE_EXPIRE_ONLY.
  bool opens_by_handle = false;   // The daemon may use open_by_handle_at(2).
  bool skips_opendir = false;     // The kernel is told to send no OPENDIR, and caches listings.
  bool skips_open = false;        // The kernel is told to send no OPEN and no FLUSH.
  bool notes_reads = false;       // Reads may change access times; not so in a snapshot.
  // A page counts as written only once its WRITE is answered, and not when it has been copied.
  bool waits_for_write_back = false;
  // After a short O_DIRECT read of a direct handle, io_uring reads the rest from the same offset.
  bool repeats_short_reads = false;

  // Whether old files get long_timeout.
  bool keeps_old_files() const {
    return timeout != for_ever && expires_dentries && opens_by_handle;
  }
};

struct CacheStatistics {
  std::uint64_t failed_invalidations = 0;  // notifications and reloads that the kernel has refused
  std::uint64_t expired_waits = 0;         // waits that have ended by their timeout
  std::uint64_t page_drops = 0, page_rounds = 0;
  std::uint64_t invalidated_dentries = 0;
  std::uint64_t placeholders = 0;
  Duration longest_drop{};
};

// A direct append whose caller may send further WRITEs (fuse/cache/appends.h).
struct OpenAppend {
  std::uint64_t next = 0;      // the offset that the kernel would give the next one
  std::uint64_t file_end = 0;  // where the last one has really ended
  bool is_cut_off = false;     // The lock has left since.
  bool is_full = true;         // The last one may have had all the pages that a request can have.
};

// Whether one of the pins holds the inode's lock. Only then may the kernel be allowed to cache what
// a reply says about the inode.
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
  // Whether the file is old, so that a reply may give it long_timeout while its lock is pinned.
  bool is_old(const fs::Attributes& file) const;
  // Whether a process here may be reading the last page of a file that another mount extends. Its
  // attributes are then not cached, so that each such reader sends a GETATTR and becomes known.
  bool is_followed(const fs::Attributes& file) const {
    return handles.is_followed(file.inode) &&
           is_recently_written(file, connection.executor().wall());
  }

  // Invalidates the inode's attributes at once, on the executor's thread. If a reply to a GETATTR
  // or LOOKUP is still in flight, its caller gets those attributes, but the kernel does not cache
  // them. Returns false if the kernel does not have the inode.
  //
  // Requires: the file is open, or an unanswered request holds it, or it has no pages. Otherwise
  // the kernel might be evicting the inode and writing its dirty pages back, and this would
  // deadlock.
  bool invalidate_attributes(fs::InodeNumber inode);
  // For an inode that the kernel does not have, but that a reply in flight may be about to create
  // with outdated attributes. If those can have long_timeout, the invalidation is repeated in the
  // background until the kernel has the inode. A short timeout is left to run out. It also serves
  // where the requirement of invalidate_attributes() is not met.
  void invalidate_when_made(fs::InodeNumber inode);
  // Starts to invalidate these dentries in the thread pool, and updates `names` and `old_files`
  // when that has succeeded. The kernel locks each parent directory for it, so the call is also a
  // barrier in each. A Name with an empty text asks for the barrier alone. With FUSE_EXPIRE_ONLY in
  // `flags` the dentries are expired: they stay, but their next use sends a LOOKUP.
  std::shared_ptr<BlockingCall> invalidate_dentries(std::vector<Name> dentries,
                                                    std::uint32_t flags = 0);
  // A counter of the events that make the kernel ignore the attributes in replies about the inode.
  // If it has not changed since a request arrived, no such event has come between. Several inodes
  // share each counter, so it can also change without reason.
  std::uint32_t& invalidations_of(fs::InodeNumber inode) {
    return invalidations_[raw(inode) % invalidations_.size()];
  }
  // Records a barrier for the inode: a caller that has it locked in the kernel is waiting for its
  // reply. All earlier holders of that lock have therefore taken theirs.
  void passed_barrier(fs::InodeNumber inode);
  // Answers a LOOKUP or GETATTR from one of the daemon's own threads without taking the inode's
  // lock, which a busy or dead mount may hold. The reply has made-up attributes, and the inode is
  // invalidated first, so that the kernel ignores them. Returns false, without sending a reply, if
  // the kernel does not have the inode.
  bool reply_without_lock(const Request& request, fs::InodeNumber inode);
  // Tells a thread of the daemon how to open an inode that the kernel has: by its file handle, and
  // for a directory also by its path in the kernel's tree, if that is known.
  Route route_to(fs::InodeNumber inode) const;

  // Whether a reply with this effect on the inode may still be in flight (RepliesInFlight::any()).
  bool is_in_flight(Effect effect, fs::InodeNumber inode, Range pages = Range()) {
    return in_flight.any(now(), effect, inode, pages);
  }
  // Waits until is_in_flight() is false. If reply_timeout passes first, logs that and returns
  // false.
  Task<bool> wait_until_taken(Effect effect, fs::InodeNumber inode);

  std::string path_of(fs::InodeNumber inode) const { return names.path_of(inode, &recent_names); }
  // Counts a failure, and logs it with the inode's path. `what` completes "cannot …".
  void report_failure(fs::InodeNumber inode, std::string_view what, int error);
  // Counts a wait that has timed out, and logs it likewise. `what` completes "gave up waiting for
  // …".
  void report_expired_wait(fs::InodeNumber inode, std::string_view what);
  // Logs a wait that is taking long, without counting it. `what` completes "still waiting for …".
  void report_slow(fs::InodeNumber inode, std::string_view what);

  Connection& connection;
  fs::Operations& operations;
  const CacheOptions options;
  KnownInodes inodes;
  InodeNames names;  // If the mount is alone, it has only the names of directories.
  OldFiles old_files;
  // The files whose attributes have had long_timeout at some time since the kernel got the inode.
  NumberSet<fs::InodeNumber> once_old;
  RecentNames recent_names;
  OpenHandles handles;
  absl::flat_hash_map<fs::InodeNumber, OpenAppend> open_appends;  // until the next barrier
  RetainedPages retained;
  RepliesInFlight in_flight{state_of};
  CacheStatistics statistics;
  TaskScope tasks;        // the background work of all parts
  std::size_t drops = 0;  // how many calls of KernelCache::drop() are running
  // A take-over is being prepared. No more attributes are cached, and no inodes are pruned.
  bool is_leaving = false;

 private:
  void warn(fs::InodeNumber inode, const std::string& text);
  Task<void> record_invalidation(std::shared_ptr<BlockingCall> call, std::vector<Name> dentries,
                                 std::uint32_t flags);
  Task<void> invalidate_unmade();

  // The inodes of invalidate_when_made(). invalidate_unmade() runs for as long as there are any.
  std::vector<fs::InodeNumber> unmade_;
  std::array<std::uint32_t, 4093> invalidations_{};
  ThrottledLog log_;
};

}  // namespace plumeria::fuse
