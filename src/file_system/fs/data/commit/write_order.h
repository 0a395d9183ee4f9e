// Keeps the contents of finished files ahead of the mount's later changes, so that a crash leaves
// what killing the mount's processes a moment earlier would have left (docs/design/write-order.md).
//
// A file is *finished* when a writer closes or unlocks it. It is then committed at once, which
// mostly waits for no disk, and a crash keeps a prefix of the log. Only a small change of an older
// file is left dirty, so that it can travel with its lock or merge with the next one. The file is
// then *sealed*, and every other change of the mount first commits it.
//
// The daemon cannot see stores into a mapping. It has the kernel write them back when a write lock
// of the file is released, and *publishes* the file: it makes that file durable, together with what
// the lock holders have written before. While no other mount has locks on the file, that is
// postponed until one asks, or until a later change depends on it.
//
// Locks      The callers have nothing pinned. Each commit is a task of its own.
// Deadlocks  A request that a revoke waits for must not wait for another mount. It waits only for
//            files with changes of this mount, and no operation that has pinned such a file waits
//            for another inode's lock (Committer::commit_before_waiting()).
// Threads    The executor's.
// Errors     Errc::lost. Only the call that finishes a file hears that the disk has refused it.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <set>
#include <vector>

#include "file_system/fs/data/commit/committer.h"
#include "file_system/fs/data/file/data_holds.h"
#include "file_system/fs/data/file/journal_writer.h"

namespace plumeria::fs {

struct WriteOrderUses {
  World world_;
  disk::VirtualDisk& disk_;
  wal::Log& log_;
  clerk::Clerk& clerk_;
  Upcalls& upcalls_;
  Lease& lease_;
  TaskScope& tasks_;
  FileTable& files_;
  Inodes& inodes_;
  LostData& lost_data_;
  DataHolds& holds_;
  DataCache& data_cache_;
  DataWriter& writer_;
  RangedFiles& ranged_files_;
  Committer& committer_;
  const WritePagesBack& write_pages_back_;
  bool syncs_close_;
  JournalWriter& journal_;
};

class WriteOrder : private WriteOrderUses {
 public:
  explicit WriteOrder(WriteOrderUses uses);
  ~WriteOrder();
  WriteOrder(const WriteOrder&) = delete;
  WriteOrder& operator=(const WriteOrder&) = delete;

  // ---- Finishing files ----

  // For the close of a writable handle. With `syncs_close_` the file is durable on success.
  Task<Status> finish(InodeNumber inode);
  // To be called after a truncation, which no close may follow. The file may be pinned.
  void resized(InodeNumber inode) {
    if (files_[inode].handles().writers == 0) finish_without_waiting(inode);
  }
  // To be called before an owner unlocks a range, drops its locks or takes a read lock, and after
  // any change of its locks.
  Task<Status> before_unlock(clerk::FileLock lock);
  Task<Status> after_lock_change(clerk::FileLock lock);
  // To be called for each fsync. If the file has a write lock here, the release of that lock makes
  // the mount's changes of names durable. SQLite commits by removing its journal, and then unlocks.
  void will_sync(InodeNumber inode);
  // Treats the write locks that were taken under another lease as if an fsync had been made.
  void adopt_locks();
  // To be called when pages of the file have been written back, and when a handle is released. The
  // release of a writable handle finishes its file, because the kernel may have sent no close.
  void pages_written(InodeNumber inode);
  void released(InodeNumber inode, bool was_writable);

  // ---- Later changes ----

  // One of these is to be awaited before each change. Those with an `access` fail with Errc::again
  // as a write does (fs/operations.h, "Retry").
  //
  // For a change of names or attributes.
  Task<Status> before_change() { return follow(sealed_except({}), {.follows_stores = true}); }
  // For a write(2), and for the write-back of pages of a mapping. An append has no `offset`.
  Task<Status> before_write(InodeNumber inode, std::optional<std::uint64_t> offset,
                            std::uint64_t length, Access access);
  Task<Status> before_pages(InodeNumber inode, std::uint64_t offset, std::uint64_t length,
                            Access access);
  // For a truncation or fallocate(2). `empties`: nothing of the file's contents is left.
  Task<Status> before_resize(InodeNumber inode, bool empties, Access access);
  // A read changes nothing. But it may wait for a stuck object of a pool while it has the file
  // pinned, and every change of the mount would then wait for the file's commit.
  Task<Status> before_read(InodeNumber inode, std::uint64_t offset, std::uint32_t length);
  Task<Status> before_seek(InodeNumber inode);

  // Whether the file's changes may travel with its lock. They may not while pages of another file
  // may come to depend on them, because a revoke could not fetch them back.
  bool may_travel(InodeNumber inode) const;
  // To be called when a revoke begins or ends, and when the lease is suspended or ends.
  void locks_changed() { changed_.notify_all(); }

 private:
  using Files = std::vector<InodeNumber>;
  using Processes = std::set<std::uint32_t>;
  // A file that is mapped, or was so when its publication was postponed.
  struct Mapping {
    std::uint64_t last_store = 0;  // the event of its last write-back, or 0 if that is published
    bool is_postponed = false;     // The clerk keeps the file's delegation until it is published.
  };
  // A postponed file of whose finished stores the kernel may still have some.
  struct Unwritten {
    std::uint64_t unlock = 0;  // the event
    bool is_unlocked = false;  // The mount has had no lock left on the file.
    Processes holders;         // of its locks, at the unlocks
  };
  // The change that waits.
  struct Follower {
    InodeNumber inode{};  // of a request that a revoke of this inode may have to wait for
    Access access = Access::normal;
    bool is_page = false;
    // It also follows the files of `unwritten_`: all, or with an `inode` those that are unlocked.
    bool follows_stores = false;
  };
  // Tasks that one caller has started, and may stop waiting for.
  struct Jobs {
    std::size_t running = 0;
    Status status;  // the first error
  };

  bool is_unfinished(InodeNumber inode) const;
  bool may_seal(InodeNumber inode);
  void finish_without_waiting(InodeNumber inode);
  bool may_join_seal(InodeNumber inode, std::optional<std::uint64_t> offset,
                     std::uint64_t length) const;
  Files sealed_except(InodeNumber inode) const;
  Processes holders_of(InodeNumber mapped) const;
  bool is_written_by(InodeNumber inode, const Processes& processes) const;
  void add_written_by_holders(InodeNumber mapped, Files& files);
  void forget_if_unused(InodeNumber inode);

  Task<Status> follow(Files files, Follower follower);
  Task<Status> wait_for(std::shared_ptr<Jobs> jobs, Files files, Follower follower);
  void start(const std::shared_ptr<Jobs>& jobs, Task<Status> task);
  Task<void> run(std::shared_ptr<Jobs> jobs, Task<Status> task);
  Task<Status> close_gap(InodeNumber inode);
  Task<Status> wait_for_finish(std::shared_ptr<Jobs> jobs, InodeNumber inode);
  Task<Status> commit(InodeNumber inode, Reason reason = Reason::order);
  Task<Status> sync_names_before_unlock(clerk::FileLock lock);
  Task<Status> sync(InodeNumber inode);
  Task<Status> write_pages(InodeNumber inode);
  Task<Status> write_pages_and_commit(InodeNumber inode);
  Task<Status> publish(InodeNumber inode);
  Task<void> publish_and_return(InodeNumber inode);

  std::map<InodeNumber, Mapping> mappings_;
  std::map<InodeNumber, Unwritten> unwritten_;
  std::set<InodeNumber> synced_under_lock_;
  std::multiset<InodeNumber> waiting_for_pages_;  // the inodes of those followers
  std::uint64_t events_ = 0;        // numbers the write-backs of pages, and the unlocks
  Event changed_{world_.executor};  // A job has ended, or see locks_changed().
};

}  // namespace plumeria::fs
