// One mount as the kernel sees it: requests of /dev/fuse become calls of fs::Operations, and their
// results become replies. docs/design/kernel.md has the rules.
//
//   mounting/    mounting and unmounting, the mount table
//   protocol/    the encoding of requests and replies
//   connection/  the device, replies in flight, threads
//   hook/        programs in the kernel that tell of locks on directories
//   handlers/    one class for each group of requests
//   cache/       what the kernel caches, and its invalidation
//   events/      the inotify events of other mounts' changes
//   losses/      the errors by which a process hears that its change was lost
//   takeover/    the pause in which another daemon takes over, and what it is told
//   watchdog/    the process that acts for a dead or stopped daemon, and what it knows
//
// Life       open() mounts, and requests queue in the kernel. start() serves them until the file
//            system is unmounted or abort() ends it; then `ended` is called once. Destroy it only
//            when no operation runs any more, or with the executor stopped.
// Threads    The executor's.
// Ownership  Borrows the executor, the register and the operations.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "file_system/fs/operations.h"
#include "node/fuse/cache/kernel_cache.h"
#include "node/fuse/connection/connection.h"
#include "node/fuse/losses/loss_reporter.h"
#include "node/fuse/takeover/pause.h"
#include "node/snapdir/directory.h"
#include "runtime/base/coro/task.h"
#include "runtime/os/loop/real_world.h"
#include "runtime/os/process/huge_heap.h"

namespace plumeria::fuse {

class Dispatcher;
class RegisterKeeper;
class SyncPage;
namespace events {
class Events;
}

// Whether this kernel can send a dead daemon's requests again, which -o survive needs.
bool kernel_resends_requests();

struct SessionOptions {
  MountPoint mount_point;
  // No other mount can change the files. The kernel then caches without timeouts.
  bool is_alone = false;
  // No file or directory ever changes, so the kernel need not report opens, and keeps the file
  // locks itself. Requires: `is_alone`, and no `snapshots`, whose listing changes.
  bool is_snapshot = false;
  // The executor checks the device for requests before it goes to sleep. At most one session of an
  // executor may set this.
  bool poll_before_sleeping = false;
  // The disk needs many reads in flight to reach its bandwidth (disk::Traits::is_write_through).
  bool reads_far_ahead = false;
  // Returns the value of status_attribute (fuse/protocol/wire.h). Without it there is none.
  std::function<std::string()> status = {};
  // What .snapshots shows; null: there is no such directory. Outlives the session.
  snapdir::SnapshotStore* snapshots = nullptr;
  // If set, nothing is mounted: this connection is going to be taken over from another daemon.
  std::optional<SavedDevice> inherited = {};
};

struct EventStatistics {
  std::uint64_t raised = 0, weakened = 0, gaps = 0;
};

struct SessionStatistics {
  std::uint64_t requests = 0, errors = 0;
  CacheStatistics cache;
  std::size_t open_snapshots = 0;
  std::optional<EventStatistics> events;  // if it raises any
};

class Session {
 public:
  // `cache_register` is the list of the kernel's inodes that the daemon shares with its watchdog.
  static Result<std::unique_ptr<Session>> open(os::RealExecutor& executor,
                                               CacheRegister& cache_register,
                                               SessionOptions options);
  ~Session();
  Session(const Session&) = delete;
  Session& operator=(const Session&) = delete;

  mount::KernelCache& kernel_cache() { return cache_; }
  mount::Callers& callers() { return losses_; }
  mount::LockHolders& lock_holders() { return losses_.holders(); }
  mount::UnacknowledgedLosses& unacknowledged() { return losses_.unacknowledged(); }

  // Makes a directory of the store the root of the mount. `path` is a normal_subdirectory() that
  // is not empty. start() must follow at once, because the directory's lock is pinned until then.
  Task<Status> show_only(fs::Operations& operations, std::string path);
  // `lease_margin` is the time between a mount's suspension and the end of its lease. What the
  // kernel caches times out within it.
  void start(fs::Operations& operations, Duration lease_margin, Callback ended);

  // Asks the kernel to unmount; `lazily` also while files are open. The answer comes when the
  // kernel is done, for which it may need replies.
  Task<Status> unmount(bool lazily);
  // False once the file system is mounted nowhere any more, in any namespace, or the connection was
  // aborted. `ended` follows then.
  bool is_connected();
  // Has the kernel write what mappings have changed, which abort() would lose.
  Task<void> flush_mappings();
  // Makes everything durable, as syncfs(2) does where it reaches the daemon. Requires: start().
  // It fails while the user, or for root any user, has an unacknowledged loss.
  Task<Status> sync(std::uint32_t uid);
  bool receives_syncfs() { return connection_.device().syncfs_route() != SyncfsRoute::none; }
  // Whether MountPoint::wants_idmap was granted. Requires: start().
  bool allows_idmap() const;
  // Ends the connection, and `ended` follows. Whatever the applications wait for fails, and so do
  // their later calls, even for what the kernel has cached.
  void abort() { tasks_.spawn(connection_.purge_and_close()); }

  std::uint32_t connection() { return connection_.device().connection(); }
  fs::InodeNumber root() const { return connection_.root(); }
  SessionStatistics statistics();
  stats::Meters& meters() { return connection_.replies().meters(); }
  std::vector<stats::PendingCall> pending_calls();  // the oldest first
  // The inode that the kernel has last had under this name, or no_inode.
  fs::InodeNumber last_inode_at(fs::Dentry dentry) const;
  // Requests being worked on; after `ended` they only become fewer.
  std::size_t running() const;

  // Begins to keep what a complete register has beyond requests and replies. It can be called
  // again, to no effect. Requires: start() or restore(), and that `mount` serves the operations.
  void keep_register(const mount::Mount& mount);

  // Fails, with the reason, unless this session could raise events (fuse/events/events.h).
  Status check_events();
  // Decides whether the session raises the events of other mounts' changes. To be called once,
  // after start(), with the mount that serves the operations. That must not outlive the session.
  void set_events(bool are_raised, mount::Mount& mount);

  // ---- A take-over (docs/design/take-over.md) ----

  const Device& device() { return connection_.device(); }
  // For the old daemon. save() and handed_over() require that the Pause is frozen and intact.
  Pause pause(mount::Mount& mount) { return {*cache_.parts(), *dispatcher_, mount}; }
  SavedSession save();
  // With PLUMERIA_DEBUG and a complete register: logs what `exact`, the whole state of a take-over,
  // has and the register lacks.
  void check_register(const SavedSession& exact);
  // Records that the successor has the device now. The callback `ended` is then never called.
  void handed_over();
  // The directories that other mounts have renamed since handed_over(). The successor has to make
  // the kernel follow them.
  const std::vector<fs::InodeNumber>& missed_renames() const { return cache_.missed_renames(); }

  // For the successor. restore() loads the old daemon's state; `saved` must outlive the task. From
  // then on revokes wait, until either own() and start() complete the take-over, or disown() calls
  // it off.
  Task<void> restore(fs::Operations& operations, Duration lease_margin, const SavedSession* saved);
  // `requests` are those that the old daemon had read but not answered.
  Status own(os::FileDescriptor device, std::vector<Bytes> requests) {
    return connection_.device().own(std::move(device), std::move(requests));
  }
  void disown() { connection_.disown(); }
  SyncLoop& sync_loop() { return connection_.device().sync_loop(); }
  SpillFile& spill() { return connection_.replies().spill(); }

 private:
  Session(os::RealExecutor& executor, std::unique_ptr<Device> device, CacheRegister& cache_register,
          SessionOptions options);

  void initialize(fs::Operations& operations, Duration lease_margin);
  void hold_subdirectory(KernelState& kernel);
  Task<Status> report_after(Task<Status> syncing);
  void end();

  const SessionOptions options_;
  Connection connection_;
  LossReporter losses_;
  std::optional<snapdir::Directory> snapshots_;
  std::unique_ptr<fs::Operations> router_;  // to snapshots_ and the live files
  KernelCache cache_;
  std::unique_ptr<Dispatcher> dispatcher_;  // from start() on
  std::unique_ptr<RegisterKeeper> keeper_;
  std::unique_ptr<events::Events> events_;
  std::unique_ptr<SyncPage> sync_page_;  // from start() on, if the device has a SyncLoop
  fs::Operations* operations_ = nullptr;
  std::optional<fs::Covered<fs::Attributes>> subdirectory_;  // from show_only() until start()
  Callback ended_;
  bool is_handed_over_ = false;
  os::HugeHeap heap_;
  TaskScope tasks_;
};

}  // namespace plumeria::fuse
