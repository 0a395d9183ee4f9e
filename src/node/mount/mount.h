// One mount: its clerk, log, cache and file system, built in that order and stopped together. It
// knows no kernel interface.
//
// Invariant  The clerk, log, cache and file system belong to one lease and are replaced together.
//            At most one file system serves calls at a time. It is destroyed only after it has
//            stopped serving and its last call has returned. operations() stays valid throughout.
// Lost lease The mount joins again by itself, with a new lease and a new slot, redoes its journal,
//            and reclaims its file locks (docs/design/leases.md, "A lost lease"). Operations on a
//            file whose changes it could not redo fail with Errc::io until the last handle is
//            closed. Their authors are told (mount/callers.h), and the holders of lost locks can
//            change nothing (mount/losses/lock_holders.h).
// Failed     With MountOptions::fails_after_loss, a mount that has lost a change or a file lock
//            writes back what it still can, gives its lease up, and does not join again. Every call
//            fails with Errc::io until it is unmounted.
// Read-only  A read-only mount has no slot, writes nothing, and takes only shared locks. Calls that
//            would change something fail with Errc::read_only.
// Denied     While the lock service denies it a new lease, as after the revocation of its
//            certificate, calls fail with Errc::io instead of waiting.
// Eviction   A mount that hears of its eviction makes its changes durable, and then abandons its
//            lease. It goes on as after any lost lease.
// Rollback   When the store has gone back in time (lock/store_history.h) or has been restored
//            (disk/restore_mark.h), the lease is lost and the mount does not join again. Every call
//            fails with Errc::io until it is unmounted.
// Ownership  Borrows the disk, the transport and the kernel cache, which outlive it.
// Threads    The executor's.
// Errors     If the log cannot be written or the disk cannot be flushed, the mount abandons its
//            lease, and calls fail with Errc::io or Errc::no_space until it has joined again.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "file_system/fs/journal/journal.h"
#include "file_system/fs/operations.h"
#include "file_system/wal/log.h"
#include "lock_service/clerk/clerk.h"
#include "node/mount/callers.h"
#include "node/mount/inheritance.h"
#include "node/mount/kernel_cache.h"
#include "node/mount/losses/lock_holders.h"
#include "node/mount/losses/unacknowledged_losses.h"
#include "node/mount/risks.h"
#include "node/mount/snapshot.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/result.h"
#include "runtime/base/world.h"
#include "runtime/net/transport.h"
#include "schema/format/geometry.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::mount {

class ChangeQueue;

struct MountOptions {
  std::string label;                        // host:directory, for status and messages
  std::uint32_t daemon_id = 0;              // as in clerk::ClerkOptions
  std::uint64_t cache_size = 256ull << 20;  // bytes of metadata blocks and file data together
  Duration join_timeout = 30s;              // how long start() tries to reach the lock server
  Duration write_back_interval = 1s;        // the longest that a change stays in memory only
  double trim_log_above = wal::trim_above_default;
  bool discards_eagerly = false;        // see fs::FileSystemOptions
  bool syncs_names = false;             // likewise
  bool syncs_close = false;             // likewise; implies `syncs_names`
  bool transfers = true;                // see fs::FileSystemOptions
  bool is_read_only = false;            // all that a read-only certificate allows
  bool fails_after_loss = false;        // -o onloss=fail
  Callers* callers = nullptr;           // null: authors are not told of losses
  LockHolders* lock_holders = nullptr;  // outlives the mount; null: no file lock is reclaimed
  clerk::LockObserver* lock_observer = nullptr;  // outlives the mount
  clerk::Monitor* monitor = nullptr;             // for the clerks of all its leases
  // Outlives the mount. Null: what is not durable is lost with the lease. start() opens and redoes
  // it, unless it is still that of a predecessor; then inherit() opens it.
  fs::Journal* journal = nullptr;
  bool takes_over = false;
  // Those of `callers`, which the journal keeps for later daemons. Outlives the mount; may be null.
  UnacknowledgedLosses* unacknowledged = nullptr;
  // The newest position in the store's history that was seen, if another process serves the disk
  // (RemoteDisk::seen_position). Outlives the mount.
  lock::SeenPosition* seen_position = nullptr;
  // Whether data are flowing (os::TransferMeter). Asked while the store is late; may be empty.
  std::function<bool(TimePoint now)> is_transferring;
  // The files that a dead predecessor had open. As soon as start() has a lease, it takes their open
  // locks and use locks, and calls `on_protected`. It keeps them until inherit(), so that nobody
  // frees or overwrites one of these files when the dead lease ends.
  std::vector<fs::InodeNumber> inherited_files;
  std::function<void()> on_protected = [] {};
};

struct MountStatus {
  std::string label, store_label;
  clerk::ClerkStatus clerk;
  wal::LogStatus log;
  std::uint64_t cache_size = 0, cache_used = 0, dirty_blocks = 0, dirty_data = 0;  // bytes; blocks
  std::uint64_t clean_data = 0;  // bytes of cached file data, including those being read ahead
  std::uint64_t open_files = 0, lost_files = 0, rejoins = 0;
  std::uint64_t pending_removals = 0;   // removed files whose space has not been freed yet
  std::uint64_t losses_of_changes = 0;  // grows whenever a file or directory loses changes
  std::vector<std::string> lost_paths;  // of the last of those, the newest last
  // The paths of some of the `lost_files`. Mount::status() leaves them out; see lost_open_paths().
  std::vector<std::string> lost_open_paths;
  bool rejoining = false;           // a lease was lost, and its cleanup has not finished
  std::uint64_t fenced_writes = 0;  // writes that the disk refused because the lease was over
  bool rolled_back = false;  // the store has gone back in time, and nothing is served any more
  bool failed_after_loss = false;  // see MountOptions::fails_after_loss
  bool is_read_only = false;
  Duration store_silence{};  // for which the store, or a part of it, has not been answering
  // On a pool: the time since it last answered a request. An outage that has not been noticed yet
  // can have lasted that long.
  std::optional<Duration> pool_answer_age;
};

struct Entry {
  fs::InodeNumber inode{};
  bool is_symlink = false;
};

class Mount {
 public:
  // `lock_server` is a peer of `transport` that serves net::Channel::lock.
  Mount(World world, disk::VirtualDisk& disk, net::Transport& transport, net::PeerId lock_server,
        KernelCache& kernel, MountOptions options);
  ~Mount();
  Mount(const Mount&) = delete;
  Mount& operator=(const Mount&) = delete;

  // Reads the superblock, joins, and starts the log. Errors name the store or the peer. Requires:
  // no earlier call has succeeded.
  Task<Status> start();
  // Writes everything back, marks the log empty and ends the lease. Returns an error if something
  // could not be written. Requires: no operation is running.
  Task<Status> stop();
  // Announces that the store has been removed. No coordinator is left to end the lease, so calls
  // would wait for ever. They fail with Errc::io instead. May be called more than once.
  void store_is_gone(const std::string& why);

  // Makes a snapshot of the whole store, which includes what every mount has written by then.
  // Errc::exist: the name is taken. Errc::invalid: the name is not allowed. Errc::lost: the lease
  // ended, and the snapshot may or may not exist.
  Task<Result<SnapshotMade>> create_snapshot(std::string name);
  Task<Status> delete_snapshot(std::string name);  // Errc::no_entry

  // Gives a directory a quota, or changes its limits, durably. A new tree is walked first, which
  // stop() interrupts and a second call resumes. Errc::version: the store must be upgraded.
  Task<Result<fs::Quota>> set_quota(fs::InodeNumber directory, fs::QuotaLimits limits);
  // Walks likewise, and has the files count for the enclosing tree. Errc::no_data: the directory is
  // not the root of a tree.
  Task<Status> remove_quota(fs::InodeNumber directory);
  // How many names the running walk of one of those two has visited; 0 if there is none.
  std::uint64_t visited_by_walk(fs::InodeNumber directory) const;
  // Makes that walk fail with Errc::interrupted. The same call goes on with it later.
  void interrupt_walk(fs::InodeNumber directory);
  // The quota of the tree that the inode is in, and all of the store by their paths. Both recall
  // the shares, so the usage is exact unless this mount is read-only.
  Task<Result<std::optional<fs::Quota>>> find_quota(fs::InodeNumber inode);
  Task<Result<std::vector<fs::Quota>>> list_quotas();

  // Makes every change of this mount durable. Waits if the server is unreachable.
  Task<Status> make_durable();

  // Whether the mount has changes that are not durable yet, and that exiting now would lose.
  bool has_changes_at_risk() const;

  // A take-over, in which neither mount gets calls between bequeath() and the end of hand_over():
  //
  //   predecessor  make_durable, bequeath            hand_over                      stop
  //   successor    start                    inherit             protect_inherited
  //
  // Begins to release the inode's lock as at a revoke, if it is idle. True while it is still held.
  bool give_back(fs::InodeNumber inode);
  // Waits for the calls for file locks to end, but for no inode's lock. Fails without a usable
  // lease, and after resume(). Requires: make_durable() has succeeded since the last change.
  Task<Result<Inheritance>> bequeath(lock::LeaseNumber successor);
  // Whether the lease is usable, and bequeath() would still return the same.
  bool may_hand_over(const Inheritance& bequeathed) const;
  // Calls the take-over off, at any time before hand_over(), and abandons the successor's lease.
  // Requires: that is a lease of this store, or none.
  void resume(lock::LeaseNumber successor);
  // Drops the file locks. From now on the mount frees no inode, and does not join again. Requires:
  // bequeath() has succeeded.
  Task<void> hand_over();
  // Takes the handles, the losses, and copies of the file locks. After an error, call stop().
  Task<Status> inherit(Inheritance inheritance);
  // Keeps other mounts from freeing what the kernel holds. Until then the predecessor does that.
  Task<void> protect_inherited();

  // The successor of a dead daemon (docs/design/survival.md) calls start(), inherit() without
  // file locks, and then suffer() with the dead daemon's last risks() and lease_of_file_locks().
  // Calls then wait until protect_inherited() has had the journal redone.
  //
  // Nothing while the mount cannot tell: it is between two leases, or has late mapped writes.
  std::optional<Risks> risks() const;
  bool has_late_writes() const;             // They are not in the journal yet.
  std::vector<fs::Handle> handles() const;  // Requires: risks() would return some.
  // The lease under which the locks of MountOptions::lock_holders were last known to be held.
  lock::LeaseNumber lease_of_file_locks() const;
  // Goes on as after a lost lease. Errc::mismatch: this is another store, or it has been restored.
  // `lacks_journal`: the dead daemon had one, and MountOptions::journal is not that.
  Status suffer(const Risks& lost, lock::LeaseNumber lease_of_file_locks,
                bool lacks_journal = false);
  // Whether every call fails until the unmount.
  bool has_given_up() const;

  // Has the change records of other mounts put into `queue`, under this lease and all later ones
  // (docs/design/events.md). The queue outlives the mount. Requires: start() has succeeded.
  void subscribe(ChangeQueue& queue);

  fs::Operations& operations();
  MountStatus status() const;
  // The paths of the first 200 open files that fail since a loss, as KernelCache::path_of() gives
  // them, each cut to 1,024 bytes.
  std::vector<std::string> lost_open_paths() const;
  // The time until the deadline of the lease; zero if there is none.
  Duration lease_left() const;
  // What a name leads to, if anything. Takes the directory's lock, but not that of the entry.
  Task<Result<std::optional<Entry>>> find_entry(fs::InodeNumber directory, std::string name);
  // These two are as in clerk::Clerk.
  std::vector<stats::PendingLock> pending_locks() const;
  void send_figures(Bytes encoded);
  // For checkers: in which mode this mount may be using any of these bytes of `name` at this
  // moment; none if it holds none of them, or if its lease may be over.
  lock::Mode may_use(lock::LockName name, lock::Range range = lock::all_bytes) const;
  void check_invariants();  // as in fs::FileSystem

 private:
  struct State;
  std::unique_ptr<State> state_;
};

// What to do about a mount whose store has gone back in time, for messages to people.
constexpr const char* rolled_back_advice =
    "this mount writes nothing to it and fails every call; unmount it and mount it again";

constexpr const char* failed_after_loss_text =
    "changes or file locks were lost, so every call fails (onloss=fail); unmount it and mount it "
    "again";

// The parameters of a new store. `label` is shown to people.
struct FormatOptions {
  std::string label;
  std::uint64_t log_size = wal::log_size_default;
  format::Geometry geometry;
  Duration lease_duration = 10s;
  lock::LeaseNumber lease{};  // for the writes; the disk has admitted it
  WallTime now{};
  std::uint64_t hash_seed = 0;     // random
  std::uint32_t uid = 0, gid = 0;  // of the root directory
};
// Writes an empty file system with the basic features of this program: allocation group 0, the
// root directory, the view and the superblock. Errc::exist: the disk already holds one.
// Errc::invalid: an option is out of range.
Task<Status> format_store(disk::VirtualDisk& disk, FormatOptions options);

}  // namespace plumeria::mount
