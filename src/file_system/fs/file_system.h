// The file system of one mount under one lease: POSIX operations over cached blocks under locks.
//
// FileSystem owns the parts of `fs`, and forwards each operation to one of them. A part `X` borrows
// what its struct `XUses` lists, and can reach nothing else. A directory includes only those below
// it here, which tests/lint checks:
//
//   redo/          making the calls in the journal again
//   namespace/     lookup, readdir, creation, links, rename; making and removing quotas
//   calls/         the calls on one inode: open, read, write, fsync, attributes, file locks
//   data/sharing/  the hand-over of locks and ranges; changes that travel with their lock
//   space/         reservations of space, and the search for it before ENOSPC; shares of quotas
//   data/commit/   why and when files are committed, and in which order; throttling
//   data/ranges/   reads and writes under byte ranges
//   data/blocks/   how data get to the disk, and what happens if it refuses them
//   orphans/       the freeing of inodes that no mount holds
//   directory/     the entries of a directory; prefetching for tree walks
//   xattr/         the blocks of extended attributes; access control lists
//   alloc/         allocation groups; giving free blocks back to the disk
//   data/file/     what is in memory of each file. Begin with file.h.
//   quota/         the accounts and ledgers of quotas
//   journal/       the calls that are not durable yet, in memory that outlives the daemon
//
// Invariant  A change reserves log space, pins its locks in the order of LockName, reads, changes
//            blocks in one transaction, and drops the pins. To avoid deadlock, a lock that turns
//            out to be needed out of order is only tried. If it cannot be had at once, the
//            operation drops its pins, takes them all in order, and reads again.
// Ownership  Borrows all that its constructor gets by reference. Outlives its operations.
// Threads    The executor's.
// Errors     As fs/operations.h. After lose() the mount replaces this object by a new one.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "file_system/fs/journal/journal.h"
#include "file_system/fs/operations.h"
#include "file_system/fs/upcalls.h"
#include "file_system/fs/values.h"
#include "runtime/base/world.h"
#include "schema/format/superblock.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::cache {
class BlockCache;
}
namespace plumeria::wal {
class Log;
}

namespace plumeria::fs {

struct FileSystemOptions {
  std::uint64_t cache_size = 256ull << 20;     // bytes; clean data get what the rest leaves
  std::uint64_t dirty_data_max = 64ull << 20;  // bytes; writers wait beyond it
  // How long a file may stay dirty before it is committed in the background.
  Duration write_back_interval = 1s;
  bool disk_is_remote = false;    // every call of the disk costs a round trip
  bool discards_eagerly = false;  // discard free blocks even if the disk has much space
  bool syncs_names = false;       // a change of a directory is durable when its call returns
  bool syncs_close = false;       // so is one of attributes, and a file that is closed or unlocked
  bool transfers = true;          // small changes of files travel with their locks
  OnLoss on_loss;                 // may be empty
  OnAuthorsLoss on_authors_loss;  // may be empty
  WritePagesBack write_pages_back;  // Required if Upcalls::may_have_dirty_pages() can be true.
  Journal* journal =
      nullptr;         // is open and outlives the file system; null: an ended lease loses calls
  AuthorOf author_of;  // required with a journal
};

class FileSystem : public Operations {
 public:
  // Borrows the superblock.
  FileSystem(World world, disk::VirtualDisk& disk, wal::Log& log, cache::BlockCache& cache,
             clerk::Clerk& clerk, const format::Superblock& superblock, Upcalls& upcalls,
             FileSystemOptions options);
  ~FileSystem() override;

  // Reads the slot's orphan list and ledger, and starts the background tasks.
  Task<Status> start();
  // Commits everything, gives removed files some seconds to be freed, and ends the background
  // tasks. Requires: no operation is running.
  Task<Status> stop();

  Task<Result<LookupReply>> lookup(InodeNumber parent, std::string name) override;
  void forget(InodeNumber inode) override;
  void postpone_revoke(InodeNumber inode, Duration time) override;
  bool has_lock(InodeNumber inode) const override;
  bool note_read(InodeNumber inode) override;
  std::shared_ptr<clerk::Announcement> pending_notice(InodeNumber inode) const override;
  Task<Result<Covered<std::vector<InodeNumber>>>> find_names(
      InodeNumber directory, std::vector<std::string> names) override;
  Task<Result<Covered<Attributes>>> getattr(InodeNumber inode) override;
  Task<Result<Covered<Attributes>>> getattr_under_revoke(InodeNumber inode) override;
  Task<Result<Covered<Attributes>>> getattr_unless_revoked(InodeNumber inode,
                                                           lock::Mode mode) override;
  Task<Result<Covered<Attributes>>> setattr(InodeNumber inode, Changes changes, Caller caller,
                                            Access access) override;
  Task<Result<std::string>> readlink(InodeNumber inode) override;
  Task<Result<Covered<Attributes>>> mknod(InodeNumber parent, std::string name, std::uint32_t mode,
                                          std::uint32_t rdev, Caller caller) override;
  Task<Result<Covered<Attributes>>> mkdir(InodeNumber parent, std::string name, std::uint32_t mode,
                                          Caller caller) override;
  Task<Result<Covered<Attributes>>> symlink(InodeNumber parent, std::string name,
                                            std::string target, Caller caller) override;
  Task<Result<Covered<Attributes>>> link(InodeNumber inode, InodeNumber parent, std::string name,
                                         Caller caller) override;
  Task<Status> unlink(InodeNumber parent, std::string name, Caller caller) override;
  Task<Status> rmdir(InodeNumber parent, std::string name, Caller caller) override;
  Task<Status> rename(InodeNumber parent, std::string name, InodeNumber new_parent,
                      std::string new_name, std::uint32_t flags, Caller caller) override;
  Task<Result<CreateReply>> create(InodeNumber parent, std::string name, std::uint32_t mode,
                                   std::uint32_t flags, Caller caller) override;
  Task<Result<HandleId>> open(InodeNumber inode, std::uint32_t flags) override;
  Task<Status> flush(HandleId handle) override;
  Task<Status> release(HandleId handle) override;
  Task<Result<Bytes>> read(InodeNumber inode, std::uint64_t offset, std::uint32_t size,
                           Access access) override;
  Task<Result<Bytes>> read_direct(InodeNumber inode, std::uint64_t offset,
                                  std::uint32_t size) override;
  Task<Result<WriteReply>> write(InodeNumber inode, std::uint64_t offset, SharedBytes data,
                                 bool append, const Unprivileged* by, bool durable, Access access,
                                 std::uint64_t request) override;
  Task<Result<WriteReply>> write_mapped(InodeNumber inode, std::uint64_t offset, SharedBytes data,
                                        Access access) override;
  Task<Status> fallocate(InodeNumber inode, std::uint64_t offset, std::uint64_t length,
                         std::uint32_t mode, const Unprivileged* by, Access access,
                         std::uint64_t request) override;
  Task<Result<std::uint64_t>> seek(InodeNumber inode, std::uint64_t offset, bool hole,
                                   Access access) override;
  Task<Status> fsync(InodeNumber inode, bool data_only) override;
  // Also waits some seconds for removed files to be freed, and for report_reads(). Needs neither
  // the disk nor the lock server if everything is durable and freed already. Fails, once, if
  // changes were lost since the last call. Each file still reports its own loss.
  Task<Status> sync_everything() override;
  std::uint64_t losses_synced() const override;
  Task<Result<Covered<std::vector<DirectoryEntry>>>> readdir(InodeNumber inode,
                                                             std::uint64_t cookie, std::size_t max,
                                                             bool plus) override;
  Task<Result<FileSystemStatistics>> statfs() override;
  Task<Result<std::optional<Quota>>> quota_of(InodeNumber inode) override;
  Task<Result<Covered<std::optional<Bytes>>>> getxattr(InodeNumber inode,
                                                       std::string name) override;
  Task<Result<std::optional<Bytes>>> getxattr_unless_revoked(InodeNumber inode, std::string name,
                                                             Access access) override;
  Task<Result<std::vector<std::string>>> listxattr(InodeNumber inode) override;
  Task<Status> setxattr(InodeNumber inode, std::string name, Bytes value, std::uint32_t flags,
                        bool kill_sgid, Caller caller) override;
  Task<Status> removexattr(InodeNumber inode, std::string name, Caller caller) override;
  Task<Status> set_file_lock(clerk::FileLock lock, bool wait, std::uint64_t request) override;
  void cancel_file_lock(std::uint64_t request) override;
  Task<Result<clerk::FileLock>> test_file_lock(clerk::FileLock lock) override;
  Task<Status> drop_file_locks(InodeNumber inode, bool is_flock, std::uint64_t owner) override;

  // Returns the directory entry of this name, or nothing. Unlike lookup(), it does not take the
  // lock of the inode that it finds, so one can ask who holds that lock without revoking it.
  Task<Result<std::optional<FoundName>>> find_entry(InodeNumber directory, std::string name);

  // mount/mount.h describes these five methods.
  Task<Result<Quota>> set_quota(InodeNumber directory, QuotaLimits limits);
  Task<Status> remove_quota(InodeNumber directory);
  Task<Result<std::optional<Quota>>> find_quota(InodeNumber inode);
  Task<Result<std::vector<Quota>>> list_quotas();
  // Makes running walks of trees, for a quota, fail soon. They could otherwise keep the mount from
  // ending for minutes.
  void stop_walks();
  // See QuotaWalk::visited() and interrupt().
  std::uint64_t visited_by_walk(InodeNumber top) const;
  void interrupt_walk(InodeNumber top);

  // The file system's step of a revoke (clerk/clerk.h), after the kernel's cache is invalidated.
  // Writes back what `name` covers, and evicts it if `keep` is none. Returns only when that is done
  // or the lease is lost.
  Task<void> prepare_release(lock::LockName name, lock::Mode keep);
  // To be called before the kernel's cache is invalidated, if all of the inode's lock is to be
  // released. Requests the locks that prepare_release() would have to wait for.
  void expect_release(InodeNumber inode);
  // Whether this mount has left the file's data as they were at the last grant or downgrade.
  bool has_same_data(InodeNumber inode) const;
  // See clerk::RevokeHandler::granted().
  void granted(InodeNumber inode, bool is_intact);
  // Like sync_everything(), but always syncs the log, and does not report earlier losses.
  Task<Status> commit_everything();
  // Has the access times of all reads so far stored. Errc::unavailable after a few seconds.
  Task<Status> report_reads();
  // To be called when a revoke has begun or ended, and when the lease is suspended.
  void locks_changed();
  // Whether the file has a handle here for both reading and writing, as a writable mapping needs.
  bool may_be_mapped(InodeNumber inode) const;
  // For a truncation that is answered before it is done: the file's attributes show `size` until
  // end_anticipated_size(). Meanwhile the caller holds off the release of the lock and all calls on
  // the data. Returns the attributes. Returns nothing, and has no effect, unless the file has a
  // writer here, this mount surely holds its exclusive lock, and its inode is in the cache. If a
  // quota has yet to cover the size, it sets `growth` to refused instead. Never waits.
  std::optional<Attributes> anticipate_size(InodeNumber inode, std::uint64_t size,
                                            std::uint64_t request, Growth& growth);
  // As setattr(), for a truncation that anticipate_size() may answer. `growth` outlives the task.
  Task<Result<Covered<Attributes>>> truncate(InodeNumber inode, Changes changes, Caller caller,
                                             Access access, Growth& growth);
  void end_anticipated_size(InodeNumber inode);
  // Whether this is the allocation group from which the mount allocates at present.
  bool allocates_from(std::uint64_t alloc_group) const;
  // Null if there is no such handle. The result is valid until the next call.
  const Handle* find_handle(HandleId id) const;
  // Whether the inode has a handle here, or the kernel has not forgotten it.
  bool is_held(InodeNumber inode) const;
  // Whether another mount may have this lock, which it has only prefetched (an inode's lock) or
  // tried (an open lock or a location lock; see fs/locks.h). Never waits.
  bool may_take(lock::LockName name);

  // After a lost lease, the next FileSystem adopts the handles and the losses of this one.
  std::vector<Handle> handles() const;
  std::vector<Loss> losses() const;
  std::optional<Errc> unsynced_loss() const;
  void adopt(const std::vector<Handle>& handles, const std::vector<Loss>& losses,
             std::optional<Errc> unsynced);
  // Like losses(), but without what the journal keeps.
  std::vector<Loss> lasting_losses() const;
  // Makes the calls in the journal again, durably, and returns those that it could not. The caller
  // reports them, and then calls Journal::settle_all(). `host` names their directory in lost+found.
  // Fails only if the lease is lost. Requires: no other operation runs.
  Task<Result<std::vector<LostCall>>> redo(std::string host);
  // To be called last before a lock is released.
  void tend_journal(lock::LockName leaving);
  // Records that changes of this file were lost. fs/data/file/lost_data.h says which calls then
  // fail.
  void note_lost(InodeNumber inode);
  // To be called when the clerk has taken file locks over from another lease.
  void adopt_file_locks();
  // To be called after a lost lease and its redo. Finds out, in the background, whether other
  // mounts have begun to run the files that are open for writing here.
  void readmit_writers();
  // Notes that `author` is to be told if the change that it has just made is lost. To be called as
  // soon as the call has succeeded. `inode` is used only for a change of a file's data.
  void note_author(const Author& author, ChangeKind kind, InodeNumber inode);
  // Returns the authors of the changes that would be lost if the lease ended now.
  std::vector<Author> authors_at_risk() const;
  // To be called when the lease is lost. Ends every wait inside this file system.
  void lose();
  // Waits for the background tasks to end. Requires: lose() was called, and no operation runs.
  Task<void> wait_for_tasks();

  // For a take-over (mount/mount.h), in which nothing further is lost. The successor passes its
  // predecessor's handles(), earlier_losses() and unsynced_loss() to inherit(). Once
  // protect_held() has succeeded, no other mount can free the inodes that this one holds.
  std::vector<Loss> earlier_losses() const;
  void inherit(const std::vector<Handle>& handles, const std::vector<Loss>& losses,
               std::optional<Errc> unsynced);
  Task<Status> protect_held();
  // Leaves the orphan list to other mounts. The successor may hold even inodes whose locks have
  // never left this mount.
  void stop_reclaiming();

  // The file data in memory that the disk does not have yet, and those that it has.
  std::uint64_t dirty_bytes() const;
  std::uint64_t clean_bytes() const;
  std::size_t open_files() const;
  std::size_t pending_removals() const;  // See Orphans::pending_removals().
  // The open files that have lost changes.
  std::vector<InodeNumber> lost_files() const;
  // How many losses of changes were recorded, including adopted ones.
  std::uint64_t losses_noted() const;

  // Aborts if the state of a file is inconsistent. The simulator calls it after each step.
  void check_invariants();

 private:
  struct Parts;
  const std::unique_ptr<Parts> parts_;
};

}  // namespace plumeria::fs
